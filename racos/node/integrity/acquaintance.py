"""Finds out that a peer is of another cluster, which was founded with the same flags.

The two have the same ids and different histories, and either would apply what the other has
decided. But each directory has a number drawn for it, and members note those of each other. A
welcome says which ones its sender knows; both ends come to the same verdict, and so send nothing.
"""

from struct import Struct
from typing import Final, NamedTuple

from racos.core.vow import NOTHING
from racos.node.settings.identity import Identity
from racos.storage.vow import Written

__all__ = ["Acquaintance", "are_strangers"]

_HEAD: Final = Struct("<??B")  # the two truths, and how many numbers follow


class Acquaintance(NamedTuple):
    """What a member knows of directories, as it tells one peer."""

    is_first: bool = False  # no member of its cluster has taken part under its id before
    has_met: bool = False  # a directory of that peer
    numbers: frozenset[int] = frozenset()  # its own among them

    @classmethod
    def of(cls, identity: Identity, vow: Written, peer_id: int) -> Acquaintance:
        if not vow.kept:
            return cls()  # it is being rebuilt, by whoever is there
        noted = {each.id: each.directory for each in identity.members if each.directory}
        # Who has lost the file of its vow looks like a founder, under a new number. Only a third
        # member's number would show that it is the same as ever.
        has_third = len(identity.members) > 2 and bool(noted)
        is_first = vow.upto == NOTHING and (bool(vow.met) or has_third)
        return cls(is_first, peer_id in noted, frozenset([vow.nonce, *vow.met, *noted.values()]))

    def encode(self) -> bytes:
        head = _HEAD.pack(self.is_first, self.has_met, len(self.numbers))
        return head + _numbers(len(self.numbers)).pack(*sorted(self.numbers))

    @classmethod
    def decode(cls, said: bytes) -> Acquaintance:
        """An earlier version says nothing, and a later one may say more."""
        if len(said) < _HEAD.size:
            return cls()
        is_first, has_met, count = _HEAD.unpack_from(said)
        if len(said) < _HEAD.size + _numbers(count).size:
            return cls()
        return cls(is_first, has_met, frozenset(_numbers(count).unpack_from(said, _HEAD.size)))


def are_strangers(one: Acquaintance, other: Acquaintance) -> bool:
    """One has met another directory of a member that has had none before, and they know no number
    in common. The first alone is so after a start on an empty directory by mistake; the second
    alone after all others were rebuilt while a member was away."""
    is_contradicted = (one.is_first and other.has_met) or (other.is_first and one.has_met)
    return is_contradicted and one.numbers.isdisjoint(other.numbers)


def _numbers(count: int) -> Struct:
    return Struct(f"<{count}Q")
