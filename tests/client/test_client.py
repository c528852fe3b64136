"""The client on a server of its own: what its parts promise while nothing fails."""

import asyncio
import signal
import socket
import threading
from collections.abc import AsyncIterator
from contextlib import aclosing

import pytest

from cluster.spec import free_ports
from racos.client import (
    Client,
    Committed,
    Compacted,
    Conflict,
    Delete,
    Event,
    Fenced,
    Forgotten,
    LeaseLost,
    NotTaken,
    Put,
    Refused,
    Session,
    Settings,
    Unavailable,
    Unchanged,
    WriteKey,
    plain,
)
from tests.e2e.backups import etcdctl

pytestmark = pytest.mark.process

PATIENCE = 10.0


def ctl(address: str, line: str) -> str:
    return etcdctl(f"--endpoints={address}", *line.split())


@pytest.fixture
async def client(address: str) -> AsyncIterator[Client]:
    async with Client(address) as connected:
        await connected.delete("t/", prefix=True)
        yield connected


class TestWrites:
    async def test_a_write_tells_its_revision(self, client: Client) -> None:
        done = await client.put("t/a", "1")
        found = await client.get("t/a")
        assert found is not None
        assert (found.value, found.revision) == (b"1", done.revision)

    async def test_operations_take_effect_together_or_not_at_all(self, client: Client) -> None:
        first = await client.put("t/a", "1")
        with pytest.raises(Conflict) as caught:
            await client.write([Put("t/b", "1"), Delete("t/a")], only_if=[Unchanged("t/a", 1)])
        assert caught.value.keys == (b"t/a",)
        done = await client.write(
            [Put("t/b", "1"), Delete("t/a")], only_if=[Unchanged("t/a", first.revision)]
        )
        found = await client.list("t/")
        assert [(kv.key, kv.revision) for kv in found.items] == [(b"t/b", done.revision)]

    async def test_a_list_of_now_names_its_revision(self, client: Client) -> None:
        done = await client.put("t/a", "1")
        for now in (0, -1):
            assert (await client.list("t/", revision=now)).revision >= done.revision

    async def test_a_refusal_has_the_text_of_etcd(self, client: Client) -> None:
        with pytest.raises(Refused) as caught:
            await client.put("t/a", "", lease=12345)
        assert caught.value.text == "etcdserver: requested lease not found"
        with pytest.raises(Refused, match="etcdserver: key is not provided"):
            await client.put("", "")

    @pytest.mark.parametrize(("size", "text"), [(1_800_000, "too large"), (3 << 20, "than max")])
    async def test_a_request_above_the_limit_is_refused(self, client, size, text) -> None:
        with pytest.raises(Refused, match=text):
            await client.write([Put("t/large", bytes(size))])
        assert await client.get("t/large") is None

    async def test_without_a_server_nothing_is_sent(self) -> None:
        with socket.socket() as deaf:
            deaf.bind(("127.0.0.1", 0))
            place = f"127.0.0.1:{deaf.getsockname()[1]}"
            async with Client(place, settings=Settings(timeout=0.1)) as alone:
                with pytest.raises(NotTaken):
                    await alone.put("t/a", "")
                with pytest.raises(Unavailable):
                    await alone.get("t/a")

    async def test_markers_do_not_pile_up(self, address: str) -> None:
        async with Client(address, settings=Settings(markers="few/")) as client:
            for _ in range(20):
                await client.put("t/a", "")
            assert len((await client.list("few/")).items) == 1
        async with Client(address) as client:
            assert (await client.list("few/")).items == ()

    async def test_all_keys_at_once_are_not_deleted(self, client: Client) -> None:
        with pytest.raises(ValueError, match="markers"):
            await client.delete("", prefix=True)


@pytest.mark.parametrize("endpoints", ["", "a:1,,b:2", "ftp://a:1", []])
async def test_endpoints_that_are_none(endpoints: str | list[str]) -> None:
    with pytest.raises(ValueError, match="endpoint"):
        await Client(endpoints).__aenter__()


async def test_a_user_may_be_named_where_nobody_is_asked(address: str) -> None:
    async with Client(address, user="ann:pencil") as client:
        await client.put("t/a", "")


class TestReservedKeys:
    async def test_a_write_counts_once_however_often_it_is_sent(self, client: Client) -> None:
        key = WriteKey.parse(str(await client.reserve()))
        done = await client.write([Put("t/a", "")], key=key)
        assert await client.write([Put("t/a", "")], key=key) == done
        assert await client.resolve(key) == done
        found = await client.get("t/a")
        assert found is not None
        assert found.revision == done.revision

    async def test_what_was_resolved_cannot_take_effect(self, client: Client) -> None:
        key = await client.reserve()
        assert await client.resolve(key) is None
        assert await client.resolve(key) is None
        with pytest.raises(Fenced):
            await client.write([Put("t/a", "")], key=key)
        assert await client.get("t/a") is None

    async def test_without_its_marker_a_write_is_forgotten(self, client: Client) -> None:
        key = await client.reserve()
        await client.delete(key.marker)
        with pytest.raises(Forgotten):
            await client.resolve(key)

    async def test_a_marker_that_has_gone_on_tells_nothing_of_before(self, client: Client) -> None:
        first = await client.reserve()
        done = await client.write([Put("t/a", "")], key=first)
        await client.write([Put("t/a", "")], key=WriteKey.on(first.marker, done.revision))
        with pytest.raises(Forgotten):
            await client.resolve(first)

    @pytest.mark.parametrize("text", ["", "x", "0123456789abcdef@0@m", "0123456789abcdef@1@a b"])
    def test_other_texts_are_no_keys(self, text: str) -> None:
        with pytest.raises(ValueError, match="not the key of a write"):
            WriteKey.parse(text)


class TestSessions:
    async def test_reads_are_of_one_revision(self, client: Client) -> None:
        await client.write([Put("t/a", "1"), Put("t/b", "1")])
        session = client.session()
        assert await session.get("t/a") == b"1"
        await client.write([Put("t/a", "2"), Put("t/b", "2")])
        assert await session.get("t/b") == b"1"
        session.put("t/c", "")
        assert await session.get("t/c") == b""
        with pytest.raises(Conflict) as caught:
            await session.commit()
        assert caught.value.keys == (b"t/a", b"t/b")

    async def test_reads_at_the_same_time_are_of_one_revision(self, client: Client) -> None:
        async def write() -> None:
            for number in range(200):
                await client.write([Put(f"t/{each}", str(number)) for each in range(20)])

        async def read(session: Session, key: int) -> bytes | None:
            await asyncio.sleep(key / 5000)
            return await session.get(f"t/{key}")

        writing = asyncio.create_task(write())
        while not writing.done():
            session = client.session()
            assert len(set(await asyncio.gather(*(read(session, key) for key in range(20))))) == 1
        await writing

    async def test_what_is_staged_last_counts(self, client: Client) -> None:
        await client.write([Put("t/a", "1"), Put("t/b", "1")])
        session = client.session()
        session.put("t/a", "2")
        session.delete("t/a")
        session.delete("t/b")
        session.put("t/b", "2")
        assert [await session.get("t/a"), await session.get("t/b")] == [None, b"2"]
        assert await client.get("t/a")
        await session.commit()
        assert [(kv.key, kv.value) for kv in (await client.list("t/")).items] == [(b"t/b", b"2")]

    async def test_one_that_only_reads_writes_nothing(self, client: Client) -> None:
        done = await client.put("t/a", "1")
        session = client.session()
        await session.get("t/a")
        later = await client.put("t/a", "2")
        assert done.revision <= (await session.commit()).revision < later.revision
        assert (await client.list("t/")).revision == later.revision

    @pytest.mark.parametrize("writes", [False, True])
    async def test_it_commits_only_what_is_demanded(self, client: Client, writes: bool) -> None:
        async def commit(held) -> None:
            session = client.session()
            session.demand(held)
            if writes:
                session.put("t/a", "1")
            await session.commit()

        async with client.lock("t/lock") as turn:
            await commit(held := turn.held)
        await client.delete("t/a")
        with pytest.raises(Conflict):
            await commit(held)
        assert await client.get("t/a") is None

    async def test_tries_are_bounded(self, client: Client) -> None:
        tries = 0

        async def in_vain(session: Session) -> None:
            nonlocal tries
            tries += 1
            await session.get("t/a")
            await client.put("t/a", "")
            session.put("t/b", "")

        with pytest.raises(Conflict):
            await client.atomically(in_vain, tries=3)
        assert tries == 3


class TestTurns:
    async def test_one_holder_at_a_time(self, client: Client) -> None:
        inside = 0

        async def enter() -> None:
            nonlocal inside
            async with client.lock("t/lock"):
                inside += 1
                assert inside == 1
                await client.get("t/a")
                inside -= 1

        await asyncio.gather(*(enter() for _ in range(5)))

    async def test_who_gives_up_leaves_the_line(self, client: Client) -> None:
        async with client.lock("t/lock"):
            with pytest.raises(Unavailable):
                await client.lock("t/lock", timeout=0.1).__aenter__()
            assert len((await client.list("t/lock/")).items) == 1
        async with client.lock("t/lock", timeout=PATIENCE):
            pass

    async def test_etcdctl_stands_in_the_same_line(self, client: Client, address: str) -> None:
        async with client.lock("t/lock") as turn:
            waiting = asyncio.create_task(
                asyncio.to_thread(ctl, address, "lock t/lock /bin/echo mine")
            )
            joined = client.watch("t/lock/", prefix=True, start=turn.held.created + 1)
            assert (await anext(joined)).value is not None
            assert not waiting.done()
        assert "mine\n" in await waiting

    async def test_a_lost_lease_is_told_and_its_writes_fail(self, client: Client) -> None:
        async with client.lock("t/lock") as turn:
            await client.delete(turn.held.key)  # as an operator might
            with pytest.raises(Conflict):
                await client.put("t/a", "", only_if=[turn.held])
        with pytest.raises(LeaseLost):
            _ = turn.held

    async def test_a_leader_says_who_it_is(self, client: Client) -> None:
        async with client.lead("t/boss", "anna") as turn:
            assert await client.leader("t/boss") == b"anna"
            await turn.say("anna, still")
            assert await client.leader("t/boss") == b"anna, still"
        assert await client.leader("t/boss") is None


class TestLeases:
    @pytest.mark.slow
    async def test_it_lasts_until_it_is_left(self, client: Client) -> None:
        async with client.lease(2) as lease:
            await client.put("t/a", "", lease=lease.id)
            await asyncio.sleep(1.5 * lease.ttl)
            assert not lease.is_lost
            assert await client.get("t/a") is not None
        assert lease.is_lost
        assert await client.get("t/a") is None

    @pytest.mark.slow
    async def test_it_tells_when_it_is_lost(self, client: Client, address: str) -> None:
        async with client.lease(2) as lease:
            ctl(address, f"lease revoke {lease.id:x}")
            await asyncio.wait_for(lease.lost(), PATIENCE)
            with pytest.raises(LeaseLost):
                lease.check()


class TestWatches:
    async def test_without_a_start_it_has_nothing_of_before(self, client: Client) -> None:
        await client.put("t/a", "before")
        async with aclosing(client.watch("t/", prefix=True)) as events:
            first = asyncio.ensure_future(anext(events))
            async with asyncio.timeout(PATIENCE):
                while not first.done():
                    await client.put("t/b", "after")
            assert first.result().value == b"after"

    async def test_compaction_is_told(self, client: Client, address: str) -> None:
        first = await client.put("t/a", "1")
        second = await client.put("t/a", "2")
        ctl(address, f"compact {second.revision}")
        with pytest.raises(Compacted) as caught:
            await anext(client.watch("t/a", start=first.revision))
        assert caught.value.revision == second.revision
        event = await anext(client.watch("t/a", start=second.revision))
        assert event == Event(b"t/a", b"2", second.revision, first.revision)


async def test_it_tells_why_no_member_can_be_reached() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        ports = (*free_ports(1), silent.getsockname()[1])
        endpoints = [f"127.0.0.1:{port}" for port in ports]
        hasty = Settings(timeout=1, connect=0.2)
        async with Client(endpoints, settings=hasty) as client:
            with pytest.raises(NotTaken) as caught:
                await client.put("t/a", "1")
    refused, unanswered = str(caught.value).split("; ")
    assert refused.endswith(f"{endpoints[0]}: Failed to connect to remote host: Connection refused")
    assert unanswered.startswith(f"{endpoints[1]}: ")


def test_the_plain_client_does_the_same(address: str) -> None:
    with plain.Client(address) as client:
        done = client.put("p/a", "1")
        assert isinstance(done, Committed)

        def body(session: plain.PlainSession) -> None:
            session.put("p/a", (session.get("p/a") or b"") + b"+")

        client.atomically(body)
        events = client.watch("p/a", start=done.revision)
        assert [next(events).value, next(events).value] == [b"1", b"1+"]
        with client.lock("p/lock") as turn, client.lease(5) as lease:
            client.put("p/b", "", lease=lease.id, only_if=[turn.held])
        assert client.get("p/b") is None
        key = client.reserve()
        assert client.resolve(key) is None
    assert "racos-client" not in {thread.name for thread in threading.enumerate()}


def test_sessions_and_elections_of_the_plain_client(address: str) -> None:
    with plain.Client(address) as client:
        session = client.session()
        session.put("p/c", "1")
        assert session.commit().revision == client.get("p/c").revision
        with client.lead("p/boss", "anna"):
            assert client.leader("p/boss") == b"anna"
        assert client.leader("p/boss") is None


def test_a_plain_watch_begins_when_it_is_called(address: str) -> None:
    with plain.Client(address) as client:
        events = client.watch("p/d")
        client.put("p/d", "1")
        later = threading.Timer(0.5, client.put, ("p/d", "2"))  # so that there is an event
        later.start()
        first = next(events)
        later.cancel()
        later.join()
        assert first.value == b"1"


def test_what_is_not_read_to_its_end_is_closed_from_the_outside_in(address: str) -> None:
    """A watch is several generators inside each other; the loop would close them all at once."""
    closed = []

    async def nested(depth: int):
        try:
            if depth:
                async with aclosing(nested(depth - 1)) as inner:
                    yield await anext(inner)
            yield depth
        finally:
            await asyncio.sleep(0.01 * (3 - depth))
            closed.append(depth)

    with plain.Client(address) as client:
        left_open = client.iterate(nested(2))
        next(left_open)
    assert closed == [0, 1, 2]


def test_threads_that_wait_end_with_the_plain_client(caplog) -> None:
    ended, (port,) = [], free_ports(1)

    def watch() -> None:
        with pytest.raises(RuntimeError, match="the client was closed") as caught:
            next(client.watch("a", start=1))
        ended.append(caught)

    with plain.Client(f"127.0.0.1:{port}") as client:
        thread = threading.Thread(target=watch, daemon=True)
        thread.start()
        thread.join(0.5)
    thread.join(PATIENCE)
    assert ended
    assert not [record for record in caplog.records if record.name == "asyncio"]


def test_an_interrupt_cancels_the_call(address: str) -> None:
    ended = threading.Event()

    async def work() -> None:
        await asyncio.sleep(0.1)  # the caller waits by then
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        try:
            await asyncio.sleep(2 * PATIENCE)
        finally:
            ended.set()

    with plain.Client(address) as client:
        with pytest.raises(KeyboardInterrupt):
            client.run(work())
        assert ended.wait(PATIENCE)
        assert client.put("after", "1").revision
