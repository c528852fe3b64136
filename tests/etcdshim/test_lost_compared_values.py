"""A transaction that orders a value which cannot be had is not proposed: all would wait for it."""

import pytest

from etcdshim.accounts.access import Access
from etcdshim.accounts.tokens import SimpleTokens
from etcdshim.api import compared_values
from etcdshim.api.header import Headers
from etcdshim.api.plain import plain_routes
from etcdshim.api.services import Services
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.errors import RequestTimedOut
from tests.etcdshim.fakes import FakeCall, Server
from tests.etcdshim.test_auth import DENIED, Guarded

LOST = {"key": b"lost", "target": "VALUE", "value": b"m"}
ABOVE = {**LOST, "result": "GREATER"}
NOT_YET = {"key": b"other", "target": "VERSION", "result": "EQUAL", "version": 1}
WRITE = [{"request_put": {"key": b"written", "value": b"yes"}}]
INNER = [{"request_txn": {"compare": [ABOVE], "success": WRITE}}]


class Losing(MemoryBackend):
    """Of its values none can be loaded; a read that has not waited for the others knows of none."""

    is_current = False

    def barrier(self):
        self.is_current = True
        return super().barrier()

    def values_needed(self, request):
        return self._store.values_needed(request) if self.is_current else ()

    async def load(self, _values):
        raise RequestTimedOut


async def with_a_lost_value():
    backend = Losing(inline_limit=10)
    server = Server(backend, Services(backend))
    await server.put(b"lost", b"z" * 20)
    return server


@pytest.mark.parametrize(
    "fields",
    [
        {"compare": [ABOVE], "success": WRITE},
        {"compare": [{**LOST, "result": "LESS"}], "failure": WRITE},
        {"compare": [{**ABOVE, "key": b"l", "range_end": b"m"}], "success": WRITE},
        {"compare": [NOT_YET, ABOVE], "success": WRITE, "failure": WRITE},
        {"success": INNER},
        {"success": WRITE, "failure": INNER},
    ],
    ids=["above", "below", "a range", "behind another guard", "nested", "in the other branch"],
)
async def test_it_times_out_and_writes_nothing(fields):
    server = await with_a_lost_value()
    with pytest.raises(GrpcError, match="request timed out"):
        await server.txn(pb.TxnRequest(**fields))
    assert server.backend.revision == 2


@pytest.mark.parametrize(
    "guard", [{**LOST, "result": "NOT_EQUAL"}, {**ABOVE, "value": b""}], ids=["unequal", "empty"]
)
async def test_what_is_known_without_the_bytes_is_done(guard):
    server = await with_a_lost_value()
    assert (await server.txn(pb.TxnRequest(compare=[guard], success=WRITE))).succeeded


async def test_a_member_catches_up_again_after_a_while(monkeypatch):
    monkeypatch.setattr(compared_values, "CURRENT_SECONDS", 0.0)
    server = await with_a_lost_value()
    await server.txn(pb.TxnRequest(compare=[{**ABOVE, "key": b"none"}], success=WRITE))
    server.backend.is_current = False
    with pytest.raises(GrpcError, match="request timed out"):
        await server.txn(pb.TxnRequest(compare=[ABOVE], success=WRITE))


async def test_a_member_that_may_be_behind_does_not_take_it_the_short_way():
    backend = (await with_a_lost_value()).backend
    access = Access(backend, SimpleTokens(backend))
    route = plain_routes(backend, Limits(), Headers(backend), access)["/etcdserverpb.KV/Txn"]

    class Taken(FakeCall):
        message = pb.TxnRequest(compare=[ABOVE], success=WRITE).SerializeToString()
        rest = ()

    assert not route.call(Taken())


async def test_nothing_is_loaded_for_one_who_may_not_read_it():
    server = Guarded(backend=Losing(inline_limit=10))
    await server.put(b"lost", b"z" * 20)
    await server.set_up()
    request = pb.TxnRequest(compare=[ABOVE], success=WRITE)
    assert await server.refusal("KV/Txn", request, token=await server.log_in("ann")) == DENIED
    server.services.close()
