"""Queues of calls: who is next, how many are under way, and that nobody's place is lost."""

import asyncio
import random

import pytest

from etcdshim.rpc.asgi import GrpcError
from etcdshim.waiting import Bounds, Places


class Time:
    """The loop's, which passes only when a test says so."""

    now = 0.0

    async def go(self, seconds=0.0):
        self.now += seconds
        for _ in range(4):
            await asyncio.sleep(0)


@pytest.fixture
async def time(monkeypatch):
    time = Time()
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.now)
    return time


def call(places, begun, name, deadline=None, *, seconds=1.0, weight=1, size=0):
    async def serve():
        async with asyncio.timeout_at(deadline), places.take(deadline, weight, size):
            begun.append(name)
            await asyncio.sleep(seconds)
        return name

    return asyncio.ensure_future(serve())


async def finished(time, calls, step=0.125):
    """The names of those that were answered."""
    for _ in range(10_000):
        if all(each.done() for each in calls):
            return [
                each.result() for each in calls if not each.cancelled() and not each.exception()
            ]
        await time.go(step)
    raise AssertionError("they do not go on")


async def test_they_begin_in_their_order_as_far_as_there_is_room(time):
    places, begun = Places(4), []
    calls = [call(places, begun, name, weight=w) for name, w in enumerate((3, 3, 1, 1, 1, 9, 1))]
    await time.go()
    assert begun == [0, 1]
    await time.go(1)
    assert begun == [0, 1, 2, 3, 4, 5]
    assert await finished(time, calls) == begun == list(range(7))


@pytest.mark.parametrize("patience", [20, 3, 1.5])
async def test_when_twice_as_much_is_asked_nearly_all_that_can_be_done_is_answered(time, patience):
    places, calls = Places(1), []
    for name in range(400):
        calls.append(call(places, [], name, time.now + patience))
        for _ in range(4):
            await time.go(0.125)
    assert len([name for name in await finished(time, calls) if name >= 200]) >= 90


async def test_so_it_is_when_calls_begin_to_take_longer(time):
    places, calls = Places(1), []
    for name in range(400):
        calls.append(call(places, [], name, time.now + 2, seconds=0.25 if name < 50 else 1))
        await time.go(0.125)
    assert len([name for name in await finished(time, calls) if name >= 200]) >= 20


async def test_who_is_late_lets_others_go_first_and_is_served_if_time_is_left(time):
    places, begun = Places(1), []
    calls = [call(places, begun, "first", seconds=1) for _ in range(80)]
    calls += [call(places, begun, *each) for each in (("a", 100), ("b", 100), ("c", None))]
    await time.go()
    await finished(time, calls)
    assert begun[80:] == ["c", "b", "a"]


async def test_who_has_no_deadline_is_not_starved_by_those_who_have(time):
    places, calls = Places(1), []
    for name in range(100):
        calls.append(call(places, [], name, None if name == 50 else time.now + 10))
        await time.go(0.25)
    assert calls[50].done()
    await finished(time, calls)


@pytest.mark.parametrize("bounds", [Bounds(calls=3), Bounds(size_bytes=30)])
async def test_too_many_are_refused_until_some_have_gone(time, bounds):
    places = Places(1, bounds)
    for _ in range(2):
        calls = [call(places, [], name, size=10) for name in range(6)]
        await time.go()
        assert [each.exception().message for each in calls[4:]] == 2 * [
            "etcdserver: too many requests"
        ]
        calls[2].cancel()
        await time.go()
        calls.append(call(places, [], 6, size=10))
        assert await finished(time, calls) == [0, 1, 3, 6]


async def test_nobody_waits_longer_than_the_bound(time):
    places, begun = Places(1, Bounds(seconds=2.5)), []
    calls = [call(places, begun, name) for name in range(5)]
    await time.go()
    assert await finished(time, calls) == begun == [0, 1, 2]
    with pytest.raises(GrpcError, match="request timed out"):
        calls[3].result()


@pytest.mark.parametrize("seed", range(10))
async def test_whenever_calls_end_their_places_are_given_to_others(time, seed):
    rng, places, calls = random.Random(seed), Places(2, Bounds(seconds=3)), []
    for name in range(600):
        calls.append(call(places, [], name, seconds=rng.choice((0, 0, 0.5))))
        if rng.random() < 0.6:
            rng.choice(calls[-6:]).cancel()
        time.now += rng.choice((0, 0.25))
        for _ in range(rng.randrange(3)):
            await asyncio.sleep(0)
    await finished(time, calls)
    begun = []
    calls = [call(places, begun, name) for name in range(3)]
    await time.go()
    assert begun == [0, 1]
    await finished(time, calls)


async def test_who_takes_too_long_to_count_gives_his_room_back_once(time):
    places, begun = Places(1, counted_seconds=1), []
    calls = [call(places, begun, name, seconds=1.5) for name in range(2)]
    await time.go()
    await time.go(1)
    assert begun == [0, 1]
    await finished(time, calls)
    calls = [call(places, begun, name) for name in (2, 3)]
    await time.go()
    assert begun == [0, 1, 2]
    await finished(time, calls)


class Core:
    """Calls under way share it; each needs so many of its seconds."""

    def __init__(self, places, seconds):
        self.places, self.seconds, self.under_way, self.most = places, seconds, 0, 0

    async def serve(self, name, deadline):
        async with asyncio.timeout_at(deadline), self.places.take(deadline):
            left = self.seconds
            self.under_way += 1
            self.most = max(self.most, self.under_way)
            try:
                while left > 0:
                    await asyncio.sleep(0.125)
                    left -= 0.125 / self.under_way
            finally:
                self.under_way -= 1
        return name

    async def flood(self, time, patience):
        """8 calls a second for 50 seconds; how many of the second half are answered."""
        calls = []
        for name in range(400):
            calls.append(asyncio.ensure_future(self.serve(name, time.now + patience)))
            await time.go(0.125)
            if name == 200:
                self.most = 0
        return len([name for name in await finished(time, calls) if name >= 200])


@pytest.mark.parametrize("room", [2, 4])
@pytest.mark.parametrize("patience", [1.5, 2, 3, 4, 10])
async def test_calls_that_slow_each_other_down_are_few_enough_to_end_in_time(time, room, patience):
    core = Core(Places(room), 1)
    assert await core.flood(time, patience) >= 20
    assert core.most <= max(patience / 2, 1)


async def test_afterwards_there_is_room_for_as_many_as_before(time):
    places, begun = Places(4), []
    await Core(places, 1).flood(time, 1.5)
    calls = [call(places, begun, name) for name in range(5)]
    await time.go()
    assert begun == [0, 1, 2, 3]
    await finished(time, calls)


async def test_so_there_is_for_patient_calls_that_wait_behind_hasty_ones(time):
    core = Core(Places(4), 1)
    calls = [asyncio.ensure_future(core.serve(0, time.now + 2)) for _ in range(4)]
    calls += [asyncio.ensure_future(core.serve(0, time.now + 100)) for _ in range(20)]
    for _ in range(20):
        await time.go(0.125)
    assert core.under_way == 1
    core.most = 0
    await finished(time, calls)
    assert core.most == 4


async def test_calls_that_wait_for_a_peer_keep_a_quarter_of_the_room(time):
    places, calls = Places(8), []
    for name in range(800):
        calls.append(call(places, [], name, time.now + 1.5))
        await time.go(0.0625)
    assert len([name for name in await finished(time, calls) if name >= 400]) >= 45
