"""One replica's constants."""

from math import inf
from typing import Final, NamedTuple

from racos.core.agreement import Patience
from racos.core.quorum import Quorum

ROUNDS_MAX: Final = 128  # W where nothing else is said; the same on all members, and for ever


class Settings(NamedTuple):
    """One replica's constants. Times in seconds; none of them matters to safety, but for the drift
    of clocks."""

    quorum: Quorum
    lane: int
    secret: bytes
    incarnation: int = 0  # differs between lives of one replica; numbers its read probes
    rounds_max: int = ROUNDS_MAX  # W
    suspect_after: float = 0.25
    ask_after: float = 0.03  # stuck for so long: ask the others
    ask_every: float = 0.1
    beat_every: float = 0.04
    probe_again: float = 0.2
    lane_off_after: float = 5.0  # of suspicion: switch the lane off
    patience: Patience = Patience()
    # Of read leases. What a clock gains or loses in a second, at most; 0: there are none.
    clock_drift: float = 0.0
    owes_leases: bool = False  # an earlier life may have granted some
    lane_off_after_break: float = inf  # of its connection, while others write: switch the lane off
    late_notes: float = 1.0  # times the waits of `racos.core.noting`
