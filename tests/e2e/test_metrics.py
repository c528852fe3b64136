"""etcd's dashboards and alerts find what they read: names, types, words and labels as in etcd."""

import re
import time

import pytest

from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.e2e.test_plain_http import ask

pytestmark = [pytest.mark.process, pytest.mark.slow]

# What the alerts and the dashboard that etcd publishes read, besides the process's own figures.
READ_BY_ETCD = re.findall(
    r"\S+",
    """
    etcd_cluster_version etcd_disk_backend_commit_duration_seconds_bucket
    etcd_disk_backend_defrag_duration_seconds_bucket etcd_disk_wal_fsync_duration_seconds_bucket
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
    etcd_network_peer_received_bytes_total etcd_network_peer_round_trip_time_seconds_bucket
    etcd_network_peer_sent_bytes_total etcd_network_peer_sent_failures_total
    etcd_server_has_leader etcd_server_id etcd_server_leader_changes_seen_total
    etcd_server_proposals_applied_total etcd_server_proposals_committed_total
    etcd_server_proposals_failed_total etcd_server_proposals_pending
    etcd_server_quota_backend_bytes grpc_server_handled_total grpc_server_started_total
    """,
)


def described(text: str) -> dict[str, tuple[str, str]]:
    """Type and help by name."""
    helps = dict(re.findall(r"^# HELP (\S+) (.*)$", text, flags=re.MULTILINE))
    types = dict(re.findall(r"^# TYPE (\S+) (.*)$", text, flags=re.MULTILINE))
    return {name: (types[name], helps[name]) for name in helps}


def labels(text: str) -> dict[str, set[str]]:
    """Names of labels, and the bounds of buckets, by name."""
    found: dict[str, set[str]] = {}
    for name, inside in re.findall(r"^(\w+)\{(.*)\} ", text, flags=re.MULTILINE):
        bounds = re.findall(r'le="[^"]*"', inside)
        found.setdefault(name, set()).update(re.findall(r'(\w+)="', inside), bounds)
    return found


def value(endpoint: str, sample: str) -> float:
    (line,) = (
        line for line in ask(endpoint, "/metrics")[1].splitlines() if line.startswith(f"{sample} ")
    )
    return float(line.rpartition(" ")[2])


def test_what_both_have_is_described_alike(cluster: LocalCluster, stock: EtcdCluster) -> None:
    ours, theirs = (ask(each.endpoints()[0], "/metrics")[1] for each in (cluster, stock))
    own, stock_own = described(ours), described(theirs)
    both = own.keys() & stock_own.keys()
    assert len(both) > 40
    assert "etcd_debugging_mvcc_slow_watcher_total" in both
    assert {name: own[name] for name in both} == {name: stock_own[name] for name in both}
    own_labels, stock_labels = labels(ours), labels(theirs)
    for name in own_labels.keys() & stock_labels.keys():
        assert own_labels[name] == stock_labels[name], name


def test_what_etcds_alerts_read_is_there(cluster: LocalCluster) -> None:
    text = ask(cluster.endpoints()[0], "/metrics")[1]
    assert [name for name in READ_BY_ETCD if not re.search(rf"^{name}[ {{]", text, re.M)] == []


def test_whole_numbers_are_written_as_etcd_writes_them(
    cluster: LocalCluster, stock: EtcdCluster
) -> None:
    """Scripts compare them as text, or with the shell's `-eq`."""
    for each in (stock, cluster):
        text = ask(each.endpoints()[0], "/metrics")[1]
        assert "\netcd_server_has_leader 1\n" in text
        assert re.findall(r"^(?:etcd|grpc|os|process)_.*\.0$", text, re.MULTILINE) == []
    assert "\nracos_votes 1.0\n" in text


def test_calls_are_counted(cluster: LocalCluster) -> None:
    endpoint = cluster.endpoints()[0]
    method = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    samples = {
        f'grpc_server_handled_total{{grpc_code="OK",{method}}}': 2,
        f'grpc_server_handled_total{{grpc_code="InvalidArgument",{method}}}': 1,
        f"grpc_server_started_total{{{method}}}": 3,
        "etcd_mvcc_put_total": 2,
        "etcd_server_health_success": 1,
    }
    with channel(endpoint) as opened:
        client = Client(opened)

        def refuse() -> None:
            with pytest.raises(Exception, match="key is not provided"):
                client.put(key=b"")

        refuse()
        before = {sample: value(endpoint, sample) for sample in samples}
        for key in (b"metrics/a", b"metrics/b"):
            client.put(key=key, value=b"v")
        refuse()
    assert ask(endpoint, "/health")[0] == 200
    after = {sample: value(endpoint, sample) for sample in samples}
    assert {sample: after[sample] - before[sample] for sample in samples} == samples


def test_how_long_calls_take_is_told_on_demand(cluster: LocalCluster) -> None:
    name = "grpc_server_handling_seconds"
    assert name not in ask(cluster.endpoints()[0], "/metrics")[1]
    method = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    told = []
    for kind in (LocalCluster, EtcdCluster):
        with kind(1, flags=("--metrics=extensive",)) as running:
            (endpoint,) = running.endpoints()
            with channel(endpoint) as opened:
                begun = time.monotonic()
                for _ in range(7):
                    Client(opened).put(key=b"k", value=b"v")
                seconds = time.monotonic() - begun
            assert value(endpoint, f"{name}_count{{{method}}}") == 7
            assert 0 < value(endpoint, f"{name}_sum{{{method}}}") < seconds
            text = ask(endpoint, "/metrics")[1]
            told.append((described(text)[name], labels(text)[f"{name}_bucket"]))
    assert told[0] == told[1]
