"""Clients that write again when they are answered: what waiting for them gains, and costs."""

from functools import partial
from itertools import cycle
from math import inf

import pytest

from racos.node.requests import regulars
from racos.node.requests.pacing import Pacing
from racos.sim.campaign import run_one
from racos.sim.options import Options, changed
from tests.sim.test_narrow_links import Load
from tests.sim.test_world import held

pytestmark = pytest.mark.slow

REST = 0.0002


class Pools(Load):
    """A round takes about a millisecond."""

    def __init__(self, nodes=3, seed=1, **options):
        super().__init__(nodes, seed=seed, delay=0.00005, sync=0.0004, turn=0.00005, **options)
        self.ends_at = inf

    def client(self, *lanes, rest=REST, size=10):
        """Goes to these in turn; the seconds that its puts take."""
        turns, waits = cycle(lanes), []

        def put():
            began = self.events.now
            if began < self.ends_at:
                self.put(next(turns), b"key", size).add_done_callback(lambda it: done(it, began))

        def done(reply, began):
            reply.result()
            waits.append(self.events.now - began)
            self.events.after(rest * self._source.uniform(0.5, 1.5), put)

        put()
        return waits


def gain(monkeypatch, arrange, nodes=3, seconds=0.5, seed=1):
    """In puts of the client that `arrange` returns, over a cluster that knows no regulars."""

    def puts():
        pools = Pools(nodes, seed)
        waits = arrange(pools)
        pools.run(seconds)
        return len(waits)

    awaited = puts()
    with monkeypatch.context() as patch:
        patch.setattr(regulars, "_STEADY", inf)
        return awaited / puts()


def equals(pools):
    return [pools.client(lane) for lane in range(len(pools.world.machines)) for _ in range(3)][-1]


def beside_a_slow_one(pools):
    pools.client(2, rest=0.002)
    return pools.client(0)


def wandering(pools):
    return pools.client(0, 1, 2)


def two_wandering(pools):
    wandering(pools)
    return pools.client(1, 2, 0)


@pytest.mark.parametrize("nodes", [3, 5])
def test_equal_pools_put_more(monkeypatch, nodes):
    assert gain(monkeypatch, equals, nodes) > 1.07


def test_a_few_other_writes_cost_them_little():
    def puts(others):
        pools = Pools()
        waits = equals(pools)
        for number in range(others):
            put = partial(pools.put, number % 3, b"other", 10)
            pools.events.after(0.1 + 0.4 * number / others, put)
        pools.run(0.5)
        return len(waits)

    assert puts(40) > 0.96 * puts(0)


@pytest.mark.parametrize("arrange", [beside_a_slow_one, wandering, two_wandering])
def test_others_lose_little(monkeypatch, arrange):
    assert gain(monkeypatch, arrange, seconds=1.0) > 0.9


@pytest.mark.parametrize("size", [10, 600_000], ids=["the sync waits too", "it does not"])
def test_a_slot_is_given_up_on_time_when_its_clients_are_gone(size):
    pools = Pools()
    equals(pools)
    pools.run(0.2)
    pools.ends_at = pools.events.now
    pools.run(0.003)
    reply = pools.put(2, b"key", size)
    pools.run(0.012)  # less than from one tick to the next
    assert reply.done()


@pytest.mark.parametrize("faults", ["power+pause", "loss+reorder+duplicate", "partition+kill"])
def test_all_checks_hold_if_everybody_is_taken_for_a_regular(monkeypatch, faults):
    answers, holds = [], Pacing.holds
    monkeypatch.setattr(
        Pacing, "holds", lambda *given: answers.append(holds(*given)) or answers[-1]
    )
    for name, value in (("_STEADY", 0), ("_DELAY_MAX", inf)):
        monkeypatch.setattr(regulars, name, value)
    for seed in range(1, 4):
        answers.clear()
        held(run_one(changed(Options(seed), f"seconds=2,think=0.002,clients=9,faults={faults}")))
        if min(answers.count(True), answers.count(False)) > 5:
            return
    pytest.fail("hardly any slot was held, or given up")
