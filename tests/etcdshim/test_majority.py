"""Streams that insist on a quorum end without one; the others wait."""

import asyncio

import grpc
import grpc.aio
import pytest
from google.protobuf.message import Message

from etcdshim.api.services import Services
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp
from tests.etcdshim.asgi_support import PATIENCE, plain_http, running

NO_LEADER = (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")


class Backend(MemoryBackend):
    has_leader = True

    def leader(self) -> int:
        return int(self.has_leader)


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("Watch/Watch", pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"a"))),
        ("Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=1)),
    ],
)
async def test_who_insists_is_told_when_the_quorum_is_lost(
    monkeypatch: pytest.MonkeyPatch, path: str, request_: Message
) -> None:
    monkeypatch.setattr("etcdshim.api.require_leader.CHECK_SECONDS", 0.01)
    backend = Backend()
    app = GrpcApp(Services(backend, Limits(no_leader_after=0.02)).routes(), plain_http)

    async def error(call: grpc.aio.StreamStreamCall[bytes, bytes]) -> tuple[object, str | None]:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await asyncio.wait_for(call.read(), PATIENCE)
        return caught.value.code(), caught.value.details()

    async with running("own", app) as address, grpc.aio.insecure_channel(address) as channel:
        method = channel.stream_stream(f"/etcdserverpb.{path}")
        strict, patient = method(metadata=[("hasleader", "true")]), method()
        for call in (strict, patient):
            await call.write(request_.SerializeToString())
            assert await call.read()
        await asyncio.sleep(0.05)
        backend.has_leader = False
        assert await error(strict) == NO_LEADER
        assert await error(method(metadata=[("hasleader", "true")])) == NO_LEADER
        await patient.write(request_.SerializeToString())
        assert await patient.read()
