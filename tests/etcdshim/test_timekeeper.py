"""Which revision was current when, as a member notes it, keeps it and tells it."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from etcdshim.memory_backend import MemoryBackend
from etcdshim.monitoring.revisions import Revisions
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.wire import GrpcError
from etcdshim.timekeeper import Clock, Timekeeper, text_of
from racos.errors import Unavailable
from racos.mvcc.command import Compact, Put
from racos.node.disk.timeline_file import TIMELINE_NAME, TimelineFile
from tests.etcdshim.asgi_support import running
from tests.etcdshim.test_auth import PASSWORD, Guarded
from tests.etcdshim.test_http import ask

NOON = 1_800_000_000.0


class Member(MemoryBackend):
    """One whose connection to the others the test cuts."""

    is_alone = False
    has_missed = False  # a write of the others, of which it hears when it asks them
    asked = 0

    def leader(self) -> int:
        return 0 if self.is_alone else self.member_id

    def barrier(self) -> asyncio.Future[None]:
        self.asked += 1
        if self.is_alone:
            raise Unavailable("etcdserver: no leader")
        if self.has_missed:
            self.has_missed = False
            self.propose(Put(b"k"))
        return super().barrier()


class World:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.backend = Member()
        self.wall = NOON
        self.steady = 50.0
        self.start()

    def start(self) -> None:
        """The member begins anew, with what it has on disk."""
        file = TimelineFile(self.directory)
        clock = lambda: Clock(self.wall, self.steady)  # noqa: E731
        self.keeper = Timekeeper(self.backend, file.load(), file, clock, lambda: 0.0)

    async def pass_time(self, seconds: int, *, writes: bool = False) -> None:
        for _ in range(seconds):
            if writes:
                await self.backend.propose(Put(b"k"))
            self.wall += 1
            self.steady += 1
            await self.keeper.look()

    async def at(self, seconds: float) -> tuple[int, int, int]:
        """Best, low and high revision of so many seconds after noon."""
        found = await self.keeper.find(NOON + seconds)
        return found.best, found.low.revision, found.high.revision

    async def refusal(self, seconds: float) -> str:
        with pytest.raises(GrpcError) as caught:
            await self.at(seconds)
        return caught.value.message


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path)


async def test_writes_are_found_by_their_second(world: World) -> None:
    first = world.backend.revision
    await world.pass_time(10, writes=True)
    await world.pass_time(100)
    await world.pass_time(10, writes=True)
    assert await world.at(5) == (first + 5,) * 3
    assert await world.at(5.5) == (first + 5, first + 5, first + 6)
    assert await world.at(60) == (first + 10,) * 3
    assert await world.at(115) == (first + 15,) * 3


async def test_a_member_at_rest_asks_nobody(world: World) -> None:
    await world.pass_time(3, writes=True)
    asked = world.backend.asked
    await world.pass_time(100)
    assert world.backend.asked == asked


async def test_a_restart_forgets_nothing(world: World) -> None:
    await world.pass_time(10, writes=True)
    before = [await world.at(second) for second in range(1, 10)]
    size = (world.directory / TIMELINE_NAME).stat().st_size
    world.start()
    assert [await world.at(second) for second in range(1, 10)] == before
    assert (world.directory / TIMELINE_NAME).stat().st_size == size


async def test_a_long_timeline_is_thinned_on_disk_too(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("etcdshim.timekeeper.THIN_LENGTH", 50)
    world = World(tmp_path)
    await world.pass_time(45, writes=True)
    await world.backend.propose(Compact(40))
    await world.pass_time(15, writes=True)
    assert len((tmp_path / TIMELINE_NAME).read_bytes().splitlines()) == 22
    world.start()
    for second in range(40, 60):
        assert (await world.keeper.find(NOON + second + 0.5)).best == second + 1


async def test_a_file_that_cannot_be_read_is_named(tmp_path: Path, caplog) -> None:
    (tmp_path / TIMELINE_NAME).symlink_to(TIMELINE_NAME)
    world = World(tmp_path)
    assert caplog.messages[0].startswith(f"revisions.unreadable file={tmp_path / TIMELINE_NAME}: ")
    await world.pass_time(3, writes=True)
    world.start()
    assert (await world.keeper.find(NOON + 2.5)).best == 3


async def test_damaged_lines_are_named_and_left_out(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    await world.pass_time(10, writes=True)
    file = world.directory / TIMELINE_NAME
    lines = file.read_bytes().splitlines(keepends=True)
    lines[4] = lines[4].replace(b" ", b" 1", 1)
    file.write_bytes(b"".join(lines)[:-3])
    best, low, high = await world.at(5)
    world.start()
    assert "lines=2 first=5: left out" in caplog.text
    assert await world.at(5) == (best - 1, low - 1, high + 1)
    await world.pass_time(1, writes=True)  # which writes the file anew
    caplog.clear()
    world.start()
    assert not caplog.text
    assert await world.at(5) == (best - 1, low - 1, high + 1)


async def test_what_cannot_be_written_is_told_once(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    (world.directory / TIMELINE_NAME).mkdir()
    await world.pass_time(5, writes=True)
    assert caplog.text.count("revisions.not_kept") == 1
    best, _, _ = await world.at(3)
    (world.directory / TIMELINE_NAME).rmdir()
    await world.pass_time(1, writes=True)
    world.start()
    assert await world.at(3) == (best, best, best)


async def test_what_others_did_meanwhile_is_not_taken_for_nothing(world: World) -> None:
    await world.pass_time(5, writes=True)
    revision = world.backend.revision
    world.backend.is_alone = True
    await world.pass_time(10)
    assert "no leader" in await world.refusal(1)
    world.backend.is_alone = False
    world.backend.has_missed = True
    await world.pass_time(1)
    assert await world.at(10) == (revision, revision, revision + 1)


async def test_a_member_that_was_paused_asks_first(world: World) -> None:
    await world.pass_time(5, writes=True)
    revision = world.backend.revision
    world.wall += 60
    world.steady += 60
    world.backend.has_missed = True
    await world.pass_time(3)
    assert await world.at(30) == (revision, revision, revision + 1)


async def test_a_clock_that_was_set_makes_it_less_exact(world: World) -> None:
    await world.pass_time(20, writes=True)
    best, _, _ = await world.at(10)
    world.wall -= 5
    await world.pass_time(20, writes=True)
    assert await world.at(8) == (best - 2, best - 7, best + 3)
    world.start()
    assert await world.at(8) == (best - 2, best - 7, best + 3)
    assert (await world.at(20))[0] == (await world.at(20))[1]


async def test_times_of_which_nothing_is_known(world: World) -> None:
    await world.pass_time(10, writes=True)
    revision, _, _ = await world.at(6)
    await world.backend.propose(Compact(revision))
    assert await world.at(6) == (revision,) * 3
    known = f"the first that is known here is revision {revision}, {text_of(NOON + 6)}"
    assert f"revision {revision - 1}, current at" in await world.refusal(5)
    assert known in await world.refusal(5)
    assert known in await world.refusal(-5)
    assert "is still to come: here it is 2027-01-15T08:00:10.000Z" in await world.refusal(11)


@pytest.fixture
async def guarded(world: World) -> AsyncIterator[tuple[str, Guarded]]:
    """The path on a server, and the services beside it."""
    server = Guarded(backend=world.backend)
    await world.pass_time(1)
    app = Revisions(world.keeper.find, server.services.access, GrpcApp({}, _nothing))
    async with running("own", GrpcApp({}, app)) as address:
        yield address, server


async def _nothing(_scope: Any, _receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 404, "headers": []})
    await send({"type": "http.response.body", "body": b"", "more_body": False})


async def test_it_is_told_as_json(guarded: tuple[str, Guarded]) -> None:
    address, server = guarded
    noon = "/racos/revision?at=2027-01-15T"
    for time in ("08:00:01Z", "09:00:01+01:00", "09:00:01%2B01:00", "08:00:01.000Z"):
        status, head, body = await ask(address, noon + time)
        assert status == 200
        assert "content-type: application/json" in head
        moment = {"time": "2027-01-15T08:00:01.000Z", "revision": server.backend.revision}
        assert json.loads(body) == {
            "at": moment["time"],
            "revision": server.backend.revision,
            "before": moment,
            "after": moment,
            "clock_error": 0.0,
        }
    for time in ("", "08:00", "8Z", "99:00Z"):
        status, _, body = await ask(address, noon + time)
        assert status == 400
        assert "want a time and its zone" in json.loads(body)["error"]
    status, _, _ = await ask(address, "/racos/revision?at=0001-01-01T00:00%2B14:00")
    assert status == 400
    assert (await ask(address, noon, "POST"))[0] == 405
    assert (await ask(address, "/racos/other"))[0] == 404


async def test_the_time_lies_between_the_two_that_are_told(world, guarded) -> None:
    world.wall += 0.0004
    await world.pass_time(1)
    _, _, body = await ask(guarded[0], "/racos/revision?at=2027-01-15T08:00:02.0002Z")
    told = json.loads(body)
    assert told["before"]["time"] == "2027-01-15T08:00:01.000Z"
    assert told["after"]["time"] == "2027-01-15T08:00:02.001Z"


async def test_users_have_to_say_who_they_are(guarded: tuple[str, Guarded]) -> None:
    address, server = guarded
    await server.set_up()
    target = "/racos/revision?at=2027-01-15T08:00:01Z"
    status, _, body = await ask(address, target)
    assert (status, json.loads(body)["error"]) == (400, "etcdserver: user name is empty")
    login = pb.AuthenticateRequest(name="ann", password=PASSWORD)
    token = (await server.ask("Auth/Authenticate", login)).token
    status, _, _ = await ask(address, target, more=f"authorization: {token}")
    assert status == 200
