"""The JSON gateway of a real etcd and ours: the same bodies have the same status and answer.

Ids and terms are left out. Revisions are written `@N` and compared from where a test began.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPResponse
from typing import Any, NamedTuple

import pytest

from tests.compat.endpoints import memory_server, real_etcd
from tests.compat.search import version

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE_S = 20.0
IS_NEW = version() >= (3, 6)
IDENTITIES = {"cluster_id", "member_id", "raft_term"}
REVISIONS = {"revision", "create_revision", "mod_revision", "compact_revision", "rev"}
FOO, BAR, ALL = "Zm9v", "YmFy", "AA=="


def text(key: str) -> str:
    return b64encode(key.encode()).decode()


class Gateway:
    """One server's, over one connection as long as that lasts."""

    def __init__(self, address: str) -> None:
        self.address = address
        self._connection = self.connect()
        self.base = 0

    def connect(self) -> HTTPConnection:
        return HTTPConnection(self.address, timeout=PATIENCE_S)

    def close(self) -> None:
        self._connection.close()

    def begin(self) -> None:
        """No keys, and revisions counted from here."""
        everything = {"key": ALL, "range_end": ALL}
        self.ask("kv/put", {"key": ALL}, {})
        _, answer = self.ask("kv/deleterange", everything, {})
        self.base += int(answer["header"]["revision"])

    def ask(self, path: str, body: Any, headers: dict[str, str]) -> tuple[int, Any]:
        answer = self.open(self._connection, path, body, headers)
        return answer.status, self.plain(answer.read())

    def open(
        self, connection: HTTPConnection, path: str, body: Any, headers: dict[str, str]
    ) -> HTTPResponse:
        sent = body if isinstance(body, str) else json.dumps(body)
        for number in range(9):
            sent = sent.replace(f"@{number}", str(self.base + number))
        connection.request("POST", f"/v3/{path}", sent, headers)
        return connection.getresponse()

    def plain(self, answer: bytes) -> Any:
        """What must be the same: of each line of a stream, or of the whole."""
        try:
            found = [self._compared(json.loads(line)) for line in answer.splitlines()]
        except json.JSONDecodeError:
            return answer
        return found[0] if len(found) == 1 else found

    def _compared(self, value: Any) -> Any:
        if isinstance(value, list):
            return [self._compared(each) for each in value]
        if not isinstance(value, dict):
            return value
        if "message" in value:  # an error: versions of etcd word it with more fields or fewer
            return {"code": value.get("grpc_code", value.get("code")), "message": value["message"]}
        return {
            name: str(int(each) - self.base) if name in REVISIONS else self._compared(each)
            for name, each in value.items()
            if name not in IDENTITIES
        }


class Both(NamedTuple):
    etcd: Gateway
    ours: Gateway

    def ask(self, path: str, body: Any = "", **headers: str) -> tuple[int, Any]:
        """Status and answer of both, which must be equal."""
        expected, answer = (each.ask(path, body, headers) for each in self)
        assert answer == expected, f"{path} {body}"
        return answer

    def well(self, path: str, body: Any = "", **headers: str) -> Any:
        status, answer = self.ask(path, body, **headers)
        assert status == 200, answer
        return answer


@pytest.fixture
def both(etcd_address: str, our_address: str) -> Iterator[Both]:
    found = Both(Gateway(etcd_address), Gateway(our_address))
    for each in found:
        each.begin()
    yield found
    for each in found:
        each.close()


def test_the_lines_of_etcds_guide(both: Both) -> None:
    both.well("kv/put", '{"key": "Zm9v", "value": "YmFy"}')
    assert both.well("kv/range", '{"key": "Zm9v"}')["kvs"][0]["value"] == BAR
    assert both.well("kv/range", '{"key": "Zm9v", "range_end": "Zm9w"}')["count"] == "1"
    assert both.well(
        "kv/txn",
        '{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"@1"}],'
        '"success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}}]}',
    )["succeeded"]
    assert both.well(
        "kv/txn",
        '{"compare":[{"version":"2","result":"EQUAL","target":"VERSION","key":"Zm9v"}],'
        '"success":[{"requestRange":{"key":"Zm9v"}}]}',
    )["succeeded"]


def test_what_patroni_sends(both: Both) -> None:
    status = both.ours.connect()
    status.request("GET", "/version")
    version = json.loads(status.getresponse().read())
    assert {"etcdserver", "etcdcluster"} <= version.keys()
    status.close()
    for each in both:
        _, members = each.ask("cluster/member/list", {}, {})
        assert all({"ID", "name"} <= member.keys() for member in members["members"])
    lease, leader = "1234", text("/service/demo/leader")
    both.well("lease/grant", {"TTL": 30, "ID": lease})
    both.well("lease/keepalive", {"ID": lease})
    both.well("kv/put", {"key": text("/service/demo/members/a"), "value": BAR, "lease": lease})
    take = {
        "compare": [{"target": "CREATE", "create_revision": "0", "key": leader}],
        "success": [{"request_put": {"key": leader, "value": FOO, "lease": lease}}],
        "failure": [],
    }
    assert both.well("kv/txn", take)["succeeded"]
    assert "succeeded" not in both.well("kv/txn", take)
    keep = {
        "compare": [{"target": "VALUE", "value": FOO, "key": leader}],
        "success": [{"request_delete_range": {"key": leader}}],
        "failure": [{"request_range": {"key": leader}}],
    }
    assert both.well("kv/txn", keep)["succeeded"]
    assert "succeeded" not in both.well("kv/txn", keep)
    prefix = {"key": text("/service/demo/"), "range_end": text("/service/demo0")}
    assert both.well("kv/range", {**prefix, "serializable": True})["count"] == "1"
    both.well("lease/revoke", {"ID": lease})
    assert both.ask("kv/put", {"key": FOO, "lease": lease})[0] == 404


def test_watch(both: Both) -> None:
    body = {"create_request": {"key": FOO, "range_end": "Zm9w", "progress_notify": True,
                               "prev_kv": True, "start_revision": "@1"}}  # fmt: skip
    connections = [each.connect() for each in both]
    streams = [
        each.open(connection, "watch", body, {})
        for each, connection in zip(both, connections, strict=True)
    ]

    def following() -> Any:
        expected, line = (
            each.plain(stream.readline()) for each, stream in zip(both, streams, strict=True)
        )
        assert line == expected
        return line["result"]

    assert following()["created"]
    both.well("kv/put", {"key": FOO, "value": BAR})
    assert following()["events"][0]["kv"]["value"] == BAR
    both.well("kv/deleterange", {"key": FOO})
    assert following()["events"][0]["type"] == "DELETE"
    for connection in connections:
        connection.close()


def test_a_stream_that_ends_with_an_error(both: Both) -> None:
    body = {"create_request": {"key": FOO}}
    lines = [each.ask("watch", body, {"grpc-timeout": "300m"}) for each in both]
    (status, (created, theirs)), (own_status, (own_created, own)) = lines
    assert (own_status, own_created) == (status, created)
    # Which code and text etcd gives is a race in it; later versions also call it `code`.
    assert own["error"].keys() == theirs["error"].keys() | {"code"}
    assert own["error"]["message"] == "context deadline exceeded"
    assert theirs["error"]["message"].endswith(("context deadline exceeded", "code: CANCEL"))


def test_lock_and_election(both: Both) -> None:
    both.well("lease/grant", {"TTL": 60, "ID": "77"})
    key = both.well("lock/lock", {"name": FOO, "lease": "77"})["key"]
    assert key == text("foo/4d")
    both.well("lock/unlock", {"key": key})
    leader = both.well("election/campaign", {"name": BAR, "value": FOO, "lease": "77"})["leader"]
    assert both.well("election/leader", {"name": BAR})["kv"]["value"] == FOO
    both.well("election/resign", {"leader": {**leader, "rev": f"@{leader['rev']}"}})
    assert both.ask("election/leader", {"name": BAR})[0] == 500
    both.well("lease/revoke", {"ID": "77"})


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("kv/range", ""),
        ("kv/range", '{"key":"Zm9v"'),
        ("kv/range", '{"key":"Zm9v","revision":"@8"}'),
        ("kv/put", '{"key":"Zm9v","value":"' + "A" * 2_400_000 + '"}'),
        ("kv/put", '{"key":"Zm9v","value":"' + "A" * 4_400_000 + '"}'),
        ("lease/grant", {"TTL": 10**10}),
        ("lease/revoke", {"ID": 99}),
        ("auth/enable", {}),
        ("auth/role/get", {"role": "none"}),
    ],
    ids=lambda value: str(value)[:30],
)
def test_refusals(both: Both, path: str, body: Any) -> None:
    status, _ = both.ask(path, body)
    assert status >= 400


@pytest.mark.skipif(IS_NEW, reason="worded otherwise since 3.6: see docs/differences.md")
@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("kv/range", "[]"),
        ("kv/range", "7"),
        ("kv/range", '{"key":"hello world"}'),
        ("kv/range", '{"key":"Zm9vYg="}'),
        ("kv/range", '{"key":7}'),
        ("lease/keepalive", "what"),
        ("unknown", "{}"),
    ],
)
def test_refusals_in_the_words_of_old(both: Both, path: str, body: str) -> None:
    status, _ = both.ask(path, body)
    assert status >= 400


@pytest.mark.parametrize(
    "body",
    [
        "[]",
        "7",
        "nonsense",
        '{"key":"hello world"}',
        '{"key":7}',
        '{"key":"Zm9v","limit":1.5}',
        pytest.param(
            '{"key":"Zm9v","sort_order":"UP"}', marks=pytest.mark.skipif(IS_NEW, reason="as above")
        ),
    ],
)
def test_refusals_in_other_words(both: Both, body: str) -> None:
    answers = [each.ask("kv/range", body, {}) for each in both]
    assert [(status, answer["code"]) for status, answer in answers] == [(400, 3)] * 2


@pytest.fixture(scope="module")
def alone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Both]:
    """Two whose callers will be asked who they are."""
    with real_etcd(tmp_path_factory.mktemp("etcd") / "data") as theirs, memory_server() as own:
        found = Both(Gateway(theirs), Gateway(own))
        yield found
        for each in found:
            each.close()


def test_users(alone: Both) -> None:
    alone.well("auth/user/add", '{"name": "root", "password": "pass"}')
    alone.well("auth/role/add", '{"name": "root"}')
    alone.well("auth/user/grant", '{"user": "root", "role": "root"}')
    alone.well("auth/enable", "{}")
    assert alone.ask("kv/put", {"key": FOO})[0] == 400
    assert alone.ask("kv/put", {"key": FOO}, authorization="forged")[0] == 401
    assert alone.ask("auth/authenticate", {"name": "root", "password": "no"})[0] == 400
    for each in alone:
        _, answer = each.ask("auth/authenticate", '{"name": "root", "password": "pass"}', {})
        status, _ = each.ask("kv/put", {"key": FOO}, {"Authorization": answer["token"]})
        assert status == 200
