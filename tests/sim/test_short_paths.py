"""Worlds whose commands are swaps, or signed, or both: replicas apply these many at a time, the
model one by one. Mistakes in that must be found."""

import pytest

from racos.mvcc.auth.commands import PermissionKind, RoleAdd, RoleGrant
from racos.mvcc.auth.guard import Guard
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.store import Store
from racos.sim.campaign import Failure, run_one
from racos.sim.checks.final import Final
from racos.sim.model import Model
from racos.sim.options import Options, changed
from racos.sim.violation import Violation
from racos.sim.world import Outcomes

WORLD = changed(
    Options(1),
    "seconds=2,calls=700,think=0.02,faults=power+pause,keys=4,clients=4,holders=2,controllers=4,"
    "users=2,swaps=0.8,bursts=0.3,reads=0.2,sync=0.003,watchers=1",
)


def test_all_of_it_happens_and_holds():
    outcomes = run_one(WORLD)
    assert isinstance(outcomes, Outcomes), outcomes.report()
    assert outcomes.deaths > 1
    for what in ("swaps that put", "swaps that delete", "users admitted"):
        assert outcomes.counts[what] > 0, what
    for refusal in ("OldAuthRevision", "PermissionDenied"):
        assert outcomes.counts[f"users refused: {refusal}"] > 0, refusal


@pytest.mark.parametrize(
    ("owner", "name", "mistake"),
    [
        (Guard, "check_all", lambda _self, _signed: None),
        (KeyIndex, "revisions", lambda _self, keys: [0] * len(keys)),
    ],
    ids=["nobody is checked", "every key seems new"],
)
def test_a_mistake_is_found(monkeypatch, owner, name, mistake):
    monkeypatch.setattr(owner, name, mistake)
    assert isinstance(run_one(WORLD), Failure)


def test_a_replica_that_ends_with_other_permissions_is_found():
    model, store = Model(), Store()
    for each in (model, store):
        each.apply(RoleAdd("r"))
    Final(model, {}).check(0, store)
    model.apply(RoleGrant("r", PermissionKind.READ, b"a", b"b"))
    store.apply(RoleGrant("r", PermissionKind.WRITE, b"a", b"b"))
    with pytest.raises(Violation, match="ends with the users"):
        Final(model, {}).check(0, store)
