"""Fragments that this replica's own log holds: read without waiting for the disk on the node's
thread, and checked before they leave for a peer that asks for that.

What is in memory comes at once; what is not is read by others, and a slow disk holds up only those
who want it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from operator import itemgetter

from racos.buffers import Buffer
from racos.core.quorum import bits
from racos.erasure.verify import FRAGMENT_DIGEST_BYTES, BadFragment, check_fragment
from racos.node.disk.reader import Reader
from racos.node.fragments.cache import ValueCache
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.peers.fragment_messages import run_of
from racos.pb import batch_pb2 as pb
from racos.storage.log import Place

Found = dict[int, Buffer]  # by fragment index; not verified
_Part = Buffer | Place


class LocalFragments:
    """One per node."""

    __slots__ = ("_catalog", "_reader")

    def __init__(self, catalog: Catalog, reader: Reader) -> None:
        self._catalog = catalog
        self._reader = reader

    def get(
        self,
        position: int,
        value_index: int,
        want: int,
        done: Callable[[Found], None],
        *,
        to_check: bool = False,
    ) -> int:
        """Call `done` with the wanted fragments of one coded value, at once or later; returns the
        bit set of those that it waits for. `to_check`: the batch's descriptor is wanted next.

        One that cannot be read counts as damaged: it is dropped, and healed like any other.
        """
        reading = self._catalog.reading
        found: Found = {}
        cold: dict[int, Callable[[], bytes | None]] = {}
        for index, place in self._catalog.places(position, value_index, want).items():
            data = reading.now(place)
            if data is None:
                cold[index] = reading.later(place)
            else:
                found[index] = data
        if not cold:
            done(found)
            return 0
        warm = self._catalog.descriptor_place(position) if to_check else None
        return self._fetch(position, value_index, found, cold, warm, done)

    def _fetch(
        self,
        position: int,
        value_index: int,
        found: Found,
        cold: dict[int, Callable[[], bytes | None]],
        warm: Place | None,
        done: Callable[[Found], None],
    ) -> int:
        also = [self._catalog.reading.later(warm)] if warm is not None else []
        fetched: dict[int, bytes | None] = {}
        coming = sum([1 << index for index in cold])

        def work() -> None:
            fetched.update({index: read() for index, read in cold.items()})
            for read in also:
                read()

        def finish() -> None:
            nonlocal coming
            coming = 0
            for index, data in fetched.items():
                if data is None:  # moved meanwhile, or damaged: then it is named
                    found.update(self._catalog.fragments(position, value_index, 1 << index))
                else:
                    found[index] = data
            done(found)

        self._reader.start(work, finish)
        return coming

    def locate(
        self,
        positions: Sequence[int],
        runs: Sequence[int],
        want: int,
        count: int,
        cache: ValueCache,
    ) -> dict[int, list[_Part]]:
        """So many of the wanted fragments, at most, of which the parts of all these runs are here.
        See `ParcelRequest`."""
        found = ((index, self._parts(positions, runs, index, cache)) for index in bits(want))
        return dict(islice(filter(itemgetter(1), found), count))

    def _parts(
        self, positions: Sequence[int], runs: Sequence[int], index: int, cache: ValueCache
    ) -> list[_Part]:
        parts: list[_Part] = []
        for position, run in zip(positions, map(run_of, runs), strict=True):
            recent = cache.batch(position)
            if recent and index in recent:
                parts += recent[index][run.start : run.stop]
            elif place := self._catalog.place_of_run(position, run, index):
                parts.append(place)
            else:
                return []
        return parts

    def read(self, located: dict[int, list[_Part]], done: Callable[[Found], None]) -> None:
        """Call `done` with these fragments, each joined, at once or later. What cannot be read is
        left out, and not dropped: that is for `get`, which knows the value."""
        reading = self._catalog.reading
        read: dict[int, list[Buffer]] = {}
        cold: list[tuple[list[Buffer], int, Callable[[], bytes | None]]] = []
        for index, parts in located.items():
            row = read[index] = []
            for part in parts:
                if not isinstance(part, Place):
                    row.append(part)
                elif (data := reading.now(part)) is None:
                    cold.append((row, len(row), reading.later(part)))
                    row.append(b"")
                else:  # of a record that is not written yet, the log gives one blob only
                    row.append(data if len(data) == part.length else b"")

        def work() -> None:
            for row, at, later in cold:
                row[at] = later() or b""

        def finish() -> None:
            done({index: b"".join(row) for index, row in read.items() if all(row)})

        if cold:
            self._reader.start(work, finish)
        else:
            finish()


def sound(
    catalog: Catalog,
    position: int,
    value_index: int,
    found: Found,
    report: Callable[[str], None],
) -> Found:
    """Those of the fragments that have the digests of the descriptor; the others are named and
    dropped. If the log does not give the descriptor back, none: nobody could tell.

    A peer that was sent a damaged fragment asks for it again: so it is dropped, and healed, where
    it is.
    """
    if not found:
        return found
    try:
        digests = fragment_digests(catalog.descriptor(position), value_index)
    except Unreadable:
        return {}  # the catalog has named it
    good: Found = {}
    for index, data in found.items():
        start = index * FRAGMENT_DIGEST_BYTES
        try:
            check_fragment(data, digests[start : start + FRAGMENT_DIGEST_BYTES])
        except BadFragment as bad:
            where = f"position={position} value={value_index} fragment={index}"
            report(f"value.bad_fragment {where} not sent: {bad}")
            catalog.drop_fragment(position, index, value_index)
        else:
            good[index] = data
    return good


def fragment_digests(descriptor: bytes, value_index: int) -> bytes:
    """The digests of one coded value's fragments, joined; nothing if there is no such value.

    Values before it are passed over without making anything of them: a batch may have hundreds.
    """
    for number, coded in enumerate(_coded(pb.Batch.FromString(descriptor).commands)):
        if number == value_index:
            return coded.fragment_digests
    return b""


def _coded(commands: Iterable[pb.Command | pb.Operation]) -> Iterator[pb.CodedValue]:
    """In the order in which `racos.node.requests.batch_codec` numbers them."""
    for command in commands:
        kind = command.WhichOneof("kind")
        if kind == "put":
            if command.put.HasField("coded"):
                yield command.put.coded
        elif kind == "txn":
            txn = command.txn if isinstance(command, pb.Command) else pb.Txn.FromString(command.txn)
            yield from _coded(txn.success)
            yield from _coded(txn.failure)
        elif isinstance(command, pb.Command) and kind == "by_user":
            yield from _coded((command.by_user.command,))
        elif isinstance(command, pb.Command) and kind == "recode":
            for recoded in command.recode.values:
                if recoded.put.HasField("coded"):
                    yield recoded.put.coded
        elif isinstance(command, pb.Command) and kind == "load":
            for version in command.load.versions:
                if version.put.HasField("coded"):
                    yield version.put.coded
