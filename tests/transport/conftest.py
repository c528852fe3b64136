"""Every asynchronous test here runs on uvloop, production's, and on the standard loop of 3.11."""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Callable, Iterator

import pytest
import uvloop


@pytest.hookimpl(optionalhook=True)
def pytest_asyncio_loop_factories() -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    # From 3.12 on its `writelines` has had faults: it never paused, or never got past empty parts.
    if sys.version_info >= (3, 12):
        return {"uvloop": uvloop.new_event_loop}
    return {"asyncio": asyncio.new_event_loop, "uvloop": uvloop.new_event_loop}


@pytest.fixture(autouse=True)
def _no_socket_left_open() -> Iterator[None]:
    """One that is fails the test that left it, and not some later one."""
    yield
    gc.collect()
