"""What the index says about generations (racos.core.generations).

    e   all there were, and which directories were given a vote since the cluster began
    b   the newest record that this replica's log had when it began with the newest one

The first is the same on all members, and part of a state on its way to another one.
"""

import struct
from typing import Final, NamedTuple

from racos.core.generations import Generation, Generations, Regroup
from racos.core.quorum import Quorum
from racos.mvcc.shelf import Shelf
from racos.node.log.checkpoint import Readable

GENERATIONS: Final = b"e"
BEGUN: Final = b"b"

_HEAD = struct.Struct("<III")  # generations, directories, informed members
_GENERATION = struct.Struct("<QQHHHQ")
_DIRECTORY = struct.Struct("<QQ")  # member, number of its directory
_ID = struct.Struct("<Q")
_SEQUENCE = struct.Struct("<Q")
_PAIRS: Final = b"\x02"  # at the end, or nothing


class Kept(NamedTuple):
    generations: Generations
    # By member: the directory for which it was given its vote. Founders are not in it.
    directories: tuple[tuple[int, int], ...] = ()
    # Of the change that ends the newest one (Regroup):
    informed: tuple[int, ...] = ()
    pairs: bool = False

    def ended(self, regroup: Regroup, round_: int) -> Kept:
        """The newest generation ends before that round."""
        directories = {**dict(self.directories), **dict(regroup.ready)}
        named = tuple(sorted(directories.items()))
        return Kept(self.generations.ended(round_), named, regroup.informed, regroup.pairs)


def read_kept(shelf: Readable, founding: Quorum) -> Kept:
    """`founding`: what holds as long as the number of voters never changed."""
    data = shelf.get(GENERATIONS)
    return Kept(Generations.founded(founding)) if data is None else decode(data)


def decode(data: bytes) -> Kept:
    count, directories, informed = _HEAD.unpack_from(data)
    named_at = _HEAD.size + count * _GENERATION.size
    ids_at = named_at + directories * _DIRECTORY.size
    end = ids_at + informed * _ID.size
    pairs = data[end:] == _PAIRS
    assert len(data) == end + pairs, "an entry of generations is cut"
    known = [Generation(*each) for each in _GENERATION.iter_unpack(data[_HEAD.size : named_at])]
    named = tuple([(id_, number) for id_, number in _DIRECTORY.iter_unpack(data[named_at:ids_at])])
    ids = tuple([id_ for (id_,) in _ID.iter_unpack(data[ids_at:end])])
    return Kept(Generations(known), named, ids, pairs)


def write_kept(shelf: Shelf, kept: Kept) -> None:
    known, named, informed = kept.generations.known, kept.directories, kept.informed
    parts = [_HEAD.pack(len(known), len(named), len(informed))]
    parts += [_GENERATION.pack(*each) for each in known]
    parts += [_DIRECTORY.pack(*each) for each in named]
    parts += map(_ID.pack, informed)
    if kept.pairs:
        parts.append(_PAIRS)
    shelf.put(GENERATIONS, b"".join(parts))


def read_begun(shelf: Readable) -> int:
    """Promises up to this record of the log belong to an earlier generation."""
    data = shelf.get(BEGUN)
    return 0 if data is None else int(_SEQUENCE.unpack(data)[0])


def write_begun(shelf: Shelf, sequence: int) -> None:
    shelf.put(BEGUN, _SEQUENCE.pack(sequence))
