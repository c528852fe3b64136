"""Plain calls of users have the short way too, and nobody gets more by it than it may."""

import asyncio
from types import SimpleNamespace

import pytest

from etcdshim.http2 import frames
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.wire import frame
from racos.mvcc.auth.commands import (
    AuthSwitch,
    Caller,
    PermissionKind,
    RoleAdd,
    RoleGrant,
    RoleRevoke,
    UserAdd,
    UserGrant,
)
from racos.mvcc.command import LeaseGrant, Put, Range
from tests.etcdshim.test_bursts import LEASE, PUT, RANGE, Backend, Client, get, put, revision_of

OK, DENIED, NO_TOKEN = "0", "7", "16"
ANN = [(b"token", b"ann")]


class Ann(Client):
    """She may read and write a to c, and only write w. Her token is of the latest users and roles,
    as this member knows them, or `ahead` of that; any other is worth nothing."""

    def __init__(self):
        super().__init__(Backend(), tokens=SimpleNamespace(caller=self.caller))
        self.ahead = 0

    def caller(self, token):
        revision = self.backend.gate.accounts.revision + self.ahead
        return Caller("ann", revision) if token == "ann" else None

    async def set_up(self, metadata=ANN):
        for name in ("root", "ann"):
            self.manage(UserAdd(name, b"-"), RoleAdd(name), UserGrant(name, name))
        self.manage(RoleGrant("ann", PermissionKind.WRITE, b"w"))
        self.manage(
            *[RoleGrant("ann", PermissionKind.READWRITE, key) for key in (b"a", b"b", b"c")]
        )
        self.manage(Put(b"w", b"secret"), AuthSwitch(True))
        await self.known(*metadata)
        self.backend.bursts.clear()
        self.metadata = metadata
        return self

    def manage(self, *commands):
        for command in commands:
            self.backend.do(self.backend.gate.own(command)).result()

    def ask(self, *requests):
        return self.call(*[(request, self.metadata) for request in requests])

    async def codes(self, streams):
        ends = await self.settle()
        return [ends[stream][0] for stream in streams]

    async def tell(self, *requests):
        """On one stream, each when the server waits for it."""
        head = self.frames(requests[0], self.metadata, b"")[: -frames.FRAME_HEADER_SIZE]
        bodies = [frame(request.SerializeToString()) for request in requests]
        for data in (head, *[frames.frame(frames.DATA, 0, self.stream, each) for each in bodies]):
            self.send(data)
            for _ in range(20):
                self.backend.turn()
                await asyncio.sleep(0)

    def stored(self):
        return {kv.key: kv.mod_revision for kv in self.backend.range(Range(b"a", b"w")).kvs}


def create(key):
    compare = pb.Compare(target=pb.Compare.MOD, key=key, mod_revision=0)
    return pb.TxnRequest(compare=[compare], success=[pb.RequestOp(request_put=put(key))])


@pytest.mark.parametrize("by", ["token", "certificate"])
async def test_who_may_is_served_in_bursts(by):
    ann = await Ann().set_up(ANN if by == "token" else [])
    ann.connection.common_name = "ann" if by == "certificate" else ""
    streams = ann.ask(put(b"a"), put(b"b"), put(b"c"), get(b"a"), get(b"b"), get(b"c"))
    ann.backend.turn()
    ann.connection.out.flush()
    ends = ann.ends()  # no handler had to be woken
    assert ann.backend.bursts == {PUT: 3, RANGE: 3}
    assert [revision_of(ends[stream]) for stream in streams[:3]] == list(ann.stored().values())
    assert [pb.RangeResponse.FromString(ends[each][2][5:]).count for each in streams[3:]] == [1] * 3


@pytest.mark.parametrize("keys", [b"x", b"axb", b"xab", b"abx"])
async def test_one_key_that_is_not_hers_is_refused_alone(keys):
    ann = await Ann().set_up()
    wanted = [DENIED if key == ord("x") else OK for key in keys]
    assert await ann.codes(ann.ask(*[put(bytes([key])) for key in keys])) == wanted
    assert b"".join(ann.stored()) == keys.replace(b"x", b"")


@pytest.mark.parametrize("serializable", [False, True])
@pytest.mark.parametrize("keys", [b"w", b"awb", b"wab", b"abw"])
async def test_what_she_may_only_write_she_is_not_shown(keys, serializable):
    ann = await Ann().set_up()
    streams = ann.ask(*[get(bytes([key]), serializable=serializable) for key in keys])
    assert await ann.codes(streams) == [DENIED if key == ord("w") else OK for key in keys]
    assert b"secret" not in b"".join(ann.socket.written)
    assert ann.open_calls == 0


async def test_a_swap_reads_its_key():
    ann = await Ann().set_up()
    assert await ann.codes(ann.ask(create(b"a"), create(b"w"))) == [OK, DENIED]


@pytest.mark.parametrize("request_of", [put, get, create])
async def test_a_permission_that_goes_meanwhile_is_gone(request_of):
    ann = await Ann().set_up()
    streams = ann.ask(*map(request_of, (b"a", b"b", b"c")))
    ann.manage(RoleRevoke("ann", b"b"))
    assert await ann.codes(streams) == [OK, DENIED, OK]
    assert list(ann.stored()) == ([] if request_of is get else [b"a", b"c"])


async def test_a_token_of_roles_that_this_member_has_not_heard_of_has_no_burst():
    """They would not all come to what the first does."""
    ann = await Ann().set_up()
    ann.ahead = 1
    streams = ann.ask(put(b"a"), put(b"b"), put(b"c"))
    ann.manage(RoleRevoke("ann", b"b"))
    ann.ahead = 0
    assert await ann.codes(streams) == [OK, DENIED, OK]


async def test_a_permission_that_this_member_has_not_heard_of_counts():
    ann = await Ann().set_up()
    streams = ann.ask(*[put(b"d")] * 3, *[get(b"d", serializable=True)] * 3)
    ann.manage(RoleGrant("ann", PermissionKind.READWRITE, b"d"))
    assert await ann.codes(streams) == [OK] * 6


async def test_a_bad_token_has_no_short_way():
    ann = await Ann().set_up([(b"token", b"bob")])
    streams = ann.ask(*[put(b"a")] * 3, *[get(b"a")] * 3, create(b"b"))
    assert await ann.codes(streams) == [NO_TOKEN] * 7
    assert not ann.stored()


@pytest.mark.parametrize(("key", "is_refused"), [(b"a", False), (b"w", True)])
async def test_a_watch_on_an_open_stream_needs_the_right_to_read(key, is_refused):
    ann = await Ann().set_up()
    await ann.tell(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=key)))
    ann.manage(Put(key, b"news"))
    await ann.settle()
    written = b"".join(ann.socket.written)
    assert (b"permission denied" in written, b"news" in written) == (is_refused, not is_refused)
    ann.connection.connection_lost(None)
    await ann.settle()


@pytest.mark.parametrize("before", [0, 1, 2])
async def test_a_keep_alive_on_an_open_stream_needs_the_right_to_write(before):
    ann = await Ann().set_up()
    ann.manage(LeaseGrant(8, 60), Put(b"a", b"v", LEASE), Put(b"x", b"v", 8))
    renewed, ttl = [], asyncio.Future()
    ttl.set_result(60)
    ann.backend.keep_alive = lambda id_: renewed.append(id_) or ttl
    await ann.tell(*[pb.LeaseKeepAliveRequest(ID=each) for each in [LEASE] * before + [8]])
    assert renewed == [LEASE] * before
    assert b"permission denied" in b"".join(ann.socket.written)
