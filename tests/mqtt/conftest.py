"""One member and one broker for the tests of this folder."""

from collections.abc import Iterator

import pytest

from cluster.supervisor import LocalCluster

from .processes import KINDS, Broker


@pytest.fixture(scope="session")
def member() -> Iterator[LocalCluster]:
    with LocalCluster(1) as running:
        yield running


@pytest.fixture(scope="session")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with Broker(tmp_path_factory.mktemp("mqtt") / "broker", KINDS[0]) as running:
        yield running
