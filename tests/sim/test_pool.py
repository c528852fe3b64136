"""Workers that go from member to member, in whole clusters whose members wait for processors."""

from functools import partial
from itertools import cycle

import pytest

from racos.node.ports import World
from racos.node.requests import pool
from racos.node.requests.pacing import Pacing
from racos.sim import machine
from racos.sim.campaign import run_one
from racos.sim.options import Options, changed
from tests.sim.test_narrow_links import Load
from tests.sim.test_world import held

pytestmark = pytest.mark.slow


def contend(monkeypatch, share):
    monkeypatch.setattr(machine, "World", partial(World, contention=lambda _now: share))


def puts_in_a_round(nodes, workers, rest):
    """A round takes about 3 ms. Work takes no time here, so there are no more puts for it."""
    load, lanes = Load(nodes, delay=0.0003, sync=0.001, turn=0.0005), cycle(range(nodes))
    driver = load.world.machines[0].driver

    def put():
        load.put(next(lanes), b"key", 10).add_done_callback(done)

    def done(reply):
        reply.result()
        load.events.after(rest * load._source.random(), put)

    for _ in range(workers):
        put()
    load.run(0.4)
    revision, frontier = driver.store.revision, driver.frontier
    load.run(0.4)
    return (driver.store.revision - revision) * nodes / (driver.frontier - frontier)


@pytest.mark.parametrize(("nodes", "workers", "rest"), [(5, 5, 0.002), (3, 16, 0.003)])
def test_they_are_gathered_into_one_round_only_there(monkeypatch, nodes, workers, rest):
    assert puts_in_a_round(nodes, workers, rest) < 0.85 * workers
    contend(monkeypatch, 0.3)
    assert puts_in_a_round(nodes, workers, rest) > 0.95 * workers


@pytest.mark.parametrize("faults", ["power+pause", "loss+reorder+duplicate", "partition+kill"])
def test_all_checks_hold_if_everybody_is_taken_for_one(monkeypatch, faults):
    waits, deadline = [], Pacing._pool_deadline
    monkeypatch.setattr(Pacing, "_pool_deadline", lambda it: waits.append(it) or deadline(it))
    for name, value in (("_CROWDED", 0), ("_STILL_CROWDED", 0), ("_MISSED_MAX", 9)):
        monkeypatch.setattr(pool, name, value)
    contend(monkeypatch, 1.0)
    held(run_one(changed(Options(1), f"seconds=2,think=0.002,clients=9,faults={faults}")))
    assert len(waits) > 50
