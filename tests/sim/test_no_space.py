"""Worlds in which the alarm NOSPACE comes and goes: each way to apply commands has to heed it."""

from dataclasses import replace

import pytest

from racos.mvcc import alarms
from racos.mvcc.command import DeleteRange, LeaseGrant, Put, Txn
from racos.mvcc.store import Store
from racos.sim.campaign import Failure, run_one
from racos.sim.no_space import NoSpace
from racos.sim.options import Options, changed, draw
from racos.sim.world import Outcomes

WORLD = changed(
    Options(1),
    "seconds=1,calls=400,think=0.01,faults=power,keys=4,holders=2,swaps=0.5,bursts=0.3,reads=0.1,"
    "watchers=1,no_space_every=0.05",
)
WITH_USERS = replace(WORLD, users=2)


def invariant_of(options):
    failure = run_one(options)
    assert isinstance(failure, Failure)
    return failure.invariant


def test_some_seeds_have_such_a_world():
    assert 3 <= sum(draw(seed).no_space_every > 0 for seed in range(100)) <= 15


@pytest.mark.parametrize("world", [WORLD, WITH_USERS], ids=["without users", "with users"])
def test_some_writes_are_refused_and_all_holds(world):
    outcomes = run_one(world)
    assert isinstance(outcomes, Outcomes), outcomes.report()
    assert 20 < outcomes.counts["refused for want of space"] < outcomes.calls - 100


@pytest.mark.parametrize(
    ("way", "world"),
    [
        ("put_all", WORLD),
        ("swap_all", WORLD),
        ("apply_short", WORLD),
        ("apply_signed", WITH_USERS),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_short_way_that_does_not_look_at_alarms_is_found(monkeypatch, way, world):
    apply = getattr(Store, way)

    def blind(store, *arguments, **named):
        raised, store.alarms.raised = store.alarms.raised, set()
        try:
            return apply(store, *arguments, **named)
        finally:
            store.alarms.raised = raised

    monkeypatch.setattr(Store, way, blind)
    assert invariant_of(world) == "answer"


@pytest.mark.parametrize(
    "refused",
    [(Put, Txn), (Put, LeaseGrant), (Put, Txn, LeaseGrant, DeleteRange)],
    ids=["leases are granted", "transactions put", "nothing is deleted"],
)
def test_a_wrong_choice_of_what_is_refused_is_found(monkeypatch, refused):
    may_grow = alarms.may_grow

    def wrong(command):
        return isinstance(command, refused) and (may_grow(command) or type(command) is DeleteRange)

    monkeypatch.setattr(alarms, "may_grow", wrong)
    assert invariant_of(WORLD) == "answer"


def test_an_alarm_that_stays_is_found(monkeypatch):
    monkeypatch.setattr("racos.sim.no_space._RAISED_SHARE", 1.0)
    monkeypatch.setattr(NoSpace, "_clear", lambda _self, _driver: None)
    assert invariant_of(replace(WORLD, live_within=1.0)) == "P-14"
