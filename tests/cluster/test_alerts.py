"""When the alerts of cluster/deploy fire, and that Prometheus takes what the dashboard asks: by
promtool, which comes with Prometheus."""

import json
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.cluster.test_deploy import DEPLOY

PROMTOOL = shutil.which("promtool")
MEMBERS = ("n1", "n2", "n3")
MINUTES = 90
GONE = "1 stale"  # what a member that does not answer has of everything but `up`
SYNCS = "etcd_disk_wal_fsync_duration_seconds_bucket"
# Of a member that is well, one value a minute.
WELL = {
    "up": "1",
    "etcd_server_has_leader": "1",
    "racos_peer_network_lost": "0",
    "racos_peer_detour": "0",
    "racos_peer_unsteady": "0",
    "racos_alarms": "0",
    "racos_audits_differing_total": "0",
    "etcd_mvcc_db_total_size_in_use_in_bytes": "100",
    "etcd_server_quota_backend_bytes": "1000",
    "racos_disk_short": "0",
    "racos_fragments_missing": "0",
    "racos_files_damaged": "0",
    "racos_fragments_corrupt": "0",
    "process_open_fds": "50",
    "process_max_fds": "1000",
}
DOWN = dict.fromkeys(WELL, GONE) | {"up": "0"}
CUT_OFF = {"etcd_server_has_leader": "0"}

pytestmark = pytest.mark.skipif(PROMTOOL is None, reason="promtool is not installed")


def promtool(*words: str | Path) -> None:
    done = subprocess.run(
        [str(PROMTOOL), *words], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def series(member: str, changed: Mapping[str, str]) -> list[dict[str, str]]:
    """What Prometheus has read of a member: a value for each minute."""
    found = []
    for name, value in {**WELL, **changed}.items():
        labels = f'job="racos",instance="{member}"'
        label = "le" if name.startswith(SYNCS) else "reason"
        more = f',{label}="{name.partition(" ")[2]}"' if " " in name else ""
        values = value if " " in value or "x" in value else f"{value}x{MINUTES}"
        found.append({"series": f"{name.split()[0]}{{{labels}{more}}}", "values": values})
    return found


@pytest.mark.parametrize(
    ("changed", "firing"),
    [
        pytest.param({}, [], id="all is well"),
        pytest.param({"n3": DOWN}, ["RacosMemberDown"], id="one is down"),
        pytest.param(
            {"n1": CUT_OFF, "n2": DOWN, "n3": DOWN},
            ["RacosMemberDown"] * 2 + ["RacosNoMajority"],
            id="one is left",
        ),
        pytest.param(
            dict.fromkeys(MEMBERS, DOWN),
            ["RacosMemberDown"] * 3 + ["RacosNoMajority"],
            id="none is left",
        ),
        pytest.param({"n1": {"racos_peer_network_lost": "1"}}, ["RacosNetworkLost"], id="network"),
        pytest.param({"n1": {"racos_peer_detour": "1"}}, ["RacosLinkBroken"], id="detour"),
        pytest.param({"n1": {"racos_peer_unsteady": "1"}}, [], id="unsteady to one"),
        pytest.param(
            {name: {"racos_peer_unsteady": "1"} for name in ("n1", "n2")},
            ["RacosMemberUnsteady"],
            id="unsteady to two",
        ),
        pytest.param({"n1": {"racos_alarms": "1"}}, ["RacosAlarm"], id="alarm"),
        pytest.param(
            {"n1": {"racos_audits_differing_total": f"0+1x{MINUTES}"}},
            ["RacosStatesDiffer"],
            id="states differ",
        ),
        pytest.param(
            {"n1": {"etcd_mvcc_db_total_size_in_use_in_bytes": "900"}},
            ["RacosDiskNearlyFull"],
            id="quota",
        ),
        pytest.param({"n1": {"etcd_server_quota_backend_bytes": "0"}}, [], id="no quota"),
        pytest.param({"n1": {"racos_disk_short": "1"}}, ["RacosDiskShort"], id="disk"),
        pytest.param({"n1": {"racos_state_lacks_room": "1"}}, ["RacosNoRoomForState"], id="state"),
        pytest.param(
            {"n1": {"racos_fragments_missing": "7"}}, ["RacosFragmentsMissing"], id="away"
        ),
        pytest.param({"n1": {"racos_copy_incomplete": "1"}}, ["RacosCopyIncomplete"], id="two"),
        pytest.param({"n1": {"racos_fragments_corrupt": "7"}}, ["RacosFragmentsDamaged"], id="rot"),
        pytest.param({"n1": {"racos_files_damaged": "1"}}, ["RacosFilesDamaged"], id="files"),
        pytest.param(
            {"n1": {f"{SYNCS} 0.512": "0", f"{SYNCS} +Inf": f"0+100x{MINUTES}"}},
            ["RacosSlowDisk"],
            id="slow disk",
        ),
        pytest.param({"n1": {"racos_disk_stalled": "1"}}, ["RacosDiskHangs"], id="disk hangs"),
        pytest.param({"n1": {"racos_straggler pauses": "1"}}, ["RacosStraggler"], id="CPU limit"),
        pytest.param({"n1": {"racos_straggler distance": "1"}}, [], id="far"),
        pytest.param({"n1": {"racos_calls_waiting": "40"}}, ["RacosOverloaded"], id="overload"),
        pytest.param({"n1": {"racos_calls_waiting": "0x79 40x10"}}, [], id="a crowd"),
        pytest.param(
            {"n1": {"process_open_fds": "900"}}, ["RacosFewDescriptors"], id="descriptors"
        ),
    ],
)
def test_alerts_that_fire(
    changed: Mapping[str, Mapping[str, str]], firing: list[str], tmp_path: Path
) -> None:
    expected = [
        {"labels": f'{{alertname="{name}"}}', "value": firing.count(name)}
        for name in sorted(set(firing))
    ]
    question = {
        "expr": 'sort(count by (alertname) (ALERTS{alertstate="firing"}))',
        "eval_time": f"{MINUTES - 5}m",
        "exp_samples": expected,
    }
    test: dict[str, Any] = {
        "interval": "1m",
        "input_series": [each for name in MEMBERS for each in series(name, changed.get(name, {}))],
        "promql_expr_test": [question],
    }
    file = tmp_path / "test.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(DEPLOY / "alerts.yaml")], "tests": [test]}))
    promtool("test", "rules", file)


def test_prometheus_takes_the_configuration_of_the_manual(tmp_path: Path) -> None:
    manual = (DEPLOY.parents[1] / "docs" / "service.md").read_text()
    (block,) = re.findall(r"^```yaml\n(.*?)^```", manual, re.M | re.S)
    (tmp_path / "prometheus.yml").write_text(block)
    shutil.copy(DEPLOY / "alerts.yaml", tmp_path)
    promtool("check", "config", tmp_path / "prometheus.yml")


def test_prometheus_takes_the_questions_of_the_dashboard(tmp_path: Path) -> None:
    panels = json.loads((DEPLOY / "dashboard.json").read_text())["panels"]
    rules = [
        {"record": f"panel:{panel['id']}", "expr": target["expr"].replace("$__rate_interval", "1m")}
        for panel in panels
        for target in panel["targets"]
    ]
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", file)
