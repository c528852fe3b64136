"""A state is shown when a majority agrees with it; one that is wrong is found and replaced."""

import random

import pytest

from racos.errors import RequestTimedOut, ShelfError
from racos.mvcc.command import Compact, Compare, CompareResult, CompareTarget, Put, Txn
from racos.mvcc.encoding import LIVE, decode_record, encode_record
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.sums import StateSum
from racos.node.integrity import index_check
from racos.node.log.cleaner import Space
from racos.node.peers.state_transfer import Sender
from racos.node.peers.wire import Hello, Sample
from tests.node.cluster import Cluster


def filled(total: int = 3, **options) -> Cluster:
    faults = (total - 1) // 2
    cluster = Cluster(total, faults, total - faults, **options)
    for number in range(60):
        cluster.do(number % total, Put(b"%d" % (number % 40), b"%d" % number))
    cluster.run(0.2)
    return cluster


def spoil(shelf: MemoryShelf, key: bytes = b"7") -> None:
    """Another value than the one that was written, in a record that is sound."""
    kv = decode_record(key, shelf.get(LIVE + key))
    shelf.put(LIVE + key, encode_record(kv._replace(value=b"rotten")))
    shelf.commit()


def spoil_state(cluster: Cluster, lane: int, key: bytes = b"odd") -> None:
    """A change that this member alone applies, as if commands had been different there."""
    store = cluster.driver(lane).store
    store.apply(Put(key, b"%d" % lane))
    cluster.driver(lane).applier.note_again()


def is_proven(cluster: Cluster) -> list[bool]:
    return [cluster.driver(lane).proof.proven for lane in cluster.alive()]


def sums(cluster: Cluster) -> int:
    return len({cluster.driver(lane).store.state_digest() for lane in cluster.alive()})


def told(cluster: Cluster, text: str) -> list[str]:
    return [report for report in cluster.reports if text in report]


def test_members_that_agree_say_nothing_and_go_on_comparing():
    cluster = filled()
    cluster.run(7.0)
    assert is_proven(cluster) == [True] * 3
    assert cluster.reports == []
    for lane in range(3):
        statistics = cluster.driver(lane).proof.comparison.statistics()
        assert statistics.compared >= 6
        assert (statistics.differed, statistics.revision) == (0, 61)
        assert cluster.driver(lane).proof.rereading.passes >= 2


def test_they_compare_while_they_write_compact_and_start_again():
    cluster, rng = filled(), random.Random(3)
    for number in range(300):
        cluster.submit(number % 3, Put(b"%d" % (number % 60), b"%d" % number))
        if number % 25 == 0:
            cluster.submit(1, Compact(cluster.driver(1).store.revision - 5))
        if number % 60 == 30:
            lane = rng.randrange(3)
            cluster.crash(lane)
            cluster.run(0.1)
            cluster.start(lane)
        cluster.run(0.02)
    cluster.run(1.0)
    assert is_proven(cluster) == [True] * 3
    assert told(cluster, "differ") == told(cluster, "wrong") == []


def test_who_starts_alone_answers_nothing_until_another_agrees():
    cluster = filled()
    for lane in range(3):
        cluster.crash(lane)
    driver = cluster.start(0)
    read, write = cluster.barrier(0), cluster.submit(0, Put(b"a", b""))
    cluster.run(0.5)
    assert not driver.proof.proven
    assert not driver.proof.is_readable(cluster.now)
    assert not read.done()
    cluster.start(2)
    cluster.run(0.5)
    assert read.done()
    assert read.error is None
    assert write.get()


def test_nothing_is_answered_from_a_state_that_nobody_has_compared():
    cluster = filled()
    cluster.crash(0)
    others = [cluster.driver(lane).proof.comparison for lane in (1, 2)]
    for comparison in others:
        comparison._send = lambda *_: None
    driver = cluster.start(0)
    read, write = cluster.barrier(0), cluster.submit(0, Put(b"a", b""))
    told = driver.untold
    cluster.do(1, Put(b"b", b""))
    cluster.run(1.0)
    assert driver.store.revision == 62, "it goes on applying"
    assert [read.done(), write.done()] == [False, False]
    assert driver.untold == told, "nor are watchers told"
    for comparison in others:
        comparison._send = cluster.driver(1)._outbound.tell
    cluster.run(0.2)
    assert read.done()
    assert write.get()


def test_who_stays_alone_may_be_read_if_its_state_was_proven_before():
    cluster = filled()
    cluster.run(1.0)
    for lane in range(3):
        cluster.crash(lane)
    driver = cluster.start(0)
    cluster.run(2.5)
    assert driver.proof.is_readable(cluster.now)
    assert not driver.proof.proven


@pytest.mark.parametrize("differ", [False, True])
def test_two_of_five_may_be_read_unless_they_differ(differ):
    cluster = filled(5)
    cluster.run(1.0)
    for lane in range(5):
        cluster.crash(lane)
    drivers = [cluster.start(0), cluster.start(1)]
    if differ:
        spoil_state(cluster, 1)
    cluster.run(2.5)
    assert [driver.proof.is_readable(cluster.now) for driver in drivers] == [not differ] * 2
    assert is_proven(cluster) == [False] * 2


@pytest.mark.slow
@pytest.mark.parametrize("has_just_started", [False, True])
def test_a_state_that_was_found_wrong_is_not_read_alone(has_just_started, monkeypatch):
    cluster = filled()
    cluster.run(1.0)
    monkeypatch.setattr(Sender, "answer", lambda *_: None)
    if has_just_started:
        cluster.crash(0)
        cluster.start(0)
    spoil_state(cluster, 0)
    cluster.submit(1, Put(b"a", b""))
    cluster.run(5.0, lambda: cluster.driver(0).proof.comparison.right != 0)
    cluster.run(0.5)
    cluster.shelves[0].flush()
    for lane in range(3):
        cluster.crash(lane)
    driver = cluster.start(0)
    cluster.run(2.5)
    assert cluster.value(0, b"odd") == b"0"
    assert not driver.proof.is_readable(cluster.now)


def test_who_waits_for_a_state_that_is_found_wrong_is_sent_away_at_once():
    cluster = filled()
    cluster.paused |= {1, 2}
    read, write = cluster.barrier(0), cluster.submit(0, Put(b"a", b""))
    cluster.run(0.05)
    assert [read.done(), write.done()] == [False, False]
    cluster.driver(0).proof.comparison.condemn(0b110, "as the others say")
    cluster.run(0.05)
    assert [type(read.error), type(write.error)] == [RequestTimedOut] * 2


def test_what_a_member_said_before_it_went_proves_nothing():
    """It may have come back with another state."""
    cluster = filled(5)
    for lane in range(5):
        cluster.crash(lane)
    cluster.start(0)
    cluster.start(1)
    cluster.run(0.5)
    cluster.crash(1)
    cluster.start(1).proof.comparison._send = lambda *_: None
    cluster.start(2)
    cluster.run(0.5)
    assert not cluster.driver(0).proof.proven
    cluster.start(3)
    cluster.run(0.5)
    assert cluster.driver(0).proof.proven


def test_a_record_that_changed_at_rest_is_found_and_the_state_replaced():
    cluster = filled()
    cluster.crash(1)
    spoil(cluster.shelves[1])
    cluster.start(1)
    cluster.run(5.0, lambda: bool(cluster.installed))
    assert cluster.installed == [1]
    cluster.run(0.5)
    assert is_proven(cluster) == [True] * 3
    assert cluster.value(1, b"7") == b"47"
    assert sums(cluster) == 1
    assert told(cluster, "state.wrong the index does not add up")
    assert told(cluster, "state.proven")


@pytest.mark.slow
def test_a_wrong_state_is_replaced_though_the_first_two_give_none(monkeypatch):
    cluster = filled(5)
    mute, answer = [cluster.driver(lane).keeper.sender for lane in (0, 1)], Sender.answer
    monkeypatch.setattr(
        Sender, "answer", lambda self, *asked: None if self in mute else answer(self, *asked)
    )
    spoil(cluster.shelves[4])
    cluster.run(20.0, lambda: bool(cluster.installed))
    assert cluster.installed == [4]
    assert len(told(cluster, "no answer")) == 2


def test_a_record_that_changes_while_it_runs_is_found():
    cluster = filled()
    spoil(cluster.shelves[2])
    cluster.run(10.0, lambda: bool(cluster.installed))
    assert cluster.installed == [2]
    cluster.run(0.5)
    assert cluster.value(2, b"7") == b"47"


@pytest.mark.slow
@pytest.mark.parametrize("is_right_again", [False, True], ids=["for good", "misread"])
def test_a_restart_does_not_show_an_index_that_was_found_wrong(is_right_again, monkeypatch):
    """Its sums agree with those of the others: only reading all of it again tells."""
    cluster = filled()
    right = cluster.shelves[1].get(LIVE + b"7")
    monkeypatch.setattr(Sender, "answer", lambda *_: None)
    spoil(cluster.shelves[1])
    cluster.run(10.0, lambda: bool(told(cluster, "state.wrong")))
    cluster.run(0.5)
    if is_right_again:
        cluster.shelves[1].put(LIVE + b"7", right)
        cluster.shelves[1].commit()
    cluster.shelves[1].flush()
    cluster.crash(1)
    monkeypatch.setattr(index_check, "FIRST_ENTRIES", 1)
    proof = cluster.start(1).proof
    cluster.run(3.0, lambda: proof.is_readable(cluster.now) or proof.rereading.passes > 0)
    assert proof.rereading.passes == 1
    assert len(told(cluster, "state.suspect")) == 1
    cluster.run(2.5)
    assert proof.is_readable(cluster.now) == is_right_again
    assert len(told(cluster, "state.wrong")) == 2 - is_right_again


@pytest.mark.parametrize(("total", "odd"), [(3, 0), (3, 2), (5, 3)])
def test_one_that_applied_something_else_is_found_by_the_others_and_replaced(total, odd):
    cluster = filled(total)
    spoil_state(cluster, odd)
    cluster.run(5.0, lambda: cluster.driver(odd).proof.comparison.right != 0)
    read, write = cluster.barrier(odd), cluster.submit(odd, Put(b"w", b"1"))
    named = [cluster.driver(lane).proof.comparison.wrong_lanes for lane in range(total)]
    cluster.run(5.0, lambda: bool(cluster.installed))
    assert cluster.installed == [odd]
    assert 1 << odd in named
    cluster.run(1.0)
    assert isinstance(read.error, RequestTimedOut), "nothing is answered from a wrong state"
    assert isinstance(write.error, RequestTimedOut)
    assert is_proven(cluster) == [True] * total
    assert sums(cluster) == 1
    assert cluster.value(odd, b"odd") is None
    assert {cluster.driver(lane).proof.comparison.wrong_lanes for lane in range(total)} == {0}


def test_under_load_the_wrong_one_is_replaced_and_nothing_is_lost():
    cluster = filled(space=Space(history_bytes=60_000), segment_bytes=20_000)
    spoil_state(cluster, 1)
    for number in range(600):
        key = b"load%d" % number
        absent = Compare(CompareResult.EQUAL, CompareTarget.VERSION, key, 0)
        cluster.submit(number % 2 * 2, Txn((absent,), (Put(key, b"v" * 90),), ()))
        cluster.run(0.005)
    cluster.run(2.0)
    assert cluster.installed == [1]
    assert is_proven(cluster) == [True] * 3
    assert sums(cluster) == 1
    assert cluster.value(1, b"load599") == b"v" * 90


def test_without_a_majority_nobody_is_replaced():
    cluster = filled()
    spoil_state(cluster, 1)
    spoil_state(cluster, 2)
    cluster.run(6.0)
    assert cluster.installed == []
    assert [cluster.driver(lane).proof.comparison.undecided for lane in range(3)] == [True] * 3


def test_two_that_differ_are_told_apart_by_the_third():
    cluster = filled()
    cluster.crash(0)
    spoil_state(cluster, 1)
    cluster.run(6.0)
    assert cluster.driver(2).proof.comparison.undecided
    assert cluster.installed == []
    cluster.start(0)
    cluster.run(6.0)
    assert cluster.installed == [1]
    assert [cluster.driver(lane).proof.comparison.undecided for lane in range(3)] == [False] * 3
    assert sums(cluster) == 1


@pytest.mark.slow
@pytest.mark.parametrize("total", [3, 5])
def test_a_majority_that_agrees_ends_the_doubt_though_the_odd_one_stays_away(total):
    """Else the alarm CORRUPT would come back each time that another member has ended it."""
    cluster, away = filled(total), range(total // 2)
    for lane in away:
        cluster.crash(lane)
    spoil_state(cluster, total - 1)
    cluster.do(total - 1, Put(b"a", b""))
    cluster.run(3.0)
    assert cluster.driver(total - 2).proof.comparison.undecided
    cluster.crash(total - 1)
    cluster.run(3.0)
    assert cluster.driver(total - 2).proof.comparison.undecided
    cluster.start(0)
    cluster.run(3.0)
    assert not any(cluster.driver(lane).proof.comparison.undecided for lane in cluster.alive())


def test_who_agrees_on_a_later_state_counts_though_it_knows_nothing_of_that_in_question():
    """It has started since. Else two that agree would be taken for no majority."""
    cluster = filled()
    position, mark = cluster.driver(0).applier.notes[-1]
    cluster.crash(0)
    cluster.do(1, Put(b"a", b""))
    cluster.run(1.0)
    cluster.shelves[2].flush()
    cluster.crash(2)
    cluster.start(2)
    cluster.run(0.2)
    assert cluster.driver(2).applier.notes[0][0] > position
    cluster.start(0).proof.comparison._send = lambda *_: None
    state, past = StateSum.of(mark)
    cluster.driver(1).on_messages(0, [Sample(position, state + 1, past)])
    cluster.run(3.0)
    assert told(cluster, "no majority") == []
    assert told(cluster, "wrong_lanes=0")


def test_who_has_been_replaced_meanwhile_differs_no_more():
    cluster = filled()
    position, mark = cluster.driver(0).applier.notes[-1]
    cluster.do(1, Put(b"a", b""))
    cluster.run(1.0)
    cluster.shelves[0].flush()
    cluster.crash(0)
    cluster.start(0)  # as on a copy, it knows only the newest state
    cluster.run(0.2)
    cluster.pause(2)
    state, past = StateSum.of(mark)
    cluster.driver(1).on_messages(0, [Sample(position, state + 1, past)])
    cluster.run(3.0)
    assert told(cluster, "differ") == []


def with_one_far_behind(lane: int, **options) -> Cluster:
    """It is down, and the others have forgotten the history that it lacks."""
    cluster = filled(space=Space(history_bytes=20_000), segment_bytes=10_000, **options)
    cluster.crash(lane)
    for number in range(200):
        cluster.do((lane + 1) % 3, Put(b"later", b"%060d" % number))
    cluster.run(2.0)
    return cluster


WITHHELD = "state.withheld to_lane=0: it may be wrong, and a copy could outvote the right one"


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [0.0, 6.0], ids=["while they ask", "later"])
@pytest.mark.parametrize("odd", [1, 2])
def test_a_copy_does_not_decide_between_two_that_differ(odd, seconds):
    """Whose state it had taken would be right. So the operator decides, by stopping the other."""
    cluster = with_one_far_behind(0)
    spoil_state(cluster, odd)
    cluster.do(1, Put(b"a", b""))
    cluster.run(3.0, lambda: cluster.driver(1).proof.comparison.is_disputed)
    cluster.run(seconds)
    cluster.start(0)
    cluster.run(12.0)
    assert cluster.installed == []
    assert [cluster.driver(lane).proof.comparison.undecided for lane in (1, 2)] == [True] * 2
    assert [each for each in cluster.reports if "withheld" in each] == [WITHHELD] * 2
    cluster.crash(odd)
    cluster.run(12.0, lambda: bool(cluster.installed))
    cluster.start(odd)
    cluster.run(12.0, lambda: odd in cluster.installed)
    assert [cluster.value(lane, b"odd") for lane in range(3)] == [None] * 3


def late_word(cluster: Cluster, sender: int, receiver: int) -> None:
    """That member goes, and its last word comes after the news of that."""
    position, mark = cluster.driver(sender).applier.notes[-1]
    cluster.crash(sender)
    cluster.driver(receiver).on_messages(sender, [Sample(position, *StateSum.of(mark))])
    cluster.run(0.2)


def test_a_late_word_of_a_member_that_has_gone_withholds_no_copy():
    """Else the operator would have stopped it in vain."""
    cluster = filled()
    cluster.crash(0)
    spoil_state(cluster, 2)
    cluster.run(3.0, lambda: cluster.driver(1).proof.comparison.undecided)
    assert cluster.driver(1).proof.comparison.withheld & 1
    late_word(cluster, 2, 1)
    assert not cluster.driver(1).proof.comparison.withheld


def test_a_late_word_of_a_member_that_has_gone_proves_nothing():
    cluster = filled()
    cluster.crash(0)
    cluster.crash(1)
    cluster.driver(2).proof.comparison._send = lambda *_: None
    cluster.start(1)
    cluster.run(0.2)
    late_word(cluster, 2, 1)
    cluster.start(2).proof.comparison._send = lambda *_: None
    cluster.run(0.5)
    assert not cluster.driver(1).proof.proven


@pytest.mark.slow
@pytest.mark.parametrize("odd", [1, 2])
def test_a_state_that_is_known_to_be_wrong_is_given_to_nobody(odd):
    """With a copy of it, it would outvote the right one."""
    cluster = with_one_far_behind(0)
    spoil_state(cluster, odd)
    cluster.driver(odd).keeper.receiver._stage = None  # as without room for another state
    cluster.driver(odd).proof.comparison.condemn(0b111 ^ 1 << odd, "as the others had said")
    cluster.driver(3 - odd).proof.comparison.wrong = 1 << odd
    cluster.do(3 - odd, Put(b"a", b""))
    cluster.start(0)
    cluster.run(15.0)
    assert cluster.installed == [0]
    assert [cluster.value(lane, b"odd") for lane in (0, 3 - odd)] == [None] * 2


@pytest.mark.slow
def test_who_knows_that_it_is_wrong_gets_the_state_of_one_that_does_not(monkeypatch):
    cluster = filled()
    with monkeypatch.context() as patch:
        patch.setattr(Sender, "answer", lambda *_: None)
        spoil_state(cluster, 1)
        cluster.run(5.0, lambda: cluster.driver(1).proof.comparison.right != 0)
        cluster.crash(0)
        cluster.crash(2)
        cluster.start(2)
        cluster.run(1.0)
        assert cluster.driver(2).proof.comparison.undecided
    cluster.run(12.0, lambda: is_proven(cluster) == [True] * 2)
    assert cluster.installed == [1]
    assert is_proven(cluster) == [True] * 2


@pytest.mark.slow
def test_two_wrong_ones_of_five_are_both_named_and_replaced(monkeypatch):
    cluster = filled(5)
    with monkeypatch.context() as patch:
        patch.setattr(Sender, "answer", lambda *_: None)
        for lane in (3, 4):
            spoil_state(cluster, lane)
            cluster.run(2.5)
        for _ in range(10):
            cluster.run(0.03)
            assert cluster.driver(0).proof.comparison.wrong_lanes == 0b11000
    cluster.run(6.0)
    assert sorted(cluster.installed) == [3, 4]
    assert sums(cluster) == 1
    assert {cluster.driver(lane).proof.comparison.wrong_lanes for lane in range(5)} == {0}


def test_a_member_alone_stops_with_a_clear_line():
    cluster = filled(1)
    cluster.crash(0)
    spoil(cluster.shelves[0])
    cluster.start(0)
    with pytest.raises(ShelfError, match="does not add up to what was written"):
        cluster.run(1.0)


def test_members_of_an_earlier_version_count_as_agreeing():
    cluster = filled()
    cluster.crash(0)
    for lane in (1, 2):
        cluster.driver(lane).proof.comparison._send = lambda *_: None
    driver = cluster.start(0)
    cluster.step()
    for lane in (1, 2):
        driver.on_messages(lane, [Hello(f"n{lane}", (), compares=False)])
    cluster.run(0.5)
    assert driver.proof.proven
    assert told(cluster, "of an earlier version")


def test_who_goes_on_with_a_state_that_was_taken_knows_what_members_of_an_earlier_version_cannot():
    """They say it once per connection, and connections outlive the state."""
    cluster = filled()
    old = cluster.driver(0)
    for lane in (1, 2):
        old.on_messages(lane, [Hello(f"n{lane}", (), compares=False)])
        cluster.driver(lane).proof.comparison._send = lambda *_: None
    cluster.crash(0)
    driver = cluster.start(0)
    cluster.flight.clear()
    driver.succeed(old)
    cluster.run(0.5)
    assert driver.proof.proven
