"""A server for the tests of one module, and one real cluster for all that need one."""

from collections.abc import Iterator

import pytest

from cluster.supervisor import LocalCluster
from tests.compat.endpoints import memory_server


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with memory_server() as bound:
        yield bound


@pytest.fixture(scope="session")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3) as running:
        yield running
