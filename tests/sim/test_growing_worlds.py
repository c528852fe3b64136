"""Worlds in which members come and go."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from racos.sim.campaign import Failure, run_one
from racos.sim.clients import Client, Record
from racos.sim.events import Events
from racos.sim.options import Options


def world(seed: int, *faults: str, calls: int = 400) -> Options:
    return replace(
        Options(seed),
        nodes=5,
        faults_max=2,
        data=3,
        calls=calls,
        think=0.01,
        rounds_max=16,
        faults=("grow", *faults),
    )


@pytest.mark.slow
def test_members_come_and_go_and_every_promise_holds() -> None:
    counts: Counter[str] = Counter()
    for seed in range(6):
        outcome = run_one(world(seed, *(("power", "partition") if seed % 2 else ())))
        assert not isinstance(outcome, Failure), outcome.report()
        counts.update(outcome.counts)
    assert counts["members added"] > 3
    assert counts["generations"] > 3
    assert counts["guides"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "seed", "seen"),
    [("rot", 1, "fragments dropped by a scrub"), ("wipe", 2, "disks rebuilt")],
)
def test_a_disk_goes_bad_meanwhile(fault, seed, seen):
    outcome = run_one(replace(world(seed, fault), large=0.6, scrub_pause=0.2, fault_every=0.1))
    assert not isinstance(outcome, Failure), outcome.report()
    assert outcome.counts[seen]
    assert outcome.counts["generations"]


def test_bursts_that_are_refused_at_once_do_not_multiply() -> None:
    options = replace(world(0), clients=8, bursts=1.0, reads=0.0)
    events, record = Events(), Record()
    learner = SimpleNamespace(lane=0, driver=object())

    def refuse(_action) -> None:
        assert len(record.calls) < 20_000, "they do"
        for client in clients:
            client.lost(0)

    learner.call = refuse
    clients = [Client(n, options, events, [learner] * 5, record) for n in range(8)]
    for client in clients:
        client.fellows = clients
    events.run(0.5)
    assert record.calls
