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
