"""Values of any size, on a server of its own: whole, at one revision, and nothing left behind."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, suppress

import pytest

from racos.client import (
    Client,
    Committed,
    Compacted,
    Conflict,
    Damaged,
    Delete,
    NotExecuted,
    Put,
    Refused,
    Settings,
    Unchanged,
    Upload,
    WriteKey,
    plain,
)
from racos.client.changes import Attach, Change
from racos.client.manifest import VALUES, Group, Manifest, group_of
from racos.client.upload import ONE_REQUEST_BYTES, PIECE_BYTES, VALUE_BYTES_MAX
from racos.client.writer import Writer
from tests.client.test_client import ctl
from tests.e2e.backups import etcdctl

pytestmark = pytest.mark.process

LARGE = 3 * PIECE_BYTES + 5


def data(seed: int, size: int = LARGE) -> bytes:
    return random.Random(seed).randbytes(size)


@pytest.fixture
async def client(address: str) -> AsyncIterator[Client]:
    async with Client(address) as connected:
        await connected.delete("v", prefix=True)
        await connected.delete(VALUES, prefix=True)
        yield connected


async def own_keys(client: Client) -> list[bytes]:
    return [kv.key for kv in (await client.list(VALUES)).items]


async def value(client: Client, key: str, revision: int = 0) -> bytes | None:
    found = await client.get(key, revision=revision)
    return None if found is None else found.value


@pytest.mark.parametrize(
    "size", [0, 1, ONE_REQUEST_BYTES - 1, ONE_REQUEST_BYTES, 2 * PIECE_BYTES, LARGE]
)
async def test_a_value_comes_back_as_it_was_put(client: Client, size: int) -> None:
    done = await client.put("v", data(size, size))
    found = await client.get("v")
    assert found is not None
    assert found.revision == done.revision
    assert found.value == data(size, size)
    is_whole = (await client.list("v")).items[0].value == found.value
    assert is_whole == (size < ONE_REQUEST_BYTES), "what etcd's clients see"
    assert len(await own_keys(client)) == (0 if is_whole else -(-size // PIECE_BYTES))


async def test_a_value_may_come_in_any_parts(client: Client) -> None:
    whole, rest = data(1), data(1)
    async with client.upload("v") as upload:
        for size in (0, 1, 2 * PIECE_BYTES, PIECE_BYTES - 1, LARGE):
            await upload.write(rest[:size])
            rest = rest[size:]
    download = await client.download("v")
    assert download is not None
    assert (download.size, download.revision) == (LARGE, upload.committed.revision)
    assert b"".join([piece async for piece in download]) == whole


async def test_it_replaces_another_with_all_of_its_pieces(client: Client) -> None:
    first = await client.put("v", data(1))
    second = await client.put("v", data(2, 2 * PIECE_BYTES))
    assert len(await own_keys(client)) == 2
    assert await value(client, "v") == data(2, 2 * PIECE_BYTES)
    assert await value(client, "v", first.revision) == data(1), "history has the old one"
    async with client.upload("v") as upload:
        await upload.write(b"small")
    assert await own_keys(client) == []
    assert await value(client, "v", second.revision) == data(2, 2 * PIECE_BYTES)


async def test_pieces_are_deleted_with_their_key(client: Client) -> None:
    for key in ("v/a", "v/b", "v/b/c"):
        await client.put(key, data(1))
    await client.delete("v/b")
    assert len(await own_keys(client)) == 8
    await client.delete("v/", prefix=True)
    assert await own_keys(client) == []


async def test_conditions_count_when_it_is_whole(client: Client) -> None:
    first = await client.put("v", data(1))
    with pytest.raises(Conflict) as caught:
        await client.put("v", data(2), only_if=[Unchanged("v", first.revision - 1)])
    assert caught.value.keys == (b"v",)
    assert await value(client, "v") == data(1)
    assert len(await own_keys(client)) == 4
    await client.put("v", data(2), only_if=[Unchanged("v", first.revision)])
    assert await value(client, "v") == data(2)


async def test_it_ends_with_the_lease_that_it_is_put_on(client: Client) -> None:
    async with client.lease(60) as lease:
        done = await client.put("v", data(1), lease=lease.id)
        assert await value(client, "v") == data(1)
    assert await client.get("v") is None
    assert await own_keys(client) == []
    assert await value(client, "v", done.revision) == data(1)
    with pytest.raises(Refused, match="requested lease not found"):
        await client.put("v", data(1), lease=lease.id)
    assert await own_keys(client) == []


class TestText:
    """What looks like a manifest."""

    TEXT = Manifest(b"0123456789abcdef", 5, 1, "0" * 64).encode()

    async def test_is_read_back_as_it_was_put(self, client: Client) -> None:
        await client.put("v", self.TEXT)
        assert await value(client, "v") == self.TEXT

    async def test_is_refused_where_it_would_be_misread(self, client: Client) -> None:
        with pytest.raises(ValueError, match=r"only Client\.put"):
            await client.write([Put("v", self.TEXT)])
        with pytest.raises(ValueError, match=r"only Client\.put"):
            client.session().put("v", self.TEXT)

    async def test_of_others_is_named(self, client: Client, address: str) -> None:
        with plain.Client(address) as other:
            other.put("v", data(1))
            manifest = other.list("v").items[0].value.decode()
        for text, reason in (
            (manifest, "piece 0 is missing"),  # a copy under another key
            (manifest.replace("version 1", "version 2"), "of a later version"),
            (manifest[:-3], "damaged"),
        ):
            # What etcd's clients put goes in as it is.
            etcdctl(f"--endpoints={address}", "put", "v/copy", text)
            with pytest.raises(Damaged, match=reason):
                await client.get("v/copy")


async def test_damage_is_named(client: Client) -> None:
    await client.put("v", data(1))
    pieces = await own_keys(client)
    await client.put(pieces[1], data(2, PIECE_BYTES))
    with pytest.raises(Damaged, match="not those that were put"):
        await client.get("v")
    await client.put(pieces[1], b"")
    with pytest.raises(Damaged, match="not those that were put"):
        await client.get("v")


class TestReaders:
    async def test_go_on_while_it_is_replaced(self, client: Client) -> None:
        await client.put("v", data(1, 9 * PIECE_BYTES))
        download = await client.download("v")
        assert download is not None
        async with aclosing(aiter(download)) as pieces:
            got = [await anext(pieces)]
            await client.put("v", data(2))
            await client.delete("v")
            got += [piece async for piece in pieces]
        assert b"".join(got) == data(1, 9 * PIECE_BYTES)

    async def test_go_on_through_a_compaction(self, client: Client, address: str) -> None:
        await client.put("v", data(1, 9 * PIECE_BYTES))
        download = await client.download("v")
        assert download is not None
        async with aclosing(aiter(download)) as pieces:
            got = [await anext(pieces)]
            ctl(address, f"compact {(await client.put('v/other', '')).revision}")
            got += [piece async for piece in pieces]
        assert b"".join(got) == data(1, 9 * PIECE_BYTES)

    async def test_are_told_when_what_they_read_is_gone(self, client: Client, address: str) -> None:
        old = await client.put("v", data(1, 9 * PIECE_BYTES))
        download = await client.download("v")
        assert download is not None
        async with aclosing(aiter(download)) as pieces:
            await anext(pieces)
            ctl(address, f"compact {(await client.put('v', data(2))).revision}")
            with pytest.raises(Compacted):
                [piece async for piece in pieces]
        with pytest.raises(Compacted):
            await client.get("v", revision=old.revision)
        assert await value(client, "v") == data(2)


async def put_but(client: Client, then: Callable[[Upload], Awaitable[None]]) -> None:
    """An upload in which something else happens after the first megabytes."""
    async with client.upload("v") as upload:
        await upload.write(data(1))
        await then(upload)


class TestUploads:
    async def test_that_break_off_leave_nothing(self, client: Client) -> None:
        await client.put("v", data(1))

        async def fail(_: Upload) -> None:
            assert len(await own_keys(client)) > 4
            raise ZeroDivisionError

        with pytest.raises(ZeroDivisionError):
            await put_but(client, fail)
        assert len(await own_keys(client)) == 4
        assert await value(client, "v") == data(1)

    async def test_with_a_gap_are_not_put(self, client: Client) -> None:
        async def give_up(upload: Upload) -> None:
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    await upload.write(data(2))
            with suppress(NotExecuted):
                await upload.write(b"")

        with pytest.raises(NotExecuted, match="a part of the value is missing"):
            await put_but(client, give_up)
        assert await client.get("v") is None
        assert await own_keys(client) == []

    async def test_have_a_bound(self, client: Client) -> None:
        async def exceed(upload: Upload) -> None:
            upload.size = VALUE_BYTES_MAX
            await upload.write(b"1")

        with pytest.raises(NotExecuted, match="1073741824 bytes at most"):
            await put_but(client, exceed)

    async def test_that_lost_their_lease_are_told_so(self, client: Client, address: str) -> None:
        async def revoke(upload: Upload) -> None:
            for lease in {kv.lease for kv in (await client.list(VALUES)).items}:
                ctl(address, f"lease revoke {lease:x}")
            await upload.write(data(1))

        with pytest.raises(NotExecuted, match="has given up what was uploaded"):
            await put_but(client, revoke)
        assert await client.get("v") is None
        assert await own_keys(client) == []

    async def test_of_one_key_at_once_both_come_through(self, client: Client) -> None:
        async with client.upload("v") as first:
            await first.write(data(1))
            async with client.upload("v") as second:
                await second.write(data(2))
            assert await value(client, "v") == data(2)
        assert await value(client, "v") == data(1)
        assert len(await own_keys(client)) == 4


class Sleepy(Writer):
    """Of somebody who is away for so long, before the manifest is written, that others tidy up."""

    def __init__(self, client: Client, writer: Writer) -> None:
        self.client = client
        self.writer = writer
        self.removed = 0

    async def write(self, change: Change, seconds: float, key: WriteKey | None = None) -> Committed:
        if isinstance(put := change.operations[0], Put) and put.key == b"v":
            await self.client.delete(next(k for k in await own_keys(self.client) if b"open" in k))
            self.removed += await self.client.tidy()
        return await self.writer.write(change, seconds, key)


class Repeating(Writer):
    """After the pieces are freed, a late copy of the first one arrives."""

    def __init__(self, client: Client, writer: Writer) -> None:
        self.client = client
        self.writer = writer

    async def write(self, change: Change, seconds: float, key: WriteKey | None = None) -> Committed:
        first = change.operations[0]
        if not isinstance(first, Attach):
            return await self.writer.write(change, seconds, key)
        [piece, *_] = (await self.client.list(first.key)).items
        done = await self.writer.write(change, seconds, key)
        await self.client.put(piece.key, piece.value, lease=piece.lease)
        return done


async def test_a_piece_that_arrives_twice_is_missed_in_time(client: Client) -> None:
    async def repeat(upload: Upload) -> None:
        upload.parts = upload.parts._replace(writer=Repeating(client, upload.parts.writer))

    await client.put("v", "before")
    with pytest.raises(NotExecuted, match="has given up what was uploaded"):
        await put_but(client, repeat)
    assert await value(client, "v") == b"before"
    assert await own_keys(client) == []


class TestTidying:
    async def test_removes_what_others_left(self, client: Client) -> None:
        for key in ("v/a", "v/b", "v/c"):
            await client.put(key, data(1))
        await client.write([Put("v/a", "small")])
        await client.write([Put(VALUES + b"alien", "")])
        await client.write([Delete("v/b")])
        assert len(await own_keys(client)) == 13
        assert await client.tidy("v/a") == 1
        assert await client.tidy() == 1
        assert len(await own_keys(client)) == 5
        assert await value(client, "v/c") == data(1)

    async def test_leaves_what_is_on_its_way(self, client: Client) -> None:
        async with client.upload("v") as upload:
            await upload.write(data(1))
            assert await client.tidy() == 0
        assert await value(client, "v") == data(1)

    async def test_rules_out_what_it_removes(self, client: Client) -> None:
        async def fall_asleep(upload: Upload) -> None:
            upload.parts = upload.parts._replace(writer=sleepy)

        sleepy = Sleepy(client, client.upload("v").parts.writer)
        with pytest.raises(NotExecuted, match="has given up what was uploaded"):
            await put_but(client, fall_asleep)
        assert sleepy.removed == 1
        assert await client.get("v") is None


def test_the_plain_client_does_the_same(address: str) -> None:
    with plain.Client(address, settings=Settings(timeout=5)) as client:
        with client.upload("v") as upload:
            upload.write(data(1))
            upload.write(data(2))
        download = client.download("v")
        assert download is not None
        assert download.size == upload.size == 2 * LARGE
        assert b"".join(download) == data(1) + data(2)
        client.delete("v")
        assert client.list(VALUES).items == ()
        assert client.download("v") is None
        assert client.tidy() == 0


def test_names_tell_what_they_belong_to() -> None:
    for key in (b"", b"a", b"a/b#c", b"a#0123456789abcdef/00000000", b"\xff\n"):
        group = Group(key, b"fedcba9876543210")
        assert group_of(group.piece(7)) == group_of(group.claim) == group
    assert group_of(VALUES + b"a#fedcba9876543210") is None
