"""Whose disk is so much slower than the others' that its promises are not worth waiting for.

Each member says in its Hello how long its syncs take. The time until its promises arrive would not
do: that is long, too, where it is busy for a moment, or holds back what nobody waits for. Safety
does not depend on it: the others vote without that member, and hold its fragments, too.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

QUICK_MICROS: Final = 3000  # a disk that takes less says 0
_CHANGE: Final = 1.5  # times as long, or as short, as it was said to be: then it is said again
# A vote takes one sync more, and a round trip. Who is waited for may have to end another one first.
_VOTE_SYNCS: Final = 2
_VOTE_MICROS: Final = 4000  # its work, and that for the wider batches


def to_say(seconds: float, said: int) -> int:
    """Microseconds; what was `said` last, if that is still about right."""
    micros = min(round(seconds * 1e6), (1 << 32) - 1)
    if said / _CHANGE < micros < said * _CHANGE:
        return said
    return micros if micros >= QUICK_MICROS else 0


def slower(said: Mapping[int, int], answers: int, trip_seconds: float) -> int:
    """Bit set of lanes; `said` is by lane, of those that answer. The quickest `answers` never
    are among them."""
    if len(said) <= answers:
        return 0
    needed = max(sorted(said.values())[answers - 1], QUICK_MICROS // 2)
    longest = _VOTE_SYNCS * needed + _VOTE_MICROS + trip_seconds * 1e6
    return sum([1 << lane for lane, micros in said.items() if micros > longest])
