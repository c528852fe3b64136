"""Worlds whose guards order large values: replicas compare stand-ins, the model the bytes."""

import pytest

from racos.mvcc import compared
from racos.sim.campaign import Failure, run_one
from racos.sim.model import Model
from racos.sim.options import Options, changed, draw
from racos.sim.world import Outcomes

WORLD = changed(
    Options(1), "seconds=2,calls=600,faults=power,keys=2,think=0.005,reads=0.2,large=0.8,orders=0.4"
)


def test_some_seeds_have_such_a_world_and_it_holds():
    assert 3 <= sum(draw(seed).orders > 0 for seed in range(100)) <= 15
    outcomes = run_one(WORLD)
    assert isinstance(outcomes, Outcomes), outcomes.report()


@pytest.mark.parametrize(
    "mistake", ["every large value counts as less", "a range counts as its first key"]
)
def test_a_mistake_is_found(monkeypatch, mistake):
    if "large" in mistake:
        monkeypatch.setattr(compared, "bisect_right", lambda _literals, _data: 1)
    else:
        holds = Model._holds
        monkeypatch.setattr(
            Model, "_holds", lambda self, guard: holds(self, guard._replace(range_end=b""))
        )
    assert isinstance(run_one(WORLD), Failure)
