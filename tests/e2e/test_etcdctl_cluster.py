"""What etcdctl shows of the cluster, and what it is told of the services that are not built."""

import json
import subprocess
from typing import Any

import pytest

from cluster.find import find_program
from cluster.supervisor import LocalCluster
from racos.storage.identity import read_identity
from tests.mqtt.processes import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TIMEOUT = 30.0  # seconds for one command


def etcdctl(cluster: LocalCluster, *words: str, code: int = 0) -> str:
    """stdout of a command to all nodes that ends with `code`; of a failing one stderr too."""
    named = any(word.startswith("--endpoints") for word in words)
    endpoints = [] if named else [f"--endpoints={','.join(cluster.endpoints())}"]
    done = subprocess.run(
        [find_program("etcdctl"), *endpoints, *words],
        env={"ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr if code else done.stdout


def rows(table: str) -> list[list[str]]:
    lines = [line for line in table.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]


def test_endpoint_status(cluster: LocalCluster) -> None:
    etcdctl(cluster, "put", "status", "x")
    answers: list[dict[str, Any]] = json.loads(etcdctl(cluster, "endpoint", "status", "-w", "json"))
    statuses = [answer["Status"] for answer in answers]
    assert [answer["Endpoint"] for answer in answers] == cluster.endpoints()
    for status in statuses:
        assert status["version"].startswith("3.6.")
        assert status["raftIndex"] > 0
        assert status["raftTerm"] > 0
        assert status["dbSize"] >= status["dbSizeInUse"] > 0
        assert "errors" not in status
    headers = [status["header"] for status in statuses]
    assert len({header["cluster_id"] for header in headers}) == 1
    assert len({header["member_id"] for header in headers}) == 3
    (leader,) = {status["leader"] for status in statuses}
    assert leader in {header["member_id"] for header in headers}


def test_endpoint_status_as_a_table(cluster: LocalCluster) -> None:
    head, *nodes = rows(etcdctl(cluster, "endpoint", "status", "-w", "table"))
    assert head[0] == "ENDPOINT"
    assert [row[0] for row in nodes] == cluster.endpoints()
    assert [row[head.index("IS LEADER")] for row in nodes].count("true") == 1
    assert [row[head.index("ERRORS")] for row in nodes] == [""] * 3


def test_every_form_of_status_and_of_the_members(cluster: LocalCluster) -> None:
    for form in ("simple", "json", "fields", "table"):
        assert etcdctl(cluster, "endpoint", "status", "--cluster", "-w", form)
        assert etcdctl(cluster, "endpoint", "health", "--cluster", "-w", form)
        assert etcdctl(cluster, "member", "list", "-w", form)


def test_endpoint_health(cluster: LocalCluster) -> None:
    answers = json.loads(etcdctl(cluster, "endpoint", "health", "-w", "json"))
    assert sorted(answer["endpoint"] for answer in answers) == sorted(cluster.endpoints())
    assert all(answer["health"] for answer in answers)


def test_member_list(cluster: LocalCluster) -> None:
    answer = json.loads(etcdctl(cluster, "member", "list", "-w", "json"))
    members = {member["name"]: member for member in answer["members"]}
    for node in cluster.spec.nodes:
        assert members[node.name]["peerURLs"] == [node.peer_url]
        assert members[node.name]["clientURLs"] == [f"http://{node.endpoint}"]
    for each in cluster.endpoints():
        again = etcdctl(cluster, f"--endpoints={each}", "member", "list", "-w", "json")
        assert json.loads(again)["members"] == answer["members"]


def test_member_list_as_a_table(cluster: LocalCluster) -> None:
    head, *members = rows(etcdctl(cluster, "member", "list", "-w", "table"))
    assert head == ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"]
    assert sorted(row[2] for row in members) == list(cluster.names)
    assert {row[1] for row in members} == {"started"}


def test_no_alarms(cluster: LocalCluster) -> None:
    assert etcdctl(cluster, "alarm", "list") == ""
    assert etcdctl(cluster, "alarm", "disarm") == ""


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("member remove 1234", "etcdserver: member not found"),
        ("member promote 1234", "etcdserver: member not found"),
    ],
)
def test_refused_changes_of_the_members(cluster: LocalCluster, line: str, told: str) -> None:
    assert told in etcdctl(cluster, *line.split(), code=1)


@pytest.mark.parametrize("option", ["", " --learner"])
def test_a_member_that_never_started_can_leave(cluster: LocalCluster, option: str) -> None:
    """It has no vote, so nobody misses it."""
    add = f"member add x --peer-urls=http://127.0.0.1:{1 + len(option)}{option} -w json"
    member = f"{json.loads(etcdctl(cluster, *add.split()))['member']['ID']:x}"
    listed = rows(etcdctl(cluster, "member", "list", "-w", "table"))
    shown = ["unstarted", "", "true" if option else "false"]
    assert [row[1:3] + row[5:] for row in listed if row[0] == member] == [shown]
    if option:
        told = etcdctl(cluster, "member", "promote", member, code=1)
        assert "can only promote a learner member which is in sync with leader" in told
    etcdctl(cluster, "put", "while", "it is listed")
    assert "removed from cluster" in etcdctl(cluster, "member", "remove", member)
    assert member not in etcdctl(cluster, "member", "list")


def test_scripts_that_move_the_leader_before_they_stop_it_go_on(cluster: LocalCluster) -> None:
    status = json.loads(etcdctl(cluster, "endpoint", "status", "-w", "json"))
    leader = status[0]["Status"]["leader"]
    others = [each["Status"]["header"]["member_id"] for each in status]
    others.remove(leader)
    told = etcdctl(cluster, "move-leader", f"{others[0]:x}")
    assert told.startswith(f"Leadership transferred from {leader:x} to {others[0]:x}")


def test_hashes_are_equal_on_all_members(cluster: LocalCluster) -> None:
    etcdctl(cluster, "put", "hashed", "x")
    answers = json.loads(etcdctl(cluster, "endpoint", "hashkv", "-w", "json"))
    assert [answer["Endpoint"] for answer in answers] == cluster.endpoints()
    assert len({answer["HashKV"]["hash"] for answer in answers}) == 1


def test_defragmentation_answers_at_once(cluster: LocalCluster) -> None:
    told = etcdctl(cluster, "defrag")
    expected = [f"Finished defragmenting etcd member[{each}]" for each in cluster.endpoints()]
    assert told.splitlines() == expected


def test_a_dead_member_is_known_to_those_that_start_without_it() -> None:
    """Or `--cluster` would pass it over, and find all well."""
    with LocalCluster(3) as three:
        directory = three.data_path("n1")
        wait_until(
            lambda: sum(bool(each.client_urls) for each in read_identity(directory).members) == 2,
            "n1 has heard the others",
        )
        for name in three.names:
            three.stop(name)
        for name in ("n1", "n2"):
            three.start(name)
        three.wait_ready(names=("n1", "n2"))
        ask = f"--endpoints={three.endpoint('n1')}"
        told = etcdctl(
            three, ask, "--command-timeout=1s", "endpoint", "health", "--cluster", code=1
        )
        assert f"http://{three.endpoint('n3')} is unhealthy" in told
