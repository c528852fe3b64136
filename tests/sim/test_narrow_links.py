"""Clusters whose links carry less than their clients want: what they carry is work, once."""

import random
from concurrent.futures import Future
from dataclasses import replace
from itertools import permutations
from math import inf
from statistics import mean

import pytest

from racos.mvcc.command import LeaseGrant, Put, Range
from racos.sim.options import Options
from racos.sim.world import World

pytestmark = pytest.mark.slow

RATE = 125_000  # bytes a second, of a narrow link
LONG = 100_000  # a half of such a value takes 0.4 s there: longer than any patience
CALM = Options(1, clients=0, watchers=0, rounds_max=128, request_seconds=7.0, cache_bytes=8 << 20)


class Load:
    """A world without faults, and clients that put one value after the other."""

    def __init__(self, nodes=3, **options):
        faults = nodes // 2
        shape = {"nodes": nodes, "faults_max": faults, "data": nodes - faults}
        self.world = World(replace(CALM, **shape, **options))
        self.world.late.wrote = lambda *_: None  # it knows only the world's own clients
        self.events, self.network = self.world.events, self.world.network
        self.waits, self.failed, self.bytes = [], 0, 0
        self._source = random.Random(1)
        self.world.begin()
        self.run(1.0)

    def run(self, seconds):
        self.events.run(self.events.now + seconds)

    def narrow(self, rate=RATE, *, around=None):
        for ends in permutations(range(len(self.world.machines)), 2):
            if around is None or around in ends:
                self.network.narrow(*ends, rate)

    def put(self, lane, key, size):
        put, reply = Put(key, self._source.randbytes(size)), Future()
        self.world.machines[lane].call(lambda driver: driver.submit(put, reply))
        return reply

    def keep_putting(self, lane, size, pause=0.001):
        began = self.events.now

        def done(reply):
            self.waits.append(self.events.now - began)
            self.failed += reply.exception() is not None
            self.bytes += size if reply.exception() is None else 0
            self.events.after(pause, self.keep_putting, lane, size, pause)

        self.put(lane, b"key", size).add_done_callback(done)

    def rate(self, seconds):
        """Bytes a second that are written from now on."""
        before = self.bytes
        self.run(seconds)
        return (self.bytes - before) / seconds


@pytest.mark.parametrize(
    ("nodes", "writers", "clients", "size", "share"),
    [
        (3, 1, 8, LONG, 0.9),
        (3, 3, 9, LONG, 0.45),
        (5, 5, 10, LONG, 0.45),
        (3, 3, 60, 20_000, 0.45),
    ],
)
def test_links_carry_values_and_little_else(nodes, writers, clients, size, share):
    data, rates, carried = nodes - nodes // 2, [], []
    for seed in (1, 2, 3):  # how often writers wait for each other is up to chance
        load = Load(nodes, seed=seed)
        load.narrow()
        for number in range(clients):
            load.events.after(number / 1000, load.keep_putting, number % writers, size)
        load.run(4.0)
        sent = load.network.bytes
        rates.append(load.rate(6.0))
        carried.append((load.network.bytes - sent) / 6.0)
        assert load.failed == 0
    assert mean(rates) > share * RATE * data * writers
    assert mean(carried) < 1.3 * mean(rates) * (nodes - 1) / data


@pytest.mark.parametrize(("clients", "size", "wait"), [(100, 4000, 0.15), (8, LONG, 0.5)])
def test_a_small_put_of_another_member_waits_for_little_of_a_long_queue(clients, size, wait):
    load = Load()
    load.narrow()
    for number in range(clients):
        load.events.after(number / 1000, load.keep_putting, 0, size)
    load.run(4.0)
    for _ in range(10):
        reply = load.put(1, b"small", 10)
        load.run(wait)
        assert reply.done()


def test_all_is_as_before_once_the_network_is_wide_again():
    def rates_after(first):
        load = Load(sync=0.02)
        load.narrow(first)
        for _ in range(8):
            load.keep_putting(0, 20_000, pause=0.02)
        load.run(1.5)
        load.narrow(inf)
        load.run(1.0)
        return load.rate(0.5), load.rate(2.0)

    (soon, later), (usual_soon, usual_later) = rates_after(RATE), rates_after(inf)
    assert soon > 0.7 * usual_soon  # a few rounds only
    assert later > 0.8 * usual_later


@pytest.mark.parametrize("slowness", [{"sync": 0.15}, {"delay": 0.1}])
def test_slow_disks_and_distance_hold_nothing_back_even_with_one_narrow_member(slowness):
    load = Load(**slowness)
    load.narrow(around=2)
    for _ in range(20):
        load.keep_putting(0, 20_000)
    load.run(3.0)
    assert load.rate(3.0) > 20 * 20_000  # each client is answered once a second at least


def test_writes_do_not_wait_for_a_narrow_member_that_only_answers_questions():
    load = Load()
    for number in range(20):
        load.put(2, b"value %d" % number, LONG)
        load.run(0.02)
    load.narrow(around=2)
    load.keep_putting(0, 10, pause=0.05)
    reader = load.world.machines[0]
    values = [kv.value for kv in reader.driver.store.range(Range(b"value", b"valuf")).kvs]
    reader.call(lambda driver: driver.load(values, lambda _: None))
    load.run(4.0)
    assert (2, 0) in load.network.backed_up()
    assert len(load.waits) > 30
    assert max(load.waits) < 0.6


def test_a_lease_is_kept_alive_while_writes_of_others_wait_for_longer_than_it_lasts():
    load = Load()
    machine = load.world.machines[0]
    machine.call(lambda driver: driver.submit(LeaseGrant(7, 3), Future()))
    load.narrow()
    load.put(0, b"first", LONG)
    load.run(0.5)
    for _ in range(30):
        load.keep_putting(0, LONG)
    for _ in range(8):
        ttl = Future()
        machine.call(lambda driver, ttl=ttl: driver.leases.keep_alive(7, ttl))
        load.run(1.0)
        assert ttl.result(timeout=0) == 3
    assert load.failed > 0
    assert max(load.waits) < 7.5


def test_with_more_writes_than_can_pass_in_time_those_that_pass_are_in_time():
    load = Load()
    load.narrow()
    for number in range(40):
        load.events.after(number / 5, load.keep_putting, 0, LONG)
    load.run(12.0)
    assert load.rate(8.0) > 0.8 * 2 * RATE
    assert load.failed > 0


@pytest.mark.parametrize(
    ("rate", "size", "count", "options"),
    [
        pytest.param(250_000, 1_000_000, 5, {}, id="fragments"),
        pytest.param(RATE, 20_000, 60, {"inline_limit": 1 << 15}, id="history"),
        pytest.param(RATE, 20_000, 60, {"inline_limit": 1 << 15, "history_bytes": 0}, id="state"),
    ],
)
def test_a_member_that_was_away_catches_up_in_the_time_that_it_takes(rate, size, count, options):
    """Asking again for what is on its way would fill the link with copies."""
    load = Load(**{"segment_bytes": 1 << 20, "history_bytes": 64 << 20, **options})
    writer, _, away = load.world.machines
    away.is_away = True
    away.kill(power=False, why="away")
    load.run(1.0)
    for number in range(count):
        load.put(0, b"value %d" % number, size)
        load.run(0.01)
    load.run(3.0)
    load.narrow(rate)
    sent = load.network.bytes
    away.is_away = False
    away.start()
    load.run(1.0 + 1.3 * size * count / rate)
    assert away.installed == (options.get("history_bytes") == 0)
    assert away.driver.store.revision == writer.driver.store.revision
    assert not away.driver.healer.statistics().missing
    # Fragments are asked of a second member too when the first is slow.
    assert load.network.bytes - sent < (1.5 if options else 2.5) * size * count
