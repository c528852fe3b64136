"""What a handler learns of a client's certificate."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call, GrpcApp, Stream, Streaming, Unary
from etcdshim.rpc.listen import serve
from racos.tls.credentials import Credentials
from tests.tls.pki import Pki

UNARY, STREAM = "/test.Who/Once", "/test.Who/Stream"


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


async def once(_request: pb.RangeRequest, call: Call) -> pb.AuthRoleGetRequest:
    return pb.AuthRoleGetRequest(role=call.common_name)


async def stream(call: Stream) -> None:
    await call.send(pb.AuthRoleGetRequest(role=call.common_name))


async def nothing(*_: Any) -> None:
    raise AssertionError("only gRPC is called here")


@asynccontextmanager
async def serving(tls: Credentials | None) -> AsyncIterator[str]:
    """Its address."""
    app = GrpcApp(
        {UNARY: Unary(pb.RangeRequest, once), STREAM: Streaming(pb.RangeRequest, stream)}, nothing
    )
    stop = asyncio.Event()
    ready: asyncio.Future[str] = asyncio.get_running_loop().create_future()
    task = asyncio.create_task(
        serve(
            app,
            urls=[f"{'https' if tls else 'http'}://127.0.0.1:0"],
            on_ready=lambda addresses: ready.set_result(addresses[0]),
            stop=stop,
            tls=tls,
        )
    )
    yield await ready
    stop.set()
    await task


async def who(channel: grpc.aio.Channel) -> set[str]:
    """The name that a client has, by a call and by a stream."""
    coding = {
        "request_serializer": pb.RangeRequest.SerializeToString,
        "response_deserializer": pb.AuthRoleGetRequest.FromString,
    }
    async with channel:
        answer = await channel.unary_unary(UNARY, **coding)(pb.RangeRequest(), timeout=5)
        streamed = channel.unary_stream(STREAM, **coding)(pb.RangeRequest(), timeout=5)
        return {answer.role, *[each.role async for each in streamed]}


def shown(pki: Pki, name: str) -> grpc.ChannelCredentials:
    cert, key = (Path(path).read_bytes() for path in pki.issue(name, ()))
    return grpc.ssl_channel_credentials(pki.ca.read_bytes(), key, cert)


async def ask(pki: Pki, address: str, name: str) -> set[str]:
    return await who(grpc.aio.secure_channel(address, shown(pki, name)))


async def test_it_is_the_name_in_the_checked_certificate(pki: Pki) -> None:
    async with serving(Credentials(pki.settings(), "clients", protocols=("h2",))) as address:
        assert await ask(pki, address, "alice") == {"alice"}
        assert await ask(pki, address, "bob") == {"bob"}


async def test_as_in_etcd_it_takes_client_cert_auth(pki: Pki) -> None:
    settings = pki.settings(client_cert_auth=False)
    async with serving(Credentials(settings, "clients", protocols=("h2",))) as address:
        assert await ask(pki, address, "alice") == {""}


async def test_without_tls_there_is_none() -> None:
    async with serving(None) as address:
        assert await who(grpc.aio.insecure_channel(address)) == {""}
