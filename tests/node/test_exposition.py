"""Metrics as text: the library's, but for the places where etcd writes them otherwise."""

from types import SimpleNamespace

import pytest
from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.parser import text_string_to_metric_families

from racos.node.monitoring.exposition import text_of

NAMES = ["n1", "", 'a"} 1\nracos_alarms 7', "back\\slash\\n", "ends with \\", "zażółć", "1.0"]


def labelled(name):
    family = GaugeMetricFamily("racos_lane_off", 'Two\nlines \\ "here".', labels=["member", "lane"])
    family.add_metric([name, "0"], 1)
    return family


@pytest.mark.parametrize(
    "value", [0, True, -1, 0.25, 10**7, 123456789.5, 1e-9, 2**63, float("inf")]
)
def test_it_is_what_the_library_writes(value):
    families = [
        CounterMetricFamily("racos_counted", "A counter.", value),
        GaugeMetricFamily("racos_gauged", "A gauge.", value),
        GaugeMetricFamily("racos_none", "Without samples.", labels=["member"]),
        HistogramMetricFamily(
            "racos_took", "Took.", buckets=[("1", 2), ("+Inf", 3)], sum_value=value
        ),
        *map(labelled, NAMES),
    ]
    assert text_of(families) == generate_latest(SimpleNamespace(collect=lambda: families))


@pytest.mark.parametrize("name", NAMES)
def test_the_name_of_a_member_stays_text(name):
    (family,) = text_string_to_metric_families(text_of([labelled(name)]).decode())
    assert [sample.labels["member"] for sample in family.samples] == [name]


@pytest.mark.parametrize(
    ("family", "line"),
    [
        (GaugeMetricFamily("etcd_server_has_leader", "", True), "etcd_server_has_leader 1"),
        (GaugeMetricFamily("os_fd_used", "", 100), "os_fd_used 100"),
        (GaugeMetricFamily("process_open_fds", "", 10.05), "process_open_fds 10.05"),
        (CounterMetricFamily("grpc_server_started", "", 20), "grpc_server_started_total 20"),
        (CounterMetricFamily("etcd_server_health_success", "", 2), "etcd_server_health_success 2"),
    ],
)
def test_figures_of_etcd_stand_as_there(family, line):
    name = line.split()[0]
    written = text_of([family]).decode().splitlines()
    assert written == [f"# HELP {name} ", f"# TYPE {name} {family.type}", line]
