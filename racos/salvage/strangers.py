"""Tells apart directories of clusters that were founded with the same flags, and have the same ids.

Each directory has a number drawn for it, and members note those of each other. Two of one cluster
agree in some of them, though a member that was rebuilt has another one than before.
"""

from collections.abc import Iterable
from itertools import combinations
from pathlib import Path

from racos.salvage.survivor import Survivor

__all__ = ["strangers"]


def strangers(survivors: Iterable[Survivor]) -> tuple[Path, Path] | None:
    """Two directories that know the same member under different numbers, and agree in none."""
    known: dict[Path, set[tuple[int, int]]] = {}
    for each in survivors:
        noted = [(member.id, member.directory) for member in each.identity.members]
        noted.append((each.identity.member_id, each.number))
        home = each.directory.parent if each.is_aside else each.directory
        known.setdefault(home, set()).update(pair for pair in noted if all(pair))
    for (one, ours), (other, theirs) in combinations(known.items(), 2):
        if not ours & theirs and dict(ours).keys() & dict(theirs).keys():
            return one, other
    return None
