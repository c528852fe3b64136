"""What each process that runs tests needs: own ports, signals that work, quiet, quick nodes."""

import gc
import inspect
import os
import signal
import socket

import pytest
from hypothesis import given, strategies

from cluster.spec import PORTS_VARIABLE, port_range
from tests import forks
from tests.robustness.campaign import amount
from tests.timing import machine

FIXED_PORTS_START = 23790  # the members in tests/data expect each other from there on
# They are about starting and finding processes, or about what these cost.
NEVER_FORKED = ("tests/cluster/", "tests/bench/", "tests/docs/")
# Their time is simulated, but for a module that has imported one of these.
SIMULATED = tuple(f"tests/{name}/" for name in ("core", "mvcc", "node", "queue", "sim"))
CLOCKS = {"asyncio", "given", "settings", "threading", "time"}

worker = os.environ.get("PYTEST_XDIST_WORKER", "")
if worker and PORTS_VARIABLE not in os.environ:
    number, count = int(worker.removeprefix("gw")), int(os.environ["PYTEST_XDIST_WORKER_COUNT"])
    first, end = port_range()
    size = (min(end, FIXED_PORTS_START) - first) // count
    os.environ[PORTS_VARIABLE] = f"{first + number * size}-{first + (number + 1) * size - 1}"

# A shell starts what runs in the background with SIGINT ignored, and so would be all programs that
# tests start and interrupt. A handler is not inherited.
if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_sessionstart(session):
    """For each test a worker's pytest-rerunfailures writes twice to the controller, and then reads.
    With Nagle's algorithm that takes 40 ms, far longer than most tests."""
    connection = getattr(getattr(session.config, "failures_db", None), "sock", None)
    if worker and connection is not None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def pytest_itemcollected(item):
    if (
        item.nodeid.startswith(SIMULATED)
        and CLOCKS.isdisjoint(vars(item.module))
        and not inspect.iscoroutinefunction(item.obj)
        and item.get_closest_marker("process") is None
    ):
        item.add_marker(pytest.mark.timeless)


def pytest_collection_finish():
    """To look through all tests and modules for garbage stops this process for half a second, which
    a test that is a client would take for the cluster's silence."""
    # At its first use Hypothesis asks the collector who holds its generator, and warns if it finds
    # nobody. The collector does not look into what is frozen.
    given(strategies.none())(lambda _: None)()
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    forks.use(forks=amount(not item.nodeid.startswith(NEVER_FORKED), False))


def pytest_unconfigure():
    forks.close()


@pytest.fixture(autouse=bool(worker))
def _alone_if_repeated(request, tmp_path_factory):
    """The same neighbour would make a test too slow a second and a third time."""
    is_repeated = getattr(request.node, "execution_count", 1) > 1
    with machine(tmp_path_factory.getbasetemp().parent, alone=is_repeated):
        yield
