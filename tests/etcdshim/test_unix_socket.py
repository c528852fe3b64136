"""The file of a Unix socket: there while somebody listens, and never taken from who uses it."""

import asyncio
import os
import socket
from pathlib import Path

import pytest

from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.listen import check, serve
from racos.unix_socket import listening, socket_path


@pytest.mark.parametrize(
    ("url", "path"),
    [
        ("unix:///run/racos.sock", "/run/racos.sock"),
        ("unixs:///run/racos.sock", "/run/racos.sock"),
        ("unix:/run/racos.sock", "/run/racos.sock"),
        ("unix://localhost:1234", "localhost:1234"),
        ("unix:///with%20blank", "/with blank"),
        ("http://localhost:1234", None),
    ],
)
def test_paths_of_urls(url: str, path: str | None) -> None:
    assert socket_path(url) == path


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "racos.sock"


def test_the_file_goes_with_the_listener(path: Path) -> None:
    with listening(str(path), 1), socket.socket(socket.AF_UNIX) as caller:
        caller.connect(str(path))
    assert not path.exists()


def test_a_file_that_a_crash_left_is_replaced(path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as crashed:
        crashed.bind(str(path))
    assert path.is_socket()
    with listening(str(path), 1), socket.socket(socket.AF_UNIX) as caller:
        caller.connect(str(path))


def test_one_in_use_is_left_alone(path: Path) -> None:
    with listening(str(path), 1):
        before = path.stat().st_ino
        with pytest.raises(OSError, match=f"listen unix {path}: bind: address already in use"):
            listening(str(path), 1).__enter__()
        assert path.stat().st_ino == before


def test_a_file_with_something_in_it_is_left_alone(path: Path) -> None:
    path.write_text("mine")
    with pytest.raises(OSError, match="there is a file that is no socket"):
        listening(str(path), 1).__enter__()
    assert path.read_text() == "mine"


def test_the_file_of_a_successor_stays(path: Path) -> None:
    with listening(str(path), 1):
        os.unlink(path)
        path.write_text("another's")
    assert path.exists()


def test_a_path_that_is_too_long_is_named(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="file name too long"):
        listening(str(tmp_path / ("a" * 100)), 1).__enter__()


async def empty(scope, receive, send) -> None:  # noqa: ARG001
    await send({"type": "http.response.start", "status": 204, "headers": []})
    await send({"type": "http.response.body", "body": b"", "more_body": False})


async def test_a_server_answers_there_and_tells_the_path(path: Path) -> None:
    urls, ready, stop = [f"unix://{path}"], asyncio.Event(), asyncio.Event()
    told: list[str] = []

    def on_ready(addresses) -> None:
        told.extend(addresses)
        ready.set()

    await check(urls)
    async with asyncio.TaskGroup() as group:
        group.create_task(serve(GrpcApp({}, empty), urls=urls, on_ready=on_ready, stop=stop))
        await ready.wait()
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 204")
        writer.close()
        await writer.wait_closed()
        stop.set()
    assert told == [str(path)]
