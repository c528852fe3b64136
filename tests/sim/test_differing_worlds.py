"""Worlds in which states go wrong behind the back of their nodes."""

from collections import Counter
from dataclasses import replace

import pytest

from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch
from racos.node.integrity.comparison import Comparison
from racos.node.integrity.index_check import Rereading
from racos.node.monitoring.alarms import AlarmKeeper
from racos.sim import differing
from racos.sim.campaign import Failure, run_one
from racos.sim.checks.alarms import Alarms
from racos.sim.options import Options, changed
from racos.sim.violation import Violation

CORRUPT = Alarm(0, AlarmKind.CORRUPT)
ON, OFF = AlarmSwitch(CORRUPT, True), AlarmSwitch(CORRUPT, False)
SOUND, FLAWED = frozenset(), frozenset({1})
SMALL = Options(0, seconds=1.0, calls=60, think=0.05, faults=("differ",), compare_every=0.1)


def failures(options: Options, seeds: int = 4):
    for seed in range(seeds):
        if isinstance(result := run_one(replace(options, seed=seed)), Failure):
            yield result.text


@pytest.mark.slow
def test_wrong_states_are_found_and_replaced_and_writes_stop_meanwhile():
    counts = Counter()
    for seed in range(4):
        outcome = run_one(replace(SMALL, seed=seed, faults=("differ", "power"), holders=1))
        assert not isinstance(outcome, Failure), outcome.report()
        counts.update(outcome.counts)
    assert counts["states found wrong"]
    assert counts["alarms raised"]
    assert counts["standoffs"]


@pytest.mark.slow
def test_an_alarm_that_is_never_raised_is_noticed(monkeypatch):
    monkeypatch.setattr(AlarmKeeper, "tick", lambda *_: None)
    assert any("no majority agrees, and a write is done" in text for text in failures(SMALL))


@pytest.mark.slow
def test_an_alarm_that_is_ended_without_asking_is_noticed(monkeypatch):
    monkeypatch.setattr(Comparison, "wants_alarm", lambda self, on: self.undecided and not on)
    monkeypatch.setattr(differing, "_STANDOFF_SHARE", 0.0)
    monkeypatch.setattr(differing, "_ABSENCE_SECONDS", (4.0,))
    options = replace(SMALL, seconds=5.0, calls=1000, think=0.2)
    assert any("no majority has agreed since" in text for text in failures(options))


@pytest.mark.slow
def test_an_index_that_nobody_reads_again_is_noticed(monkeypatch):
    monkeypatch.setattr(Rereading, "tick", lambda *_: True)
    monkeypatch.setattr(differing, "_UNCOUNTED_SHARE", 1.0)
    assert any("states have the flaws" in text for text in failures(SMALL))


@pytest.mark.parametrize("settings", ["nodes=1,faults_max=0", "nodes=4", "engine=queue"])
def test_states_stay_right_where_nothing_could_mend_them(settings):
    outcome = run_one(changed(replace(SMALL, seconds=0.3, fault_every=0.01), settings))
    assert not outcome.counts["flaws"]


def test_a_right_state_is_outvoted_only_by_a_majority_of_copies():
    alarms = Alarms(majority=2)
    alarms.had(0, FLAWED, 5)
    with pytest.raises(Violation, match="n2, which is right"):
        alarms.condemned(2, "state.wrong")
    alarms.had(1, FLAWED, 9)
    alarms.condemned(2, "state.wrong")


def test_no_alarm_without_a_flaw():
    alarms = Alarms(majority=2)
    alarms.had(0, SOUND, 5)
    with pytest.raises(Violation, match="no state has ever differed"):
        alarms.proposed(0, ON, 5)


@pytest.mark.parametrize(("third", "position"), [(SOUND, 10), (frozenset({2}), 11)])
def test_a_third_ends_the_alarm_only_if_it_agrees_and_has_applied_it(third, position):
    def ended(third, position):
        alarms = Alarms(majority=2)
        alarms.had(0, SOUND, 12)
        alarms.had(1, FLAWED, 12)
        alarms.had(2, third, position)
        alarms.proposed(0, OFF, 12)
        alarms.had(2, SOUND, 20)  # too late
        return alarms.check([(10, ON), (11, ON), (15, OFF)])

    assert ended(SOUND, 11) == 1
    with pytest.raises(Violation, match="n0 ends that of slot 10"):
        ended(third, position)


def test_the_alarm_nospace_neither_counts_as_corrupt_nor_ends_it():
    no_space = Alarm(1, AlarmKind.NOSPACE)
    raised, cleared = AlarmSwitch(no_space, True), AlarmSwitch(no_space, False)
    assert Alarms(majority=2).check([(5, raised), (6, cleared), (10, ON)]) == 1
    assert Alarms(majority=2).check([(10, ON), (11, cleared), (12, ON)]) == 1
