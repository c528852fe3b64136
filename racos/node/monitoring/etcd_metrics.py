"""A member's figures under etcd's names, with etcd's types, labels and words, as etcd's dashboards
and alerts read them. What has no meaning here is left out.
"""

from collections.abc import Iterator

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from racos.histogram import Histogram
from racos.node.node import Node
from racos.storage.index import Index

SLOW_SECONDS = 0.1  # from which on etcd calls applying slow


class EtcdCollector(Collector):
    def __init__(self, node: Node) -> None:
        self._node = node
        # One look at each peer whenever somebody asks.
        self._round_trips: dict[int, Histogram] = {}

    def collect(self) -> Iterator[Metric]:
        for name, (text, value) in (self._server() | self._store()).items():
            yield GaugeMetricFamily(f"etcd_{name}", text, value)
        for name, (text, value) in self._counters().items():
            yield CounterMetricFamily(f"etcd_{name}", text, value)
        identity = GaugeMetricFamily(
            "etcd_server_id",
            "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
            labels=["server_id"],
        )
        identity.add_metric([f"{self._node.member_id:x}"], 1)
        yield identity
        yield from self._durations()
        yield from self._peers()

    def _server(self) -> dict[str, tuple[str, float]]:
        node, figures = self._node, self._node.statistics()
        leader = node.leader()
        return {
            "server_has_leader": (
                "Whether or not a leader exists. 1 is existence, 0 is not.",
                leader != 0,
            ),
            "server_is_leader": (
                "Whether or not this member is a leader. 1 if is, 0 otherwise.",
                leader == node.member_id,
            ),
            "server_is_learner": (
                "Whether or not this member is a learner. 1 if is, 0 otherwise.",
                node.is_learner(node.identity.lane),
            ),
            "server_proposals_committed_total": (
                "The total number of consensus proposals committed.",
                figures.decided_slots,
            ),
            "server_proposals_applied_total": (
                "The total number of consensus proposals applied.",
                figures.applied_slots,
            ),
            "server_proposals_pending": (
                "The current number of pending proposals to commit.",
                figures.waiting_commands,
            ),
            "server_quota_backend_bytes": (
                "Current backend storage quota size in bytes.",
                node.config.quota_backend_bytes,
            ),
            "server_snapshot_apply_in_progress_total": (
                "1 if the server is applying the incoming snapshot. 0 if none.",
                node.driver.keeper.receiver.active,
            ),
        }

    def _store(self) -> dict[str, tuple[str, float]]:
        figures, store = self._node.statistics(), self._node.driver.store
        gauges: dict[str, tuple[str, float]] = {
            "disk_wal_write_bytes_total": (
                "Total number of bytes written in WAL.",
                figures.written_bytes,
            ),
            "mvcc_db_total_size_in_bytes": (
                "Total size of the underlying database physically allocated in bytes.",
                figures.db_bytes,
            ),
            "mvcc_db_total_size_in_use_in_bytes": (
                "Total size of the underlying database logically in use in bytes.",
                figures.used_bytes,
            ),
            "mvcc_db_open_read_transactions": (
                "The number of currently open read transactions",
                store.views,
            ),
            "debugging_mvcc_current_revision": (
                "The current revision of store.",
                figures.revision,
            ),
            "debugging_mvcc_compact_revision": (
                "The revision of the last compaction in store.",
                figures.compact_revision,
            ),
            "debugging_auth_revision": (
                "The current revision of auth store.",
                store.accounts.revision,
            ),
        }
        if store.load_some(1):  # else they are not counted yet
            gauges["debugging_mvcc_keys_total"] = "Total number of keys.", store.count(b"\0", b"\0")
        return gauges

    def _counters(self) -> dict[str, tuple[str, float]]:
        figures, driver = self._node.statistics(), self._node.driver
        dropped = sum(peer.frames_dropped for peer in self._node.mesh.statistics().peers)
        return {
            "server_leader_changes_seen": ("The number of leader changes seen.", figures.epoch),
            "server_slow_apply": (
                "The total number of slow apply requests (likely overloaded from slow disk).",
                driver.applier.durations.above(SLOW_SECONDS),
            ),
            "server_heartbeat_send_failures": (
                "The total number of leader heartbeat send failures (likely overloaded from slow "
                "disk).",
                dropped,
            ),
            "mvcc_put": ("Total number of puts seen by this member.", driver.store.puts),
            "mvcc_delete": ("Total number of deletes seen by this member.", driver.store.deletes),
            "mvcc_txn": ("Total number of txns seen by this member.", driver.store.txns),
            "debugging_lease_granted": (
                "The total number of granted leases.",
                figures.leases_granted,
            ),
            "debugging_lease_revoked": (
                "The total number of revoked leases.",
                figures.leases_ended,
            ),
            "debugging_lease_renewed": (
                "The number of renewed leases seen by the leader.",
                figures.lease_renewals,
            ),
        }

    def _durations(self) -> Iterator[Metric]:
        shelf = self._node.driver.store.shelf
        assert isinstance(shelf, Index)
        for name, text, durations in (
            (
                "wal_fsync",
                "The latency distributions of fsync called by WAL.",
                self._node.flusher.durations,
            ),
            (
                "backend_commit",
                "The latency distributions of commit called by backend.",
                shelf.flushes,
            ),
        ):
            yield HistogramMetricFamily(
                f"etcd_disk_{name}_duration_seconds",
                text,
                buckets=durations.buckets(),
                sum_value=durations.total,
            )
        applied = HistogramMetricFamily(
            "etcd_server_apply_duration_seconds",
            "The latency distributions of v2 apply called by backend.",
            labels=["version", "op", "success"],
        )
        durations = self._node.driver.applier.durations
        applied.add_metric(["v3", "Batch", "true"], durations.buckets(), durations.total)
        yield applied

    def _peers(self) -> Iterator[Metric]:
        own = f"{self._node.member_id:x}"
        both = ["Local", "Remote"]
        active = GaugeMetricFamily(
            "etcd_network_active_peers",
            "The current number of active peer connections.",
            labels=both,
        )
        lost = CounterMetricFamily(
            "etcd_network_disconnected_peers",
            "The total number of disconnected peers.",
            labels=both,
        )
        counters = {
            name: CounterMetricFamily(
                f"etcd_network_peer_{name}", f"The total number of {text} peers.", labels=[label]
            )
            for name, text, label in (
                ("sent_bytes", "bytes sent to", "To"),
                ("received_bytes", "bytes received from", "From"),
                ("sent_failures", "send failures from", "To"),
                ("received_failures", "receive failures from", "From"),
            )
        }
        round_trips = HistogramMetricFamily(
            "etcd_network_peer_round_trip_time_seconds",
            "Round-Trip-Time histogram between peers",
            labels=["To"],
        )
        for member, peer in self._node.peer_statistics():
            remote = f"{member.id:x}"
            active.add_metric([own, remote], peer.up)
            lost.add_metric([own, remote], peer.losses)
            for name, value in (
                ("sent_bytes", peer.bytes_sent),
                ("received_bytes", peer.bytes_received),
                ("sent_failures", peer.frames_dropped),
                ("received_failures", peer.broken),
            ):
                counters[name].add_metric([remote], value)
            durations = self._round_trips.setdefault(peer.lane, Histogram(0.0001, 16))
            if peer.round_trip is not None:
                durations.note(peer.round_trip)
            round_trips.add_metric([remote], durations.buckets(), durations.total)
        yield from (active, lost, *counters.values(), round_trips)
