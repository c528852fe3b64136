"""Worlds in which more writes wait than batches take, and clients give them up."""

from itertools import pairwise

import pytest

from racos.mvcc.command import Put
from racos.node.requests.batcher import Batcher
from racos.sim.history import Outcome
from racos.sim.options import Options, changed
from racos.sim.world import World

FAULTY = (
    "seconds=1,calls=600,think=0.002,faults=power+pause,clients=40,batch=2,deadline=0.04,"
    "bursts=0.1,reads=0.1,sync=0.003,watchers=1"
)
# No faults: when they strike would decide more about the number of answers than any queue.
OVERRUN = (
    "seconds=1.5,calls=100000,messages=100000,think=0.002,clients=120,batch=1,deadline=0.3,"
    "keys=64,reads=0.1,sync=0.02,watchers=1"
)


def puts_answered(seed, settings):
    """How many were; and how many of these came behind a later one of the same node."""
    options = changed(Options(seed), settings)
    world = World(options)
    world.run()
    done = [c for c in world.record.calls if c.outcome is Outcome.OK and type(c.request) is Put]
    overtaken = 0
    for lane in range(options.nodes):
        revisions = [call.answer.revision for call in done if call.lane == lane]
        overtaken += sum(first > second for first, second in pairwise(revisions))
    return len(done), overtaken


@pytest.mark.slow
def test_all_checks_hold_under_faults_while_late_writes_are_passed_over(monkeypatch):
    def overtaken():
        return sum(puts_answered(seed, FAULTY)[1] for seed in (1, 2, 3))

    passed_over = overtaken()
    monkeypatch.setattr(Batcher, "_is_late", lambda *_: False)
    assert passed_over > overtaken()


@pytest.mark.slow
def test_more_are_answered_if_late_writes_are_passed_over(monkeypatch):
    answered, _ = puts_answered(1, OVERRUN)
    monkeypatch.setattr(Batcher, "_is_late", lambda *_: False)
    assert answered > 1.5 * puts_answered(1, OVERRUN)[0]
