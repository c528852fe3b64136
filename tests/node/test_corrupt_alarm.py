"""The alarm that stops writes stands from when members differ until a majority agrees."""

import pytest

from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch, Put
from racos.mvcc.sums import StateSum
from racos.node.integrity.comparison import Comparing
from racos.node.monitoring import alarms
from racos.node.monitoring.alarms import AlarmKeeper, AutoDisarm
from racos.node.peers.wire import Sample
from tests.node.cluster import Cluster
from tests.node.test_proof import filled, spoil_state, with_one_far_behind

CORRUPT = Alarm(0, AlarmKind.CORRUPT)


@pytest.fixture(autouse=True)
def _eager(monkeypatch):
    """Members look once a second: whichever moment that is, they must do the right thing."""
    monkeypatch.setattr(alarms, "CHECK_SECONDS", 0.02)


def alarmed(cluster: Cluster, odd: int) -> list[bool]:
    """Have that member differ, and all keep alarms as nodes do, until one is raised. The list gets
    each switch of it, as lane 1 sees it."""
    keepers, switches, step = {}, [], cluster.step

    def keeper(driver, lane):
        return AlarmKeeper(
            lane + 1,
            lambda: driver.store.alarms.raised,
            lambda command: cluster.submit(lane, command),
            driver.proof.wants_alarm,
            lambda: False,
            lambda _: True,
            AutoDisarm(False, 0),
        )

    def step_and_keep():
        for lane in cluster.alive():
            if (driver := cluster.driver(lane)) not in keepers:
                keepers[driver] = keeper(driver, lane)
            keepers[driver].tick(cluster.now)
        is_busy = step()
        is_raised = CORRUPT in cluster.driver(1).store.alarms.raised
        if is_raised != len(switches) % 2:
            switches.append(is_raised)
        return is_busy

    cluster.step = step_and_keep
    spoil_state(cluster, odd)
    cluster.do(1, Put(b"a", b""))
    cluster.run(3.0, lambda: bool(switches))
    cluster.run(0.2)
    assert switches == [True]
    return switches


@pytest.mark.parametrize("total", [3, 5])
@pytest.mark.parametrize("does_odd_stay", [False, True])
def test_it_ends_once_when_a_member_that_agrees_is_back(total, does_odd_stay):
    cluster = filled(total)
    for lane in (0, 4)[: total // 2]:
        cluster.crash(lane)
    switches = alarmed(cluster, 2)
    if not does_odd_stay:
        cluster.crash(2)
    cluster.start(0)
    cluster.run(1.0)
    assert switches == [True, False]


@pytest.mark.slow
def test_it_ends_once_when_that_member_has_taken_a_copy():
    """Which is of a later state than the one that the others were asked about."""
    cluster = with_one_far_behind(0)
    switches = alarmed(cluster, 2)
    cluster.start(0)
    cluster.run(4.0, lambda: any("withheld" in each for each in cluster.reports))
    cluster.driver(0).keeper.receiver._abandon("as after a while", avoid_seconds=0.0)
    cluster.submit(1, Put(b"refused", b""))
    cluster.run(0.05)
    cluster.crash(2)
    cluster.run(12.0, lambda: bool(cluster.installed))
    cluster.run(2.5)
    assert switches == [True, False]


def test_a_third_that_was_cut_off_and_differs_from_both_does_not_end_it():
    cluster = filled()
    cluster.split(0, 1)
    cluster.split(0, 2)
    spoil_state(cluster, 0)
    switches = alarmed(cluster, 2)
    for lane in (1, 2):  # their word comes later than the alarm
        cluster.driver(lane).proof.comparison._send = lambda *_: None
    cluster.heal()
    cluster.run(2.5)
    assert CORRUPT in cluster.driver(0).store.alarms.raised
    assert switches == [True]


def test_it_comes_back_when_the_operator_ends_it_too_early():
    cluster = filled()
    cluster.crash(0)
    switches = alarmed(cluster, 2)
    cluster.submit(1, AlarmSwitch(CORRUPT, False))
    cluster.run(0.3)
    assert switches == [True, False, True]


def test_it_ends_though_members_do_not_compare_by_the_clock():
    cluster = filled()
    cluster.crash(0)
    switches = alarmed(cluster, 2)
    cluster.driver(1).proof.comparison._comparing = Comparing(every=0.0)
    cluster.crash(2)
    cluster.start(0)
    cluster.run(1.0)
    assert switches == [True, False]


@pytest.mark.parametrize("total", [1, 3])
def test_one_that_was_raised_by_hand_has_no_reason_to_stand(total):
    cluster = filled(total)
    cluster.do(0, AlarmSwitch(CORRUPT, True))
    cluster.run(0.2)
    assert [cluster.driver(lane).proof.wants_alarm() for lane in range(total)] == [False] * total


def test_who_hears_from_too_few_neither_ends_it_nor_says_that_members_differ():
    cluster = filled()
    for lane in (1, 2):
        cluster.driver(lane).proof.comparison._send = lambda *_: None
    cluster.do(0, AlarmSwitch(CORRUPT, True))
    cluster.run(2.5)
    assert cluster.driver(0).proof.wants_alarm() is None
    assert cluster.reports == []


def test_words_about_the_state_before_it_was_raised_do_not_end_it():
    cluster = filled()
    driver = cluster.driver(0)
    position, mark = driver.applier.notes[-1]
    state, past = StateSum.of(mark)
    for lane in (1, 2):
        cluster.driver(lane).proof.comparison._send = lambda *_: None
    cluster.submit(0, AlarmSwitch(CORRUPT, True))
    cluster.run(1.0, lambda: driver.store.alarms.corrupt)
    assert driver.proof.wants_alarm() is None
    driver.on_messages(2, [Sample(position, state + 1, past)])
    driver.on_messages(1, [Sample(position, state, past)])
    cluster.run(0.2)
    assert driver.proof.wants_alarm() is None


def test_the_doubt_ends_by_a_copy_that_begins_behind_the_last_batch():
    """Empty slots follow that batch, and the copy can say nothing of the state before them. Its
    lane stays on, as another batch would switch it on again."""
    cluster = with_one_far_behind(0, lane_off_after=1000.0, lane_off_after_break=1000.0)
    spoil_state(cluster, 2)
    cluster.do(1, Put(b"a", b""))
    cluster.run(3.0, lambda: cluster.driver(1).proof.comparison.undecided)
    cluster.crash(2)
    cluster.start(0)
    cluster.run(12.0, lambda: bool(cluster.installed))
    cluster.run(0.5)
    assert cluster.driver(0).applier.notes[0][0] > cluster.driver(1).applier.notes[-1][0]
    assert cluster.driver(1).proof.wants_alarm() is False


def test_who_raised_it_does_not_end_it_on_answers_to_an_earlier_question():
    cluster = filled()
    cluster.crash(0)
    spoil_state(cluster, 2)
    driver = cluster.driver(1)
    cluster.run(3.0, lambda: driver.proof.comparison.undecided)
    cluster.driver(2).proof.comparison._send = lambda *_: None
    cluster.run(0.2)
    inquiry = driver.proof.comparison._inquiry
    cluster.do(1, AlarmSwitch(CORRUPT, True))
    cluster.run(0.2)
    driver.on_messages(2, [Sample(inquiry.position, *inquiry.said[1])])
    cluster.run(0.2)
    assert driver.proof.wants_alarm()
