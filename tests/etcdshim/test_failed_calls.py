"""Calls that fail leave nothing to Python's collector: it might be their megabytes."""

import asyncio
import json
from contextlib import asynccontextmanager

import grpc
import pytest

from etcdshim.api.services import Services
from etcdshim.gateway.app import Gateway
from etcdshim.monitoring.http import HttpApp
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, LeaseStub
from etcdshim.rpc.asgi import Call, GrpcApp, GrpcError
from etcdshim.rpc.unary import status_of
from etcdshim.server import NodeBackend, NodeHealth
from racos.node.node import Node
from racos.node.settings.identity import identify
from tests.etcdshim.asgi_support import running
from tests.garbage import left_to_collector
from tests.node.test_garbage import alone

pytestmark = pytest.mark.slow

NO_LEASE = {"key": b"k", "value": bytes(200_000), "lease": 5}


@asynccontextmanager
async def member(directory):
    config = alone(directory)
    async with asyncio.timeout(30), Node(config, identify(config), pytest.fail) as node:
        await node.barrier()
        app = GrpcApp(Services(NodeBackend(node)).routes(), HttpApp(NodeHealth(node)))
        app.http = Gateway(app, app.http)
        async with running("own", app) as address:
            yield app, address


async def all_ended(app):
    for _ in range(3):
        await asyncio.sleep(0.01)
        while any(app.statistics().values()):  # noqa: ASYNC110
            await asyncio.sleep(0.01)


def refused(stub, method, request):
    async def ask(address):
        async with grpc.aio.insecure_channel(address) as channel:
            with pytest.raises(grpc.aio.AioRpcError, match="etcdserver: "):
                await getattr(stub(channel), method)(request)

    return ask


def refused_by_http(text, status):
    async def ask(address):
        reader, writer = await asyncio.open_connection(*address.split(":"))
        writer.write(text)
        assert status in await reader.readline()
        writer.close()
        await writer.wait_closed()

    return ask


def post(path, body):
    text = json.dumps(body).encode()
    return b"POST %s HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s" % (path, len(text), text)


def garbled(path):
    async def ask(address):
        async with grpc.aio.insecure_channel(address) as channel:
            stream = channel.stream_stream(path)(iter([b"\xff"]))
            assert await stream.code() == grpc.StatusCode.INTERNAL

    return ask


SWAP = {
    "compare": [{"key": b"k", "target": "MOD", "mod_revision": 0}],
    "success": [{"request_put": {"key": b"k", "value": b"v", "lease": 5}}],
}
CASES = {
    "a put": refused(KVStub, "Put", pb.PutRequest(key=b"k", ignore_lease=True)),
    "a transaction": refused(KVStub, "Txn", pb.TxnRequest(success=[{"request_put": NO_LEASE}])),
    "a swap": refused(KVStub, "Txn", pb.TxnRequest(**SWAP)),
    "a revocation": refused(LeaseStub, "LeaseRevoke", pb.LeaseRevokeRequest(ID=5)),
    "JSON": refused_by_http(post(b"/v3/kv/put", {"key": "aw==", "lease": 5}), b"404"),
    "no HTTP": refused_by_http(bytes(100), b"400"),
    "a watch": garbled("/etcdserverpb.Watch/Watch"),
    "keep-alives": garbled("/etcdserverpb.Lease/LeaseKeepAlive"),
}


@pytest.mark.parametrize("ask", CASES.values(), ids=CASES)
async def test_all_of_it_is_freed_at_once(ask, tmp_path):
    async with member(tmp_path) as (app, address):
        with left_to_collector() as left:
            await ask(address)
            await all_ended(app)
    assert not left


async def test_a_cause_keeps_its_place_for_the_log_and_may_be_its_own_cause():
    with pytest.raises(OSError) as caught:
        raise OSError
    cause, between, failure = caught.value, ValueError(), GrpcError(14, "text")
    failure.__cause__, cause.__context__, between.__cause__ = cause, between, cause
    assert status_of(Call("/", {}, None, asyncio.get_running_loop()), failure) is failure
    assert cause.__traceback__ is not None
