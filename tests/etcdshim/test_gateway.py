"""The JSON gateway over real connections, with the services over a memory backend."""

import asyncio
import json
import socket
import struct
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator
from contextlib import suppress
from hashlib import sha256
from typing import Any

import pytest

from etcdshim.api.services import Services
from etcdshim.gateway.app import Gateway
from etcdshim.gateway.cors import Cors
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, frame
from etcdshim.memory_backend import MemoryBackend
from etcdshim.rpc.asgi import GrpcApp, GrpcLimits
from etcdshim.rpc.wire import Event
from racos.backup.source import Source
from tests.backup.files import save
from tests.etcdshim.asgi_support import PATIENCE, plain_http, running
from tests.etcdshim.http2.peer import RawPeer

LIMIT = 100_000  # bytes of a message


def text(key: str) -> str:
    return b64encode(key.encode()).decode()


@pytest.fixture
def app() -> GrpcApp:
    limits = GrpcLimits(max_request_bytes=LIMIT, stall_timeout=0.2, slow_after=0.01)
    app = GrpcApp(Services(MemoryBackend()).routes(), plain_http, limits=limits)
    app.http = Gateway(app, plain_http)
    return app


@pytest.fixture
async def address(app: GrpcApp) -> AsyncIterator[str]:
    async with running("own", app) as bound:
        yield bound


class Client:
    """One HTTP/1.1 connection, whose answers come line by line."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    @classmethod
    async def connect(cls, address: str) -> Client:
        host, _, port = address.rpartition(":")
        return cls(*await asyncio.open_connection(host, int(port), limit=1 << 20))

    def ask(self, path: str, body: Any = "", method: str = "POST", **headers: str) -> None:
        sent = (body if isinstance(body, str) else json.dumps(body)).encode()
        fields = {"host": "h", "content-length": str(len(sent)), **headers}
        self._head(method, path, fields)
        self.writer.write(sent)

    def begin(self, path: str) -> None:
        """Ask with a body that goes on: `more` sends its parts."""
        self._head("POST", path, {"host": "h", "transfer-encoding": "chunked"})

    def more(self, part: str) -> None:
        self.writer.write(b"%x\r\n%b\r\n" % (len(part), part.encode()))

    def _head(self, method: str, path: str, fields: dict[str, str]) -> None:
        lines = [f"{method} {path} HTTP/1.1"]
        lines += [f"{name.replace('_', '-')}: {value}" for name, value in fields.items()]
        self.writer.write("\r\n".join([*lines, "", ""]).encode())

    async def head(self) -> tuple[int, dict[str, str]]:
        async with asyncio.timeout(PATIENCE):
            raw = (await self.reader.readuntil(b"\r\n\r\n")).decode()
        first, *fields = raw.strip().split("\r\n")
        return int(first.split()[1]), dict(field.lower().split(": ", 1) for field in fields)

    async def whole(self) -> tuple[int, Any]:
        """Status and body of an answer of known length; what is JSON is read."""
        status, fields = await self.head()
        async with asyncio.timeout(PATIENCE):
            body = (await self.reader.readexactly(int(fields["content-length"]))).decode()
        return status, json.loads(body) if fields["content-type"] == "application/json" else body

    async def next(self) -> Any:
        """The next object of a stream."""
        async with asyncio.timeout(PATIENCE):
            while line := await self.reader.readline():
                if line.startswith(b"{"):
                    return json.loads(line)
        raise EOFError

    async def close(self) -> None:
        self.writer.close()
        with suppress(ConnectionError):
            await self.writer.wait_closed()


@pytest.fixture
async def client(address: str) -> AsyncIterator[Client]:
    client = await Client.connect(address)
    yield client
    await client.close()


async def ask(client: Client, path: str, body: Any = "", **headers: str) -> tuple[int, Any]:
    client.ask(path, body, **headers)
    return await client.whole()


async def wait_calls(app: GrpcApp, *, some: bool) -> None:
    """Return once calls are open, or none is."""
    async with asyncio.timeout(PATIENCE):
        while any(app.statistics().values()) != some:  # noqa: ASYNC110 - nothing tells of it
            await asyncio.sleep(0.005)


async def test_put_and_range(client: Client) -> None:
    body = {"key": text("foo"), "value": text("bar")}
    assert (await ask(client, "/v3/kv/put", body))[0] == 200
    status, answer = await ask(client, "/v3/kv/put", {**body, "prev_kv": True})
    assert (status, answer["prev_kv"]["value"]) == (200, text("bar"))
    for path in ("/v3/kv/range", "/v3beta/kv/range"):
        status, answer = await ask(client, path, {"key": text("foo")})
        assert (status, answer["count"]) == (200, "1")
        assert answer["kvs"][0] == {
            **body, "create_revision": "2", "mod_revision": "3", "version": "2",
        }  # fmt: skip


async def test_over_http2(address: str) -> None:
    peer = await RawPeer.connect(address)
    for stream, (path, body) in enumerate(
        [("/v3/kv/put", b'{"key":"Zm9v"}'), ("/v3/lease/keepalive", b'{"ID":5}{"ID":6}')]
    ):
        number = 2 * stream + 1
        fields = [*peer.head(path)[:4], ("content-type", "application/json")]
        peer.send(frame(HEADERS, END_HEADERS, number, peer.encoder.encode(fields)))
        peer.send(frame(DATA, 0, number, body[:10]) + frame(DATA, END_STREAM, number, body[10:]))
        answer, head = await peer.answer(number)
        assert head[":status"] == "200"
        assert [line for line in answer.splitlines() if json.loads(line)]
    assert answer.count(b'{"result":') == 2
    await peer.close()


async def test_errors(client: Client) -> None:
    for path, body, status, code, message in (
        ("kv/range", "", 400, 3, "etcdserver: key is not provided"),
        ("kv/range", '{"key":"a b"}', 400, 3, "illegal base64 data at input byte 1"),
        ("kv/range", {"key": "YQ==", "revision": 9}, 400, 11,
         "etcdserver: mvcc: required revision is a future revision"),
        ("lease/revoke", {"ID": 5}, 404, 5, "etcdserver: requested lease not found"),
        ("cluster/member/add", {}, 400, 3, "etcdserver: given member URLs are invalid"),
        ("cluster/member/promote", {"ID": 5}, 404, 5, "etcdserver: member not found"),
    ):  # fmt: skip
        assert await ask(client, f"/v3/{path}", body) == (
            status,
            {"error": message, "code": code, "message": message},
        )
    assert await ask(client, "/v3/kv/get", "{}") == (404, "Not Found\n")
    assert await ask(client, "/v3/kv/range", "{}", method="GET") == (405, "Method Not Allowed\n")


async def test_deadlines(client: Client) -> None:
    lock = {"name": text("lock")}
    assert (await ask(client, "/v3/lock/lock", lock))[0] == 200
    status, answer = await ask(client, "/v3/lock/lock", lock, grpc_timeout="20m")
    assert (status, answer["code"]) == (504, 4)
    status, answer = await ask(client, "/v3/lock/lock", lock, grpc_timeout="soon")
    assert (status, answer["error"]) == (400, "invalid grpc-timeout: soon")


async def test_sizes(client: Client) -> None:
    value = b64encode(bytes(LIMIT - 100)).decode()  # the services allow more, the layer does not
    assert (await ask(client, "/v3/kv/put", {"key": "YQ==", "value": value}))[0] == 200
    status, answer = await ask(client, "/v3/kv/range", {"key": "YQ=="})
    assert (status, answer["kvs"][0]["value"]) == (200, value)
    status, answer = await ask(client, "/v3/kv/put", {"key": "YQ==", "value": value + "AAAA" * 40})
    assert (status, answer["code"]) == (429, 8)
    assert "received message larger than max" in answer["error"]
    client.begin("/v3/kv/put")
    for _ in range(30):
        client.more(" " * 20_000)
    assert (await client.whole())[0] == 429


async def test_watch(client: Client, address: str) -> None:
    client.ask("/v3/watch", {"create_request": {"key": text("foo"), "range_end": text("fop")}})
    status, fields = await client.head()
    assert (status, fields["transfer-encoding"]) == (200, "chunked")
    assert (await client.next())["result"]["created"] is True
    writer = await Client.connect(address)
    for number in range(3):
        await ask(writer, "/v3/kv/put", {"key": text(f"foo{number}")})
        (event,) = (await client.next())["result"]["events"]
        assert event["kv"]["key"] == text(f"foo{number}")
    await ask(writer, "/v3/kv/deleterange", {"key": text("foo0")})
    assert (await client.next())["result"]["events"][0]["type"] == "DELETE"
    await writer.close()


async def test_a_request_that_goes_on(client: Client, app: GrpcApp) -> None:
    client.begin("/v3/watch")
    client.more('{"create_request":{"key":"YQ=="}}{"create_req')
    assert (await client.next())["result"]["created"] is True
    client.more('uest":{"key":"Yg=="}}')
    assert (await client.next())["result"]["watch_id"] == "1"
    client.more('\n{"cancel_request":{"watch_id":"1"}}')
    assert (await client.next())["result"]["canceled"] is True
    await client.close()
    await wait_calls(app, some=False)


async def test_what_cannot_be_read_ends_the_request_and_not_the_watch(client, address, app):
    client.begin("/v3/watch")
    client.more('{"create_request":{"key":"YQ=="}}{"create_request":7}')
    assert (await client.next())["result"]["created"] is True
    client.more('{"cancel_request":{}}')
    writer = await Client.connect(address)
    await ask(writer, "/v3/kv/put", {"key": "YQ=="})
    assert (await client.next())["result"]["events"]
    await writer.close()
    await client.close()
    await wait_calls(app, some=False)


async def test_a_stream_that_is_cut_within_its_first_object(client):
    status, answer = await ask(client, "/v3/watch", '{"create_request":')
    assert (status, answer["message"]) == (500, "unexpected EOF")


async def test_observe(client, address, app):
    leader = await Client.connect(address)
    _, won = await ask(leader, "/v3/election/campaign", {"name": text("e"), "value": text("1")})
    client.ask("/v3/election/observe", {"name": text("e")})
    assert (await client.next())["result"]["kv"]["value"] == text("1")
    await ask(leader, "/v3/election/proclaim", {"leader": won["leader"], "value": text("2")})
    assert (await client.next())["result"]["kv"]["value"] == text("2")
    await leader.close()
    await client.close()
    await wait_calls(app, some=False)


async def test_a_snapshot_comes_whole(client, tmp_path):
    for number in range(5):
        await ask(client, "/v3/kv/put", {"key": text(f"k{number}"), "value": text("v" * 30_000)})
    client.ask("/v3/maintenance/snapshot", "{}")
    data = b""
    while len(data) < 32 or sha256(data[:-32]).digest() != data[-32:]:
        data += b64decode((await client.next())["result"]["blob"])
    assert await client.reader.readuntil(b"0\r\n\r\n")
    with Source(save(tmp_path / "backup.db", data)) as source:
        assert source.state().revision == 6


@pytest.mark.parametrize("path", ["/v3/kv/put", "/v3/watch"])
async def test_a_client_that_leaves_within_its_request(client, address, app, path, caplog):
    other = await Client.connect(address)
    other.begin(path)
    other.more('{"key":"YQ=="' + "}" * (path != "/v3/watch"))
    other.writer.write_eof()
    await asyncio.wait_for(other.reader.read(), PATIENCE)
    await other.close()
    assert "kvs" not in (await ask(client, "/v3/kv/range", {"key": "YQ=="}))[1]
    assert not any(app.statistics().values())
    assert not caplog.records


async def test_keep_alive(client: Client) -> None:
    await ask(client, "/v3/lease/grant", {"ID": 5, "TTL": 60})
    client.ask("/v3/lease/keepalive", '{"ID":"5"}{"ID":6}')
    assert (await client.next())["result"]["TTL"] == "60"
    assert "TTL" not in (await client.next())["result"]
    assert await client.reader.readuntil(b"0\r\n\r\n")
    status, answer = await ask(client, "/v3/lease/keepalive", "what")  # on the same connection
    assert (status, answer["code"]) == (500, 2)


@pytest.mark.parametrize("how", ["closes", "resets"])
@pytest.mark.parametrize("path", ["/v3/lock/lock", "/v3/watch"])
async def test_a_client_that_leaves(address: str, app: GrpcApp, path: str, how: str) -> None:
    client = await Client.connect(address)
    await ask(client, "/v3/lock/lock", {"name": text("lock")})
    client.ask(path, {"name": text("lock"), "create_request": {"key": "YQ=="}})
    await wait_calls(app, some=True)
    if how == "resets":
        connection = client.writer.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    await client.close()
    await wait_calls(app, some=False)
    assert app.counts.failed[next(reversed(app.counts.started)), 1] == 1


async def test_a_call_ends_with_the_task_that_waits_for_it(client: Client, app: GrpcApp) -> None:
    """As when the server stops."""
    body = {"name": text("lock")}
    await ask(client, "/v3/lock/lock", body)
    events = asyncio.Queue()
    events.put_nowait({"type": "http.request", "body": json.dumps(body).encode()})
    scope = {"path": "/v3/lock/lock", "method": "POST", "headers": []}
    task = asyncio.create_task(app.http(scope, events.get, None))
    await wait_calls(app, some=True)
    task.cancel()
    await wait_calls(app, some=False)
    assert task.cancelled()


async def test_a_reader_that_stops_is_cut(address: str, app: GrpcApp) -> None:
    client, writer = await Client.connect(address), await Client.connect(address)
    client.ask("/v3/watch", {"create_request": {"key": "YQ=="}})
    assert (await client.next())["result"]["created"] is True
    body = {"key": "YQ==", "value": b64encode(bytes(LIMIT - 1000)).decode()}
    for _ in range(100):  # more than sockets hold
        await ask(writer, "/v3/kv/put", body)
    await wait_calls(app, some=False)
    with suppress(ConnectionError):
        assert not (await client.reader.read(-1)).endswith(b"\r\n0\r\n\r\n")
    await client.close()
    await writer.close()


async def test_tokens_say_who_calls_and_certificates_do_not(client: Client, app: GrpcApp) -> None:
    for path, body in (
        ("user/add", {"name": "root", "password": "pw"}),
        ("role/add", {"name": "root"}),
        ("user/grant", {"user": "root", "role": "root"}),
        ("enable", {}),
    ):
        assert (await ask(client, f"/v3/auth/{path}", body))[0] == 200
    status, answer = await ask(client, "/v3/auth/authenticate", {"name": "root", "password": "pw"})
    key = {"key": "YQ=="}
    for token in (answer["token"], f"Bearer {answer['token']}"):
        assert (await ask(client, "/v3/kv/put", key, authorization=token))[0] == 200
    status, answer = await ask(client, "/v3/kv/put", key, authorization="forged")
    assert (status, answer["error"]) == (401, "etcdserver: invalid auth token")
    answers: list[Event] = []

    async def receive() -> Event:
        return {"type": "http.request", "body": json.dumps(key).encode(), "more_body": False}

    async def send(event: Event) -> None:
        answers.append(event)

    scope = {"type": "http", "method": "POST", "path": "/v3/kv/put", "headers": []}
    await app.http({**scope, "common_name": "root"}, receive, send)
    assert answers[0]["status"] == 400
    assert b"user name is empty" in answers[1]["body"]


@pytest.mark.parametrize(
    ("origins", "origin", "allowed"),
    [
        ("*", None, "*"),
        ("*", "http://a", "*"),
        ("http://a http://b", "http://b", "http://b"),
        ("http://a", "http://b", None),
        ("http://a", None, None),
    ],
)
async def test_origins(
    client: Client, app: GrpcApp, origins: str, origin: str | None, allowed: str | None
) -> None:
    app.http = Cors(app.http, origins.split())
    headers = {} if origin is None else {"origin": origin}
    for method, path in (("POST", "/v3/kv/range"), ("OPTIONS", "/v3/kv/range"), ("GET", "/other")):
        client.ask(path, "", method=method, **headers)
        status, fields = await client.head()
        assert status == (400 if method == "POST" else 200)
        assert fields.get("access-control-allow-origin") == allowed
        assert ("access-control-allow-headers" in fields) == (allowed is not None)
        await client.reader.readexactly(int(fields.get("content-length", 0)))
