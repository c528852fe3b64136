"""Suspicion and slowness."""

from racos.core.messages import Beat
from racos.core.peers import (
    BEHIND_WINDOWS,
    LAPS_MAX,
    LOGGED_SECONDS,
    PENALTY_SECONDS_MAX,
    PENALTY_SECONDS_MIN,
    SUSPICION_TIMES_MAX,
    Peers,
)


def test_silence_and_broken_connections_are_suspicious_until_heard_again() -> None:
    peers = Peers(3, 0, suspect_after=1.0, now=0.0)
    assert peers.suspected(1.0) == 0
    assert peers.suspected(1.1) == 0b110
    peers.heard(1, 1.0)
    assert peers.suspected(1.1) == 0b100
    peers.became_down(1)
    assert peers.suspected(1.1) == 0b110
    peers.heard(1, 1.1)
    assert peers.suspected(1.1) == 0b100


def test_one_never_suspects_oneself_and_forgives_after_a_pause_of_its_own() -> None:
    peers = Peers(3, 1, suspect_after=1.0, now=0.0)
    assert peers.suspected(100.0) == 0b101
    peers.forgive(100.0)
    assert peers.suspected(100.5) == 0


def test_a_broken_connection_is_not_forgiven() -> None:
    peers = Peers(3, 1, suspect_after=1.0, now=0.0)
    peers.became_down(2)
    peers.forgive(5.0)
    assert peers.suspected(5.0) == 0b100


def test_who_beats_has_its_memory_even_if_nothing_was_ever_written() -> None:
    peers = Peers(3, 0, suspect_after=1.0, now=0.0)
    assert peers.beating == 0
    peers.beat(1, Beat(0, 0), 0.0)
    peers.beat(2, Beat(0, 0), 0.1)
    assert peers.beating == 0b110
    peers.became_silent(2)
    assert peers.beating == 0b010


def test_the_slow_are_absent_for_longer_each_time_and_never_suspected() -> None:
    peers = Peers(3, 0, suspect_after=1e9, now=0.0)
    now, penalty = 0.0, PENALTY_SECONDS_MIN
    for _ in range(8):
        peers.mark_slow(2, now)
        assert peers.absent(now + 0.99 * penalty) == 0b100
        assert peers.absent(now + 1.01 * penalty) == 0
        assert peers.suspected(now) == 0
        now, penalty = now + 1.01 * penalty, min(2 * penalty, PENALTY_SECONDS_MAX)
    assert penalty == PENALTY_SECONDS_MAX


def test_promises_in_time_shorten_the_penalty() -> None:
    peers = Peers(2, 0, suspect_after=1e9, now=0.0)
    for _ in range(10):
        peers.mark_slow(1, 0.0)
    for _ in range(10):
        peers.all_in_time()
    peers.mark_slow(1, 100.0)
    assert peers.absent(100.0 + 1.01 * PENALTY_SECONDS_MIN) == 0


def test_the_most_advanced_is_a_connected_other() -> None:
    peers = Peers(4, 0, suspect_after=1.0, now=0.0)
    peers.frontiers = [99, 5, 7, 7]
    assert peers.most_advanced(0.0) == 2
    peers.became_down(2)
    assert peers.most_advanced(0.0) == 3
    peers.became_down(3)
    peers.became_down(1)
    assert peers.most_advanced(0.0) is None


def test_the_most_advanced_is_not_silent() -> None:
    peers = Peers(3, 0, suspect_after=1.0, now=0.0)
    peers.frontiers = [0, 5, 7]
    peers.heard(1, 1.0)
    assert [peers.most_advanced(now) for now in (0.5, 1.5, 2.5)] == [2, 1, None]


def test_uneven_beats_earn_patience_and_no_beats_lose_none_of_the_configured() -> None:
    peers = Peers(3, 0, suspect_after=0.25, now=0.0)
    now = 0.0
    for number in range(100):
        now += 0.04 + 0.3 * (number % 5 == 0)
        peers.heard(1, now)
        peers.beat(1, Beat(0, 0), now)
        peers.heard(2, now)
    assert 0.25 < peers.silence(1) <= SUSPICION_TIMES_MAX * 0.25
    assert peers.silence(2) == 0.25
    assert peers.suspected(now + 0.3) == 0b100
    assert peers.suspected(now + SUSPICION_TIMES_MAX * 0.25 + 0.01) == 0b110


def test_regular_beats_and_times_of_absence_do_not_change_the_silence() -> None:
    peers = Peers(2, 0, suspect_after=0.25, now=0.0)
    now = 0.0
    for number in range(100):
        now += 0.04
        if number % 10 == 9:
            peers.became_down(1)
            now += 0.9
        if number % 10 == 5:
            now += 60.0  # longer than anyone is waited for: it was away
        peers.heard(1, now)
        peers.beat(1, Beat(0, 0), now)
    assert peers.silence(1) == 0.25


def test_who_is_far_behind_is_not_waited_for_until_it_has_caught_up() -> None:
    peers = Peers(3, 0, suspect_after=1e9, now=0.0, rounds_max=10)
    reach = BEHIND_WINDOWS * 10 * 3
    peers.note_own_frontier(reach + 100)
    assert peers.idle(0.0) == 0, "nobody has said where it is"
    peers.beat(1, Beat(0, 100, 0), 0.0)
    peers.beat(2, Beat(0, 99, 0), 0.0)
    peers.note_own_frontier(reach + 100)
    assert peers.idle(0.0) == peers.absent(0.0) == 0b100
    assert peers.suspected(0.0) == 0, "it may still hold what we need, and it lives"
    peers.beat(2, Beat(0, 100, 0), 0.0)
    peers.note_own_frontier(reach + 100)
    assert peers.idle(0.0) == 0


def test_whole_everywhere_is_what_all_have_said_the_silent_ones_too() -> None:
    peers = Peers(3, 0, suspect_after=1.0, now=0.0)
    peers.note_own_whole(30)
    peers.beat(1, Beat(9, 40, 20), now=0.1)
    assert peers.whole_everywhere == 0
    peers.beat(2, Beat(9, 40, 25), now=0.1)
    assert peers.whole_everywhere == 20


def back_at_100() -> Peers:
    """Peer 1 was away until this replica had come to position 100."""
    peers = Peers(2, 0, suspect_after=1.0, now=0.0)
    peers.became_down(1)
    peers.note_own_frontier(100)
    peers.follow_returns(0.0)
    return peers


def is_waited_for(peers: Peers, now: float, own: int, its: int) -> bool:
    peers.heard(1, now)
    peers.beat(1, Beat(0, its), now)
    peers.note_own_frontier(own)
    peers.follow_returns(now)
    return not peers.absent(now)


def test_who_is_back_is_waited_for_once_it_is_where_the_others_were_a_moment_ago() -> None:
    peers = back_at_100()
    assert not is_waited_for(peers, 0.1, own=110, its=99)
    assert not is_waited_for(peers, 2.0, own=300, its=100), "that was long ago"
    assert not is_waited_for(peers, 2.5, own=350, its=299)
    assert is_waited_for(peers, 2.9, own=390, its=300)
    assert is_waited_for(peers, 5.0, own=600, its=300), "it was not away again"


def test_who_is_back_and_always_lags_gets_its_lane_in_the_end() -> None:
    peers = back_at_100()
    for lap in range(1, LAPS_MAX + 1):
        waited_for = is_waited_for(peers, 2.0 * lap, own=100 * lap + 100, its=100 * lap)
        assert waited_for == (lap == LAPS_MAX)


def test_what_a_peer_has_applied_counts_once_it_has_had_time_to_log_it() -> None:
    peers = Peers(2, 0, suspect_after=1.0, now=0.0)
    passed = []
    # After the third beat it crashes, and comes back with less.
    for frontier, times in ((10, 1), (20, 2), (25, 2.5), (15, 9), (40, 10), (40, 11)):
        peers.beat(1, Beat(0, frontier), times * LOGGED_SECONDS)
        passed.append(peers.passed_everywhere)
    assert passed == [0, 10, 10, 15, 15, 40]
