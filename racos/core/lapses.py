"""Who falls silent again and again, as behind a network that flaps, is given up sooner.

Each of its silences would else hold all writes until it is suspect. Between them it takes part like
any other. None of this matters to safety.
"""

from math import inf
from typing import Final

from racos.core.peers import SUSPICION_TRIPS, Peers
from racos.core.quorum import bits
from racos.core.settings import Settings

BRIEF_SHARE: Final = 1 / 5  # of the silence that makes a replica suspect
BRIEF_BEATS_MIN: Final = 1.25
# So many brief silences are a lapse: more than lies between the beats of one that rests, and less
# than TCP may wait before it sends a lost packet again.
LAPSE_TIMES: Final = 3
REMEMBERED_SECONDS: Final = 60.0  # two lapses within this time make it unsteady for as long
MENDING_SECONDS_MAX: Final = 2.0
# If load makes this replica's turns long, so it does the others': to give up their batches would
# add to it. They are granted so many of its longest turn, which counts half after that time.
TURNS: Final = 2
TURN_HALF_LIFE_SECONDS: Final = 2.0


class Lapses:
    """Keeps `Peers.unsteady` and `Peers.lapsed`. Times in seconds."""

    __slots__ = (
        "_brief",
        "_faults",
        "_missed_at",
        "_peers",
        "_silent_from",
        "_ticked_at",
        "_turn",
        "open_since",
    )

    def __init__(self, settings: Settings, peers: Peers) -> None:
        self._peers = peers
        self._faults = settings.quorum.faults
        self._silent_from = [-inf] * peers.total  # in its last lapse
        self._missed_at = [-inf] * peers.total  # the last tick amid such a silence, of any cause
        self._ticked_at = -inf
        self.open_since = inf  # rounds have been open at each tick since
        self._turn = 0.0  # the longest time between two such ticks, fading
        self._brief = max(BRIEF_SHARE * peers.suspect_after, BRIEF_BEATS_MIN * settings.beat_every)

    def tick(self, now: float, stood: float, *, is_open: bool) -> bool:
        """The frontier has `stood` so long; whether somebody is given up just now. `is_open`: some
        round is. Otherwise ticks and beats may be far apart."""
        last, self._ticked_at = self._ticked_at, now
        self._turn *= 0.5 ** ((now - last) / TURN_HALF_LIFE_SECONDS)
        if last >= self.open_since and now - last > self._turn:
            self._turn = min(now - last, self._peers.suspect_after)
        if not is_open:
            self.open_since = inf
        elif now < self.open_since:
            self.open_since = now
        return (stood >= self._brief or self._peers.unsteady != 0) and self._look(now)

    def _look(self, now: float) -> bool:
        peers, before = self._peers, self._peers.lapsed
        overdue, long = self._silent(now)
        if long.bit_count() > self._faults:
            peers.excused_at = now  # it is this one that is cut off
        for peer in bits(long):
            self._missed_at[peer] = now
            if peers.is_to_blame(peer):
                self._note(peer, now)
        for peer in bits(peers.unsteady):
            if now - self._missed_at[peer] >= REMEMBERED_SECONDS:
                peers.unsteady &= ~(1 << peer)
        silent = overdue | long
        peers.lapsed = silent & peers.unsteady if silent.bit_count() <= self._faults else 0
        return bool(peers.lapsed & ~before)

    def _silent(self, now: float) -> tuple[int, int]:
        """Bit sets: who should have answered by now, and who should be heard even if it rests."""
        peers, overdue, long = self._peers, 0, 0
        brief = max(self._brief, TURNS * self._turn)
        for peer in range(peers.total):
            silence = now - peers.heard_at(peer)
            if peer != peers.me and silence >= brief:
                limit = max(brief, SUSPICION_TRIPS * peers.trips.way(peer))
                overdue |= (min(now - self.open_since, silence) >= limit) << peer
                long |= (silence >= LAPSE_TIMES * limit) << peer
        return overdue, long

    def _note(self, peer: int, now: float) -> None:
        """It is in a lapse, or still in it."""
        peers = self._peers
        since, last = peers.heard_at(peer), self._silent_from[peer]
        self._silent_from[peer] = since
        if 0 < since - last < REMEMBERED_SECONDS:
            peers.unsteady |= 1 << peer
        if peers.unsteady >> peer & 1:
            peers.trips.interrupted(peer)
            # TCP doubles its pauses: when one connection goes on, another may take as long again.
            peers.mark_slow_until(peer, now + min(now - since, MENDING_SECONDS_MAX))
