"""Worlds in which more writes wait than batches take, and clients give them up."""

from __future__ import annotations

from itertools import pairwise

from racos.mvcc.command import Put
from racos.node.requests.batcher import Batcher
from racos.sim.history import Outcome
from racos.sim.options import Options, changed
from racos.sim.world import World

WORLD = changed(
    Options(1),
    "seconds=1,calls=600,think=0.002,faults=power+pause,clients=40,batch=2,deadline=0.04,"
    "bursts=0.1,reads=0.1,sync=0.0028,watchers=1",  # from 3 ms on, lanes this small are not paced
)


def puts_answered(options):
    """How many were; and how many of these came behind a later one of the same node."""
    world = World(options)
    world.run()
    done = [c for c in world.record.calls if c.outcome is Outcome.OK and type(c.request) is Put]
    overtaken = 0
    for lane in range(options.nodes):
        revisions = [call.answer.revision for call in done if call.lane == lane]
        overtaken += sum(first > second for first, second in pairwise(revisions))
    return len(done), overtaken


def test_late_writes_are_passed_over_and_more_are_answered_for_it(monkeypatch):
    answered, overtaken = puts_answered(WORLD)
    monkeypatch.setattr(Batcher, "_is_late", lambda *_: False)
    in_line, overtaken_in_line = puts_answered(WORLD)
    assert overtaken > overtaken_in_line
    assert answered > in_line
