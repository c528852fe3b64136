"""Every asynchronous test here runs on uvloop, production's, and on the standard loop."""

import asyncio
import gc
from collections.abc import Callable, Iterator

import pytest
import uvloop


@pytest.hookimpl(optionalhook=True)
def pytest_asyncio_loop_factories() -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"asyncio": asyncio.new_event_loop, "uvloop": uvloop.new_event_loop}


@pytest.fixture(autouse=True)
def _no_socket_left_open() -> Iterator[None]:
    """One that is fails the test that left it, and not some later one."""
    yield
    gc.collect()
