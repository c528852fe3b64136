"""What is in cluster/deploy: manifests that Kubernetes takes, whose command lines start members;
alerts and a dashboard whose metrics there are."""

import json
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from kubernetes_validate import validate

from cluster.spec import free_ports
from racos.node.settings.config import parse

DEPLOY = Path(__file__).parents[2] / "cluster" / "deploy"
KUBERNETES = "1.33"
# Of PromQL, in the expressions here.
WORDS = {
    "bool", "by", "histogram_quantile", "increase", "instance", "job", "le", "max", "or", "rate",
    "sum", "vector", "grpc_code", "grpc_method", "grpc_type", "up", "avg_over_time", "reason",
    "member",
}  # fmt: skip


def manifests() -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()))


def member_container() -> dict[str, Any]:
    (stateful,) = (each for each in manifests() if each["kind"] == "StatefulSet")
    (container,) = stateful["spec"]["template"]["spec"]["containers"]
    assert isinstance(container, dict)
    return container


def test_every_manifest_is_what_kubernetes_takes() -> None:
    kinds = []
    for manifest in manifests():
        validate(manifest, KUBERNETES, strict=True)
        kinds.append(manifest["kind"])
    assert kinds == ["Service", "Service", "PodDisruptionBudget", "StatefulSet"]


def test_the_image_sets_no_variable_that_a_flag_of_the_manifests_contradicts() -> None:
    image = (DEPLOY / "Containerfile").read_text()
    variables = dict(re.findall(r"^(?:ENV|\s).*?\b(ETCD_\w+)[= ](\S+)", image, re.M))
    words = [word.replace("$(NAME)", "racos-0") for word in member_container()["args"]]
    assert words[0] == "serve"
    assert parse(words[1:], variables).data_dir == Path("/data/member")


def test_the_manual_says_what_to_do_for_each_alert() -> None:
    groups = yaml.safe_load((DEPLOY / "alerts.yaml").read_text())["groups"]
    manual = (DEPLOY.parents[1] / "docs" / "alerts.md").read_text()
    named = re.findall(r"^\| (Racos\w+) \|", manual, re.M)
    assert named == [rule["alert"] for group in groups for rule in group["rules"]]


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[str]]:
    with running(manifests(), tmp_path_factory.mktemp("members")) as urls:
        yield urls


@contextmanager
def running(all_manifests: list[dict[str, Any]], directory: Path) -> Iterator[list[str]]:
    """The containers of the stateful set as processes here: other addresses and directories, the
    same command lines otherwise. Gives the URL that each member's probes ask."""
    (stateful,) = (each for each in all_manifests if each["kind"] == "StatefulSet")
    names = [f"{stateful['metadata']['name']}-{i}" for i in range(stateful["spec"]["replicas"])]
    (container,) = stateful["spec"]["template"]["spec"]["containers"]
    own = {port["name"]: port["containerPort"] for port in container["ports"]}
    probed = own[container["readinessProbe"]["httpGet"]["port"]]
    processes, urls = [], []
    free = free_ports(len(own) * len(names))
    ports = {name: {port: free.pop() for port in own.values()} for name in names}
    try:
        for name in names:
            words = " ".join(container["args"]).replace("$(NAME)", name)
            for port, here in ports[name].items():
                words = words.replace(f"0.0.0.0:{port}", f"127.0.0.1:{here}")
            for other, its in ports.items():
                host = f"{other}.{stateful['spec']['serviceName']}"
                for port, here in its.items():
                    words = words.replace(f"{host}:{port}", f"127.0.0.1:{here}")
            # No address is left that is not of this test. Before the directory: it may have digits.
            assert not re.search(r":\d", re.sub(r"127\.0\.0\.1:\d+", "", words))
            words = words.replace("/data/", f"{directory}/{name}-")
            words = words.replace("/tls/", f"{directory}/")
            command = [sys.executable, "-P", "-m", "racos_cluster.cli", *words.split()]
            processes.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))
            urls.append(f"http://127.0.0.1:{ports[name][probed]}")
        yield urls
    finally:
        for process in processes:
            process.terminate()
        assert [process.wait(30) for process in processes] == [0] * len(processes)


def ask(url: str, seconds: float = 40) -> str:
    """As a probe does: again until it answers."""
    end = time.monotonic() + seconds
    while True:
        try:
            with urllib.request.urlopen(url, timeout=5) as answer:
                return str(answer.read().decode())
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.2)


@pytest.mark.slow
@pytest.mark.process
def test_the_members_become_ready(members: list[str]) -> None:
    container = member_container()
    for member in members:
        for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
            assert "ok" in ask(member + container[probe]["httpGet"]["path"])


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("file", ["alerts.yaml", "dashboard.json"])
def test_alerts_and_dashboard_read_what_there_is(members: list[str], file: str) -> None:
    text = (DEPLOY / file).read_text()
    if file == "alerts.yaml":
        expressions = [
            rule["expr"] for group in yaml.safe_load(text)["groups"] for rule in group["rules"]
        ]
    else:
        expressions = [
            target["expr"] for panel in json.loads(text)["panels"] for target in panel["targets"]
        ]
    offered = set(re.findall(r"^([a-z_]+)", ask(f"{members[0]}/metrics"), re.M))
    for expression in expressions:
        plain = re.sub(r'"[^"]*"|\[\$?\w+\]', "", expression)
        wanted = set(re.findall(r"[a-z_]{2,}", plain)) - WORDS
        assert wanted or "up" in plain
        assert wanted <= offered, expression
