"""What etcd's metrics say of calls, watchers, health checks, versions and descriptors.

What they say of a member's state is in `racos.node.monitoring.etcd_metrics`.
"""

import os
import resource
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from time import perf_counter
from typing import Any, Final, NamedTuple

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from etcdshim.api.maintenance import STORAGE_VERSION, VERSION
from etcdshim.api.services import SERVICES
from etcdshim.monitoring.http import HttpApp
from etcdshim.rpc.asgi import GrpcApp, Routes, Stream
from etcdshim.rpc.wire import OK, UNAVAILABLE
from etcdshim.watches.hub import Watchers
from racos.histogram import Histogram

_CODES: Final = (
    *("OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound"),
    *("AlreadyExists", "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted"),
    *("OutOfRange", "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated"),
)
_KINDS: Final = {
    (False, False): "unary",
    (True, False): "client_stream",
    (False, True): "server_stream",
    (True, True): "bidi_stream",
}
_METHODS: Final = {
    f"/{service.full_name}/{method.name}": (
        _KINDS[method.client_streaming, method.server_streaming],
        service.full_name,
        method.name,
    )
    for service in SERVICES
    for method in service.methods
}
_LABELS: Final = ("grpc_type", "grpc_service", "grpc_method")
_HANDLING_BOUNDS: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)  # seconds
_RANGE: Final = "/etcdserverpb.KV/Range"
_WRITES: Final = tuple(
    f"/etcdserverpb.{name}"
    for name in ("KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact", "Lease/LeaseGrant")
)


class _LongCall(NamedTuple):
    """One that goes through all data, or asks for that."""

    path: str
    metric: str
    text: str
    first: float  # seconds, bound of the lowest bucket
    buckets: int


_LONG_CALLS: Final = (
    _LongCall(
        "/etcdserverpb.Maintenance/Defragment",
        "etcd_disk_backend_defrag_duration_seconds",
        "The latency distribution of backend defragmentation.",
        0.1,
        13,
    ),
    _LongCall(
        "/etcdserverpb.Maintenance/Snapshot",
        "etcd_disk_backend_snapshot_duration_seconds",
        "The latency distribution of backend snapshots.",
        0.01,
        17,
    ),
    _LongCall(
        "/etcdserverpb.Maintenance/Hash",
        "etcd_mvcc_hash_duration_seconds",
        "The latency distribution of storage hash operation.",
        0.01,
        15,
    ),
    _LongCall(
        "/etcdserverpb.Maintenance/HashKV",
        "etcd_mvcc_hash_rev_duration_seconds",
        "The latency distribution of storage hash by revision operation.",
        0.01,
        15,
    ),
)


class LongCalls(Collector):
    """How long these took."""

    def __init__(self) -> None:
        self._durations = [Histogram(call.first, call.buckets) for call in _LONG_CALLS]

    def timed(self, routes: Routes) -> Routes:
        """The routes, with these calls timed."""
        found = dict(routes)
        for call, durations in zip(_LONG_CALLS, self._durations, strict=True):
            route = found[call.path]
            found[call.path] = replace(route, handler=_timed(route.handler, durations))
        return found

    def collect(self) -> Iterator[Metric]:
        for call, durations in zip(_LONG_CALLS, self._durations, strict=True):
            yield HistogramMetricFamily(
                call.metric, call.text, buckets=durations.buckets(), sum_value=durations.total
            )


def _timed(handler: Callable[..., Awaitable[Any]], durations: Histogram) -> Any:
    async def timed(*what: Any) -> Any:
        begun = perf_counter()
        try:
            return await handler(*what)
        finally:
            durations.note(perf_counter() - begun)

    return timed


class HandlingTimes(Collector):
    """How long all calls took, for `--metrics=extensive`."""

    def __init__(self) -> None:
        self._by_path = {path: Histogram.with_bounds(_HANDLING_BOUNDS) for path in _METHODS}

    def note(self, path: str, seconds: float, calls: int) -> None:
        self._by_path[path].note(seconds, calls)

    def collect(self) -> Iterator[Metric]:
        text = (
            "Histogram of response latency (seconds) of gRPC that had been application-level "
            "handled by the server."
        )
        family = HistogramMetricFamily("grpc_server_handling_seconds", text, labels=_LABELS)
        for path, durations in self._by_path.items():
            family.add_metric(_METHODS[path], durations.buckets(), durations.total)
        yield family


class WatcherCollector(Collector):
    def __init__(self, count: Callable[[], Watchers]) -> None:
        self._count = count

    def collect(self) -> Iterator[Metric]:
        watchers = self._count()
        for name, text, value in (
            ("watcher", "Total number of watchers.", watchers.total),
            ("slow_watcher", "Total number of unsynced slow watchers.", watchers.behind),
        ):
            yield GaugeMetricFamily(f"etcd_debugging_mvcc_{name}_total", text, value)


class WaitingCollector(Collector):
    def __init__(self, count: Callable[[], Mapping[str, int]]) -> None:
        self._count = count

    def collect(self) -> Iterator[Metric]:
        text = "Costly calls that wait for their turn."
        family = GaugeMetricFamily("racos_calls_waiting", text, labels=["kind"])
        for kind, calls in self._count().items():
            family.add_metric([kind], calls)
        yield family


class CallCollector(Collector):
    """Calls, health checks, versions and descriptors."""

    def __init__(self, app: GrpcApp, http: HttpApp) -> None:
        self._app = app
        self._http = http

    def collect(self) -> Iterator[Metric]:
        yield from self._calls()
        yield from self._failures()
        yield from _versions()
        yield from _descriptors()
        traffic = self._app.traffic
        for name, text, value in (
            (
                "etcd_network_client_grpc_received_bytes",
                "The total number of bytes received from grpc clients.",
                traffic.received,
            ),
            (
                "etcd_network_client_grpc_sent_bytes",
                "The total number of bytes sent to grpc clients.",
                traffic.sent,
            ),
            (
                "etcd_server_health_success",
                "The total number of successful health checks",
                self._http.health_checks[True],
            ),
            (
                "etcd_server_health_failures",
                "The total number of failed health checks",
                self._http.health_checks[False],
            ),
        ):
            yield CounterMetricFamily(name, text, value)

    def _calls(self) -> Iterator[Metric]:
        counts = self._app.counts
        running = list(self._app.overseer.open_calls())
        open_now: Counter[str] = Counter()
        received, sent = Counter(counts.received), Counter(counts.sent)
        for call in running:
            open_now[call.path] += call.count
            if isinstance(call, Stream):
                received[call.path] += call.received
                sent[call.path] += call.sent
        failed: Counter[str] = Counter()
        for (path, _), number in counts.failed.items():
            failed[path] += number
        families = [
            CounterMetricFamily(f"grpc_server_{name}", text, labels=labels)
            for name, text, labels in (
                ("started", "Total number of RPCs started on the server.", _LABELS),
                (
                    "handled",
                    "Total number of RPCs completed on the server, regardless of success or "
                    "failure.",
                    (*_LABELS, "grpc_code"),
                ),
                (
                    "msg_received",
                    "Total number of RPC stream messages received on the server.",
                    _LABELS,
                ),
                ("msg_sent", "Total number of gRPC stream messages sent by the server.", _LABELS),
            )
        ]
        begun, handled, messages_in, messages_out = families
        for path, method in _METHODS.items():
            started = counts.started[path]
            well = started - failed[path] - open_now[path]
            begun.add_metric(method, started)
            handled.add_metric((*method, _CODES[OK]), well)
            is_unary = method[0] == "unary"
            messages_in.add_metric(method, started if is_unary else received[path])
            messages_out.add_metric(method, well if is_unary else sent[path])
        for (path, code), number in counts.failed.items():
            handled.add_metric((*_METHODS[path], _CODES[code]), number)
        yield from families
        ranges = counts.started[_RANGE] - failed[_RANGE] - open_now[_RANGE]
        yield CounterMetricFamily(
            "etcd_mvcc_range", "Total number of ranges seen by this member.", ranges
        )
        yield GaugeMetricFamily(
            "etcd_debugging_mvcc_watch_stream_total",
            "Total number of watch streams.",
            open_now["/etcdserverpb.Watch/Watch"],
        )

    def _failures(self) -> Iterator[Metric]:
        """What clients were told for want of a majority."""
        failed = self._app.counts.failed
        reads = failed[_RANGE, UNAVAILABLE]
        writes = sum(failed[path, UNAVAILABLE] for path in _WRITES)
        for name, text, value in (
            ("proposals_failed", "The total number of failed proposals seen.", writes),
            ("read_indexes_failed", "The total number of failed read indexes seen.", reads),
            (
                "slow_read_indexes",
                "The total number of pending read indexes not in sync with leader's or timed out "
                "read index requests.",
                reads,
            ),
        ):
            yield CounterMetricFamily(f"etcd_server_{name}", text, value)


def _versions() -> Iterator[Metric]:
    cluster = STORAGE_VERSION.rpartition(".")[0]
    for name, version, end in (("server", VERSION, "."), ("cluster", cluster, "")):
        label = f"{name}_version"
        text = f"Which version is running. 1 for '{label}' label with current "
        text += f"{'cluster ' if name == 'cluster' else ''}version{end}"
        family = GaugeMetricFamily(f"etcd_{label}", text, labels=[label])
        family.add_metric([version], 1)
        yield family


def _descriptors() -> Iterator[Metric]:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError):  # without /proc, all other figures are still worth having
        used = len(os.listdir("/proc/self/fd"))
        yield GaugeMetricFamily("os_fd_used", "The number of used file descriptors.", used)
    yield GaugeMetricFamily("os_fd_limit", "The file descriptor limit.", limit)
