"""Kubernetes' own API server and controllers keep their objects in a cluster of three."""

import itertools
import random
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http import HTTPStatus
from threading import Event

import pytest

from cluster.members import add
from cluster.supervisor import LocalCluster
from tests.cluster.test_deploy import manifests
from tests.e2e.kubernetes import API_SERVER, PATIENCE_S, ApiServer, Refused, wait

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(API_SERVER is None, reason="kube-apiserver is not installed"),
]

NAMESPACES = "/api/v1/namespaces"
SIZES = (10, 6000, 200_000)  # kept whole, coded, and coded in place
GROUPS = {"Service": "api/v1", "PodDisruptionBudget": "apis/policy/v1"}
WRITERS = 4


@pytest.fixture(scope="module")
def store() -> Iterator[LocalCluster]:
    with LocalCluster(3, tls=True) as running:
        yield running


@pytest.fixture(scope="module")
def api(store, tmp_path_factory) -> Iterator[ApiServer]:
    """Lists and watches of secrets go to the store, the others to the server's cache."""
    flags = ["--event-ttl=2s", "--watch-cache-sizes=secrets#0"]
    server = ApiServer(tmp_path_factory.mktemp("kubernetes"), store, flags)
    with server.running():
        yield server


@pytest.fixture
def space(api) -> str:
    """The path of a new namespace."""
    made = api.call("POST", NAMESPACES, {"metadata": {"generateName": "test-"}})
    return f"{NAMESPACES}/{made['metadata']['name']}"


def secret(name: str, size: int) -> dict:
    return {"metadata": {"name": name}, "stringData": {"a": random.randbytes(size // 2).hex()}}


def by_name(objects) -> dict:
    return {each["metadata"]["name"]: each["data"] for each in objects}


def listed(api: ApiServer, path: str) -> dict:
    """In pages."""
    found, rest = [], ""
    while rest is not None:
        page = api.call("GET", f"{path}?limit=20&continue={rest}")
        found += page["items"]
        rest = page["metadata"].get("continue")
    return by_name(found)


class Writers:
    """Create secrets all the time."""

    def __init__(self, api: ApiServer, path: str) -> None:
        self.made: dict = {}
        self.refusals: list[str] = []
        self._api, self._path = api, path
        self._numbers = itertools.count()
        self._stop = Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(WRITERS) as threads:
            writing = [threads.submit(self._write) for _ in range(WRITERS)]
            try:
                yield
            finally:
                self._stop.set()
            for each in writing:
                each.result()

    def more(self) -> None:
        wanted = len(self.made) + 5 * WRITERS
        wait(lambda: len(self.made) >= wanted, "more secrets")

    def _write(self) -> None:
        while not self._stop.wait(0.02):
            number = next(self._numbers)
            try:
                made = self._api.call("POST", self._path, secret(f"s{number}", SIZES[number % 3]))
            except Refused as refusal:
                self.refusals.append(str(refusal))
            else:
                self.made |= by_name([made])


def test_controllers_make_pods_and_empty_a_namespace(api, space) -> None:
    """Of our own manifests. A pod that waits for a machine is a pod all the same."""
    with api.controllers("--leader-elect=false"):
        for manifest in manifests():
            group = GROUPS.get(manifest["kind"], "apis/apps/v1")
            path = space.replace("api/v1", group)
            api.call("POST", f"{path}/{manifest['kind'].lower()}s", manifest)
        wait(lambda: len(api.call("GET", f"{space}/pods")["items"]) == 3, "3 pods")
        api.call("DELETE", space)
        wait(lambda: is_gone(api, space), "the end of the namespace")
    assert api.call("GET", "/api/v1/persistentvolumeclaims")["items"] == []


def is_gone(api: ApiServer, path: str) -> bool:
    try:
        api.call("GET", path)
    except Refused as refusal:
        return refusal.status == HTTPStatus.NOT_FOUND
    return False


def test_events_end_with_their_lease(api, space) -> None:
    about = {"namespace": space.rpartition("/")[2]}
    begun = time.monotonic()
    api.call("POST", f"{space}/events", {"metadata": {"name": "e"}, "involvedObject": about})
    wait(lambda: is_gone(api, f"{space}/events/e"), "the end of the event")
    assert time.monotonic() - begun > 1


def test_the_newest_list_comes_from_the_servers_cache(api, space) -> None:
    """It asks for the progress of its watch, if the store's version says that it may."""
    api.call("POST", f"{space}/secrets", secret("moves-the-revision", 10))
    assert api.call("GET", f"{space}/podtemplates")["items"] == []
    counted = r'apiserver_watch_cache_consistent_read_total\{(.*"podtemplates".*)\}'
    (labels,) = re.findall(counted, api.text("GET", "/metrics"))
    assert 'fallback="false"' in labels
    assert 'success="true"' in labels


def test_nothing_is_lost_or_told_twice_while_members_are_killed(api, store, space) -> None:
    path = f"{space}/secrets"
    before = api.call("GET", path)["metadata"]["resourceVersion"]
    writers = Writers(api, path)
    with api.watch(path, before) as events:
        with writers.running():
            for name in store.names:
                writers.more()
                store.kill(name)
                writers.more()
                store.start(name)
                store.wait_ready()
        there = listed(api, path)
        told = [event["object"] for event in itertools.islice(events, len(there))]
    assert writers.made.items() <= there.items()
    assert len(there) <= len(writers.made) + len(writers.refusals)
    assert by_name(told) == there


def test_no_request_fails_while_members_are_restarted_in_order(api, store, space) -> None:
    writers = Writers(api, f"{space}/secrets")
    with writers.running():
        for name in store.names:
            writers.more()
            store.stop(name)
            store.start(name)
            store.wait_ready()
        writers.more()
    assert writers.refusals == []
    assert listed(api, f"{space}/secrets") == writers.made


def test_no_request_fails_for_a_member_without_a_vote(tmp_path) -> None:
    """As one that was removed, and still hands over its large values."""
    with LocalCluster(1) as store:
        add(store, 1, PATIENCE_S)
        api = ApiServer(tmp_path, store)
        writers = Writers(api, f"{NAMESPACES}/default/secrets")
        with api.running():
            wait(lambda: not is_gone(api, f"{NAMESPACES}/default"), "the namespace")
            with writers.running():
                writers.more()
    assert writers.refusals == []
