"""Who is so much slower than the others that nobody waits for it: by its disk, by its distance, or
as it stands still again and again.

Each member says in its Hello how long its syncs take, a round trip to the nearest quorum, and its
pauses. The time until its promises arrive would not do: that is long, too, where it is busy for a
moment, or holds back what nobody waits for. Safety does not depend on any of it: the others vote
without that member, and hold its fragments, too.
"""

from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from racos.core.peers import Peers
from racos.core.quorum import bits
from racos.core.settings import Settings
from racos.node.peers.wire import Hello
from racos.node.ports import World

QUICK_MICROS: Final = 3000  # what takes less counts as nothing
MEASURE_SECONDS: Final = 1.0  # between two looks at the connections
_CHANGE: Final = 1.5  # times as long, or as short, as it was said to be: then it is said again
# Its pauses count from when it is held up for so many times as long as the others, and until then.
_HELD_TIMES_BEGIN: Final = 2.5
_HELD_TIMES_END: Final = 1.5
_HELD_SHARE_MIN: Final = 0.015  # less is not worth a word: who tells of pauses has far more
# A pause that falls into a sync makes that long, too, and longer than the timer is late: it begins
# up to a tick before the timer is due. Only syncs that are longer still tell of the disk.
_DISK_SECONDS_MORE: Final = 0.04
_VOTE_TIMES: Final = 2  # a vote takes a sync and a round trip once more,
_VOTE_MICROS: Final = 4000  # and its work, and that for the wider batches
# Rounds that pass among near members, at most: a far one passes over those of a round trip at once.
_ROUND_MICROS: Final = 1000
_AHEAD_SHARE: Final = 3 / 8  # of the window, at most: two batches of its own have to fit in
_EVENTS: Final = {  # in the log, by cause
    "distance": "member.far round_trip_ms",
    "pauses": "member.paused pause_ms",
    "disk": "disk.uneven sync_ms",
}


class Writes(NamedTuple):
    """Commands so far."""

    own: int  # proposed by this member
    applied: int  # of all members


class Stragglers:
    """One per driver."""

    __slots__ = (
        "_causes",
        "_has_most_writes",
        "_is_the_disk",
        "_measured_at",
        "_settings",
        "_trips",
        "_unsteady",
        "_world",
        "_writes",
    )

    def __init__(self, settings: Settings, world: World) -> None:
        self._settings = settings
        self._world = world
        self._trips: Mapping[int, float] = {}
        self._measured_at = -inf
        self._writes: Writes | None = None  # then
        self._has_most_writes = False
        self._is_the_disk = False  # that its pauses come from
        self._causes: set[str] = set()  # that the log has named since it was last waited for
        self._unsteady = 0  # `Peers.unsteady`, as the log has it

    def own(self, hellos: Mapping[int, Hello], live: int, writes: Writes, now: float) -> Hello:
        """This member's, with its times as they are now."""
        hello = hellos[self._settings.lane]
        if now - self._measured_at >= MEASURE_SECONDS:
            before = self._writes or writes
            if applied := writes.applied - before.applied:
                self._has_most_writes = 2 * (writes.own - before.own) > applied
            self._trips, self._writes, self._measured_at = self._world.round_trips(), writes, now
        trips = sorted([0.0, *[trip for lane, trip in self._trips.items() if live >> lane & 1]])
        answers, trip = self._settings.quorum.answers, 0
        if len(trips) >= answers:
            trip = max(1, to_say(trips[answers - 1], hello.trip_micros))
        sync = to_say(self._world.sync_seconds(), hello.sync_micros)
        pause, held = self._pauses(hellos, live, now)
        return hello._replace(
            sync_micros=sync, trip_micros=trip, pause_micros=pause, held_micros=held
        )

    def _pauses(self, hellos: Mapping[int, Hello], live: int, now: float) -> tuple[int, int]:
        """What to say of their length, and of their share of a second."""
        me, answers = self._settings.lane, self._settings.quorum.answers
        stood, synced = self._world.pause_seconds(now), self._world.long_sync_seconds(now)
        self._is_the_disk = not stood or synced > stood + _DISK_SECONDS_MORE
        if self._has_most_writes:  # these wait for it anyway, and votes would take more of its CPU
            return 0, 0
        said, pause, share = hellos[me], max(stood, synced), self._world.held_share(now)
        if pause:
            # On a busy machine all are held up, and who has had more long pauses is chance.
            lanes = live & ~(1 << me)
            others = sorted([h.held_micros for lane, h in hellos.items() if lanes >> lane & 1])
            times = _HELD_TIMES_END if said.pause_micros else _HELD_TIMES_BEGIN
            if len(others) >= answers and share * 1e6 < times * others[answers - 1]:
                pause = 0.0
        held = to_say(share, said.held_micros) if share >= _HELD_SHARE_MIN else 0
        if now != self._measured_at:  # each word of its fading would wake the others
            held = max(held, said.held_micros)
        return to_say(pause, said.pause_micros), held

    def judge(self, hellos: Mapping[int, Hello], live: int, peers: Peers) -> None:
        """Tell `peers` who they are; `hellos` has this member's, too."""
        me, answers = self._settings.lane, self._settings.quorum.answers
        syncs = {lane: hello.sync_micros for lane, hello in hellos.items() if live >> lane & 1}
        trips = {lane: hellos[lane].trip_micros + hellos[lane].pause_micros for lane in syncs}
        are_known = all(hellos[lane].trip_micros for lane in syncs)
        slow = slower(syncs, answers, peers.trips.longest)
        far = slower(trips, answers) if are_known else 0
        if (slow ^ peers.slower) >> me & 1:
            event = "disk.slower" if slow >> me & 1 else "disk.waited_for"
            self._world.report(f"{event} sync_ms={syncs[me] / 1000:g}")
        if (peers.far & ~far) >> me & 1:
            self._causes.clear()
            self._world.report(f"member.waited_for round_trip_ms={hellos[me].trip_micros // 1000}")
        peers.slower, peers.far, peers.ahead = slow, far, 0
        if far >> me & 1:
            self._report_cause(hellos[me])
            most = int(_AHEAD_SHARE * self._settings.rounds_max)
            peers.ahead = min(trips[me] // _ROUND_MICROS, most)

    def _report_cause(self, own: Hello) -> None:
        """Each once: the first may not be the last, and two may take turns."""
        if (cause := self._cause(own)) not in self._causes:
            self._causes.add(cause)
            micros = own.trip_micros if cause == "distance" else own.pause_micros
            self._world.report(f"{_EVENTS[cause]}={micros // 1000}")

    def report_unsteady(self, unsteady: int) -> None:
        for lane in bits(unsteady ^ self._unsteady):
            event = "peer.unsteady" if unsteady >> lane & 1 else "peer.steady"
            self._world.report(f"{event} lane={lane}")
        self._unsteady = unsteady

    def reasons(self, own: Hello | None, peers: Peers) -> dict[str, bool]:
        """For which of them this member is not waited for."""
        me = self._settings.lane
        found = {"disk": bool(peers.slower >> me & 1), "distance": False, "pauses": False}
        if own is not None and peers.far >> me & 1:
            found[self._cause(own)] = True
        return found

    def _cause(self, own: Hello) -> str:
        """Of this member's counting as far."""
        if own.pause_micros <= own.trip_micros:
            return "distance"
        return "disk" if self._is_the_disk else "pauses"


def to_say(seconds: float, said: int) -> int:
    """Microseconds; what was `said` last, if that is still about right."""
    micros = min(round(seconds * 1e6), (1 << 32) - 1)
    if said / _CHANGE < micros < said * _CHANGE:
        return said
    return micros if micros >= QUICK_MICROS else 0


def slower(said: Mapping[int, int], answers: int, trip_seconds: float = 0.0) -> int:
    """Bit set of the lanes whose time is longer than a vote without them; `said` is by lane, of
    those that answer. The quickest `answers` never are among them."""
    if len(said) <= answers:
        return 0
    needed = max(sorted(said.values())[answers - 1], QUICK_MICROS // 2)
    longest = _VOTE_TIMES * needed + _VOTE_MICROS + trip_seconds * 1e6
    return sum([1 << lane for lane, micros in said.items() if micros > longest])
