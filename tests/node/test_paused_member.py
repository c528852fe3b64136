"""One member stands still again and again, as under a CPU limit: the others do not wait for it."""

import pytest

from racos.mvcc.command import Put
from racos.node.pauses import LateTimer, Work
from tests.node.test_far_member import STEP, Stretched

PAUSED, PAUSE, PERIOD = 1, 0.06, 0.1


class Throttled(Stretched):
    def __init__(self, total=3, throttled=(PAUSED,)):
        self.throttled = throttled
        super().__init__(total, far=())

    def pause_seconds(self, lane):
        return PAUSE * (lane in self.throttled)

    def held_share(self, lane):
        return PAUSE / PERIOD * (lane in self.throttled)

    def step(self):
        self.paused = set(self.throttled) if self.now % PERIOD < PAUSE else set()
        return super().step()

    def reasons(self):
        straggles = [self.driver(lane).straggles for lane in self.alive()]
        return [[reason for reason, holds in each.items() if holds] for each in straggles]


@pytest.mark.parametrize(("total", "size"), [(3, 10), (3, 1000), (5, 1000)])
@pytest.mark.parametrize("lanes", [(0,), (0, PAUSED, 2)])
def test_only_its_own_clients_wait_for_its_pauses(total, size, lanes):
    cluster = Throttled(total)
    cluster.load(0.1, lanes, size)
    for lane, times in cluster.load(0.5, lanes, size).items():
        assert max(times) < 3 * STEP + PERIOD * (lane == PAUSED), lane
    assert cluster.reports == ["member.paused pause_ms=60"]
    assert cluster.reasons() == [["pauses"] * (lane == PAUSED) for lane in range(total)]


def test_the_rounds_behind_its_own_batch_are_passed_over_in_the_same_frame():
    cluster = Throttled()
    cluster.run(PERIOD, until=lambda: not cluster.paused)
    cluster.submit(PAUSED, Put(b"k", b"1"))
    cluster.driver(PAUSED).turn()  # and it stands still before its sync
    cluster.paused = {PAUSED}
    outcomes = []
    for _ in range(10):
        outcomes.append(cluster.submit(0, Put(b"k", b"2")))
        for _ in range(10):
            Stretched.step(cluster)
    assert all(outcome.done() for outcome in outcomes)


def test_it_is_waited_for_while_most_writes_are_its_own():
    """Votes would take more of the little CPU that it has."""
    cluster = Throttled()
    cluster.load(2.2, (PAUSED,))
    counted = cluster.driver(PAUSED).replica.agreement.statistics
    voted = counted["voted_one"]
    cluster.load(0.5, (PAUSED,))
    assert counted["voted_one"] == voted
    assert cluster.reasons() == [[], [], []]
    cluster.run(2.2)
    assert cluster.reasons() == [[], [], []], "a while without writes changes nothing"
    cluster.load(1.0, (0,))
    cluster.run(1.0)
    assert cluster.reasons() == [[], ["pauses"], []]


def test_it_is_waited_for_when_that_is_over():
    cluster = Throttled()
    cluster.throttled = ()
    cluster.run(0.3)
    assert cluster.reports == ["member.paused pause_ms=60", "member.waited_for round_trip_ms=0"]
    assert not any(cluster.driver(lane).replica.peers.far for lane in range(3))


class Uneven(Throttled):
    """By how much its timer is late, and how long its long syncs are."""

    def __init__(self, late, sync):
        self.late, self.sync = late, sync
        super().__init__()

    def pause_seconds(self, lane):
        return self.late * (lane == PAUSED)

    def long_sync_seconds(self, lane):
        return self.sync * (lane == PAUSED)


@pytest.mark.parametrize(("late", "sync"), [(0, 20), (0, 80), (20, 80), (60, 150)])
def test_syncs_that_are_long_now_and_then_count_as_pauses_but_the_disk_is_named(late, sync):
    cluster = Uneven(late / 1000, sync / 1000)
    assert cluster.reports == [f"disk.uneven sync_ms={sync}"]
    assert cluster.reasons() == [[], ["disk"], []]


@pytest.mark.parametrize(("late", "sync"), [(21, 31), (42, 55), (56, 81)])
def test_the_disk_is_not_blamed_for_syncs_during_which_the_process_stood_still(late, sync):
    cluster = Uneven(late / 1000, sync / 1000)
    assert cluster.reports == [f"member.paused pause_ms={sync}"]
    assert cluster.reasons() == [[], ["pauses"], []]


def test_the_log_names_each_cause_once_until_it_is_waited_for_again():
    cluster = Uneven(0, 0.08)
    for late, sync in [(0.08, 0), (0, 0.08), (0.08, 0), (0, 0), (0, 0.08)]:
        cluster.late, cluster.sync = late, sync
        cluster.run(0.3)
    assert cluster.reports == [
        "disk.uneven sync_ms=80",
        "member.paused pause_ms=80",
        "member.waited_for round_trip_ms=0",
        "disk.uneven sync_ms=80",
    ]


def test_where_a_quorum_has_pauses_all_are_waited_for():
    cluster = Throttled(throttled=(0, 1))
    assert cluster.load(0.5, (2,))[2]
    assert cluster.reports == []


class Crowded(Throttled):
    """All are held up, as on one busy machine; one has had enough long pauses to tell of them."""

    def __init__(self, *shares):
        self.shares = list(shares)
        super().__init__(len(shares))

    def held_share(self, lane):
        return self.shares[lane]

    def pause_seconds(self, lane):
        return super().pause_seconds(lane) * (self.now > 0.5)

    def is_passed_by(self):
        self.run(1.0)
        (far,) = {self.driver(lane).replica.peers.far for lane in self.alive()}
        return far == 1 << PAUSED


@pytest.mark.parametrize(
    "shares", [(0.1, 0.12, 0.1), (0.1, 0.2, 0.1), (0.0, 0.2, 0.1), (0.1, 0.2, 0.0, 0.1, 0.1)]
)
def test_it_is_waited_for_if_those_who_would_go_on_fare_little_better(shares):
    cluster = Crowded(*shares)
    assert not cluster.is_passed_by()
    assert cluster.reports == []


def test_on_a_busy_machine_it_is_not_waited_for_while_it_fares_much_worse():
    cluster = Crowded(0.1, 0.3, 0.1)
    assert cluster.is_passed_by()
    cluster.shares[PAUSED] = 0.2
    assert cluster.is_passed_by(), "that would not have been enough to begin"
    cluster.shares[PAUSED] = 0.12
    assert not cluster.is_passed_by()


def test_a_share_is_told_at_once_when_it_grows_and_once_a_second_when_it_fades():
    cluster = Crowded(0.1, 0.1, 0.1)
    cluster.shares[0], said = 0.9, []
    for _ in range(14):
        cluster.run(0.11)
        said.append(cluster.driver(2).hellos[0].held_micros)
        cluster.shares[0] *= 0.6
    assert said[0] == 900_000
    assert 2 <= len(set(said)) <= 3
    cluster.run(1.1)
    assert cluster.driver(2).hellos[0].held_micros == 0


def test_what_a_member_said_that_is_gone_does_not_count():
    cluster = Crowded(0.0, 0.2, 0.0, 0.0, 0.2)
    assert cluster.is_passed_by()
    cluster.crash(0)
    assert not cluster.is_passed_by()


def test_it_counts_when_another_one_dies():
    cluster = Throttled()
    cluster.load(0.3, (0, 2), 1000)
    cluster.crash(2)
    assert len(cluster.load(1.5, (0,), 1000)[0]) > 5
    assert cluster.value(0, b"k2") == bytes(1000)


def noted(timers):
    """The usual pause after each of these timers of 50 ms: how late it was, and the work in it."""
    timer, now, done, found = LateTimer(), 0.0, Work(), []
    for late, work in timers:
        timer.expect(now + 0.05, done)
        now, done = now + 0.05 + late, Work(*map(sum, zip(done, work, strict=True)))
        timer.came(now, done)
        found.append(round(timer.pauses.usual(now), 3))
    return found


@pytest.mark.parametrize(
    "work",
    [Work(cpu=0.005), Work(cpu=0.09), Work(cpu=0.005, large_commits=1)],
    ids=["stands still", "busy with readers", "stands still amid large values"],
)
def test_pauses_count_once_they_come_often_and_until_there_was_none_for_a_while(work):
    found = noted([(0.04, work)] * 8 + [(0, Work())] * 45)
    assert found[:6] == [0] * 5 + [0.04]
    assert (found[40], found[-1]) == (0.04, 0)


@pytest.mark.parametrize(
    ("late", "work", "share"),
    [(0.05, Work(), 0.5), (0.005, Work(), 0.09), (0.002, Work(), 0), (0.05, Work(syncs=0.05), 0)],
)
def test_the_share_of_its_time_for_which_it_is_held_up(late, work, share):
    timer, now, done = LateTimer(), 0.0, Work()
    for _ in range(100):
        timer.expect(now + 0.05, done)
        now, done = now + 0.05 + late, Work(*map(sum, zip(done, work, strict=True)))
        timer.came(now, done)
    assert timer.pauses.share(now) == pytest.approx(share, rel=0.1)
    assert timer.pauses.share(now + 3) <= share / 10


@pytest.mark.parametrize(
    "timers",
    [
        pytest.param([(0, Work(large_commits=1)), (0.2, Work(cpu=0.19))] * 20, id="large values"),
        pytest.param([(0.2, Work(syncs=0.19))] * 20, id="the disk, which counts by itself"),
        pytest.param([(0.01, Work())] * 100, id="short"),
        pytest.param([(0.1, Work()), *[(0, Work())] * 10] * 20, id="now and then"),
    ],
)
def test_what_is_no_reason(timers):
    assert not any(noted(timers))
