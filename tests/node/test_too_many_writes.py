"""More is to be written than a cluster can do: it writes for those who will still be there."""

from math import inf

import pytest

from racos.errors import RequestTimedOut, ServerStopped
from racos.mvcc.command import LeaseRenew, Put
from racos.node.requests.batcher import Limits
from tests.node.cluster import Outcome
from tests.node.test_puts_together import Together, batcher_with, keys_of, puts
from tests.node.test_relay import with_one_more
from tests.node.test_slow_disk import Slowed


class Caller(Outcome):
    """Gives up at that time of the `clock`."""

    def __init__(self, clock, deadline):
        super().__init__()
        self.clock, self.deadline = clock, deadline

    def seconds_left(self):
        return self.deadline - self.clock.now

    def done(self):
        return self.finished or self.seconds_left() <= 0


class Crowded(Slowed):
    """A batch has two commands, and a sync takes 40 ms."""

    def __init__(self):
        super().__init__()
        self.driver(0).batcher.limits = Limits(batch_commands=2, request_seconds=2.0)
        for port in self.ports:
            port.takes = 0.04

    def flood(self, patience):
        """400 puts a second, for 5 seconds; their callers. `patience` is of a put's number."""
        callers = []
        for number in range(2000):
            callers.append(Caller(self, self.now + patience(number)))
            self.driver(0).submit(Put(b"%d" % number), callers[-1])
            if number % 4 == 3:
                self.run(0.01)
        return callers


def answered(callers):
    return sum(each.result is not None for each in callers)


@pytest.mark.parametrize("seconds", [0.2, 1.0, inf], ids=["hasty", "usual", "the member's own"])
def test_nearly_all_that_is_written_is_answered(seconds):
    cluster = Crowded()
    callers = cluster.flood(lambda _: seconds)
    written = cluster.driver(0).store.revision - 1
    assert 150 < written < 600
    assert answered(callers) > 0.9 * written


def test_who_is_patient_is_served_in_his_turn():
    cluster = Crowded()
    callers = cluster.flood(lambda number: 0.5 if number % 25 else inf)
    assert answered(callers[:1600:25]) == 64


def test_who_was_passed_is_served_when_the_others_have_been():
    cluster = Crowded()
    callers = [Caller(cluster, cluster.now + 0.7) for _ in range(2000)]
    patient = cluster.submit(0, Put(b"first"))
    for caller in callers:
        cluster.driver(0).submit(Put(b"k"), caller)
    cluster.run(0.6)
    assert cluster.driver(0).batcher.has_work
    for caller in callers:
        caller.deadline = inf
    for port in cluster.ports:
        port.takes = 0.0
    cluster.driver(0).batcher.limits = Limits(request_seconds=2.0)
    cluster.run(0.5)
    assert answered([patient, *callers]) == 2001


def test_a_member_without_a_vote_passes_those_who_are_late_too():
    cluster, spare = with_one_more(3)
    driver = cluster.driver(spare)
    driver.batcher.limits = Limits(batch_commands=1)
    outcomes = [Outcome() for _ in range(3)]
    for put, outcome, waited in zip(puts(b"abc"), outcomes, (6.0, 6.0, 0.0), strict=True):
        driver.batcher.add(put, outcome, cluster.now - waited)
    cluster.run(0.5)
    first, late, fresh = [each.get().revision for each in outcomes]
    assert first < fresh < late


class Queue:
    """At second 4, with batches of one command: "a" to "c" came at 0, and give up at 5."""

    now = 4.0

    def __init__(self):
        self.batcher = batcher_with(batch_commands=1)
        self.batcher.add(Put(b"-"), Outcome(), 0.0)
        self.late = [Caller(self, 5.0) for _ in range(3)]
        for put, caller in zip(puts(b"abc"), self.late, strict=True):
            self.batcher.add(put, caller, 0.0)
        self.batcher.next(0.0)

    def next(self):
        return self.batcher.next(self.now)

    def rest(self):
        return b"".join(map(keys_of, iter(self.next, None)))

    def passed(self):
        """Only the late ones wait."""
        self.batcher.add(Put(b"x"), Outcome(), 3.0)
        assert keys_of(self.next()) == b"x"
        return self.batcher


def test_of_those_who_are_late_the_last_is_first():
    queue = Queue()
    for put in puts(b"xy"):
        queue.batcher.add(put, Outcome(), 3.0)
    assert queue.rest() == b"xycba"
    assert (len(queue.batcher), queue.batcher.waiting_bytes) == (0, 0)


def test_of_puts_that_came_together_only_the_late_ones_are_passed():
    queue, together = Queue(), Together(3)
    queue.batcher.limits = Limits()
    together.each = [Caller(queue, deadline) for deadline in (4.1, 9.0, 4.1)]
    together.seconds_left = together.each[0].seconds_left
    queue.batcher.add_all(puts(b"xyz"), together, 3.0)
    queue.batcher.add(Put(b"!"), Outcome(), 3.0)
    assert queue.rest() == b"y!zxcba"


def test_who_has_just_come_is_late_if_batches_take_longer_than_he_waits():
    queue = Queue()
    for _ in range(50):
        queue.batcher.pacing.decided(0.3)
    queue.batcher.add(Put(b"x"), Caller(queue, 4.3), 4.0)
    queue.batcher.add(Put(b"y"), Caller(queue, 6.0), 4.0)
    assert queue.rest() == b"yxcba"


def test_a_renewal_is_never_passed():
    queue = Queue()
    queue.batcher.pacing.decided(100.0)
    queue.batcher.add(LeaseRenew((5,)), Outcome(), 4.0)
    assert queue.next().prepared.commands == (LeaseRenew((5,)),)


def test_they_leave_the_queue_when_they_give_up_or_their_time_is_over():
    queue = Queue()
    batcher = queue.passed()
    queue.late[2].deadline, queue.now = inf, 5.0
    batcher.expire(5.0)
    assert len(batcher) == 1
    batcher.expire(7.0)
    assert isinstance(queue.late[2].error, RequestTimedOut)
    assert (len(batcher), batcher.waiting_bytes, batcher.has_work) == (0, 0, False)


def test_they_are_told_when_the_member_stops():
    queue = Queue()
    queue.passed().fail_all(ServerStopped())
    assert [type(each.error) for each in queue.late] == [ServerStopped] * 3
    queue.batcher.expire(7.0)
    assert len(queue.batcher) == 0


def test_they_go_on_waiting_when_the_number_of_members_changes():
    queue, new = Queue(), batcher_with()
    new.inherit(queue.passed())
    queue.batcher.expire(7.0)
    assert keys_of(new.next(queue.now)) == b"abc"


@pytest.mark.parametrize(
    ("transit", "left", "batches", "is_taken"),
    [(4.5, 0.5, 0.3, False), (4.5, 0.5, 0.01, True), (0.1, 0.5, 0.3, True)],
    ids=["too late", "batches are quick", "it came quickly"],
)
def test_a_large_put_is_refused_if_its_time_went_by_while_it_came(transit, left, batches, is_taken):
    batcher, caller = batcher_with(), Caller(Queue, Queue.now + left)
    for _ in range(50):
        batcher.pacing.decided(batches)
    caller.transit_seconds = transit
    batcher.add(Put(b"k", bytes(20_000)), caller, Queue.now)
    assert len(batcher) == is_taken
    assert isinstance(caller.error, RequestTimedOut) != is_taken
