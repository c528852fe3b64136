"""A node's own figures in Prometheus's text format; those that etcd has, too, are in
`racos.node.monitoring.etcd_metrics`.

Collected when somebody asks, never on the way of a request.
"""

from collections.abc import Iterator, Mapping, Sequence

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from racos.node.fragments.cache import ValueCache
from racos.node.fragments.healer import HealerStatistics
from racos.node.integrity.memory_loss import Progress
from racos.node.integrity.scrubber import ScrubStatistics
from racos.node.log.cleaner import SpaceStatistics
from racos.node.monitoring.etcd_metrics import EtcdCollector
from racos.node.monitoring.exposition import text_of
from racos.node.monitoring.statistics import Statistics
from racos.node.node import Node

_OLDER_CODES_MAX = 10_000  # counted: each is read from the index


class NodeCollector(Collector):
    def __init__(self, node: Node) -> None:
        self._node = node

    def collect(self) -> Iterator[Metric]:
        figures = self._node.statistics()
        yield from self._gauges(figures)
        yield from _counters(figures)
        decisions = CounterMetricFamily(
            "racos_agreement", "What happened in agreement, by kind.", labels=["kind"]
        )
        for kind, count in figures.decisions.items():
            decisions.add_metric([kind], count)
        yield decisions
        yield from self._networks()
        yield _of_straggling(figures.straggles)
        voters = self._node.identity.members[: figures.voters]
        yield _of_lanes([member.name for member in voters], figures.lanes_off)
        yield from _of_fragments(figures.fragments)
        yield from _of_cache(self._node.driver.values.cache)
        yield from _of_space(figures.space, figures.log_segments)
        yield from _of_scrub(figures.scrub)
        yield GaugeMetricFamily(
            "racos_files_damaged",
            "Whether files that the next start needs are gone or damaged.",
            self._node.has_damaged_files,
        )
        yield from _of_silence(figures.silence)
        yield GaugeMetricFamily(
            "racos_state_lacks_room",
            "Whether this member needs another's state, and its disk had no room for that.",
            self._node.driver.keeper.receiver.lacks_room,
        )

    def _networks(self) -> Iterator[Metric]:
        lost = GaugeMetricFamily(
            "racos_peer_network_lost",
            "Whether a member is reached by one network only, though it has told of two.",
            labels=["member"],
        )
        detour = GaugeMetricFamily(
            "racos_peer_detour", "Whether a member is reached through a third.", labels=["member"]
        )
        unsteady = GaugeMetricFamily(
            "racos_peer_unsteady",
            "Whether a member falls silent again and again, and so is given up sooner.",
            labels=["member"],
        )
        unsteady_lanes = self._node.driver.replica.peers.unsteady
        for member, peer in self._node.peer_statistics():
            if member.id:
                lost.add_metric([member.name], peer.lacks_network)
                detour.add_metric([member.name], peer.by_detour)
                unsteady.add_metric([member.name], unsteady_lanes >> peer.lane & 1)
        yield from (lost, detour, unsteady)

    def _gauges(self, figures: Statistics) -> Iterator[Metric]:
        gauges = {
            "racos_disk_free_bytes": (
                "Free on the disk of the log, besides the ballast.",
                figures.room.free_bytes,
            ),
            "racos_disk_short": (
                "Whether that is so little that nothing new is taken (NOSPACE).",
                int(figures.room.is_short),
            ),
            "racos_disk_stalled": (
                "Whether a sync does not end, so that this member takes no part.",
                int(figures.is_stalled),
            ),
            "racos_ballast_bytes": (
                "Put by for deletes and promises on a full disk.",
                figures.room.ballast_bytes,
            ),
            "racos_alarms": ("Alarms raised in the cluster.", len(self._node.alarms())),
            "racos_audit_revision": (
                "Revision at which this member last compared its state with another's.",
                figures.comparisons.revision,
            ),
            "racos_leases": ("Leases there are.", figures.leases),
            "racos_keep_alives_waiting": (
                "Keep-alives not answered yet.",
                figures.waiting_keep_alives,
            ),
            "racos_voters": ("Members with a vote.", figures.voters),
            "racos_votes": ("Whether this member has one.", int(figures.votes)),
            "racos_values_to_recode": (
                "Batches of large values still coded for another number of members, up to 10000.",
                len(self._node.driver.catalog.older_codes(-1, _OLDER_CODES_MAX)),
            ),
            "racos_copy_incomplete": (
                "Whether this is one of two members, and does not hold every large value yet.",
                int(self._node.driver.copies.is_lacking),
            ),
            "racos_log_dead_batches": (
                "Batches of large values that nothing refers to, and that are still served.",
                self._node.driver.catalog.dying,
            ),
            "racos_long_readers": (
                "Members with a backup or a list under way, for which dead batches are kept here.",
                self._node.driver.keeper.long_reads.readers,
            ),
            "racos_config_epoch": ("Newest epoch of the configuration.", figures.epoch),
            "racos_reads_locally": (
                "Whether linearizable reads ask no other member just now (--max-clock-drift).",
                int(figures.reads_locally),
            ),
            "racos_peers_connected": ("Peers this member is connected to.", figures.connected),
        }
        for name, (text, value) in gauges.items():
            yield GaugeMetricFamily(name, text, value)


def _counters(figures: Statistics) -> Iterator[Metric]:
    counters = {
        "racos_commands_applied": ("Commands applied.", figures.applied_commands),
        "racos_audits": ("Comparisons of states with others.", figures.comparisons.compared),
        "racos_audits_differing": (
            "Those that found a difference.",
            figures.comparisons.differed,
        ),
        "racos_values_recoded": (
            "Batches of large values that this member has coded anew.",
            figures.recoded,
        ),
        "racos_read_questions_spared": (
            "Questions to the others that reads did without, thanks to leases.",
            figures.questions_spared,
        ),
        "racos_batches_held_up": (
            "Batches of this member that waited for the network; later writes are held back then.",
            figures.batches_held_up,
        ),
        "racos_log_syncs": ("Group commits of the log.", figures.synced_batches),
        "racos_log_written_bytes": ("Bytes of records written.", figures.written_bytes),
    }
    for name, (text, value) in counters.items():
        yield CounterMetricFamily(name, text, value)


def _of_straggling(reasons: Mapping[str, bool]) -> Metric:
    family = GaugeMetricFamily(
        "racos_straggler",
        "Whether this member is so much slower than the others that they do not wait for it.",
        labels=["reason"],
    )
    for reason, holds in reasons.items():
        family.add_metric([reason], holds)
    return family


def _of_lanes(names: Sequence[str], off: int) -> Metric:
    family = GaugeMetricFamily(
        "racos_lane_off", "Whether a member's lane is switched off.", labels=["lane", "member"]
    )
    for lane, name in enumerate(names):
        family.add_metric([str(lane), name], off >> lane & 1)
    return family


def _of_fragments(figures: HealerStatistics) -> Iterator[Metric]:
    """Of batches with large values: what each member holds of them."""
    gauges = {
        "missing": ("Batches without this member's own fragment.", figures.missing),
        "surplus": ("Batches with more than this member's own fragment.", figures.surplus),
        "corrupt": (
            "Missing ones that cannot be healed: too few fragments, or not what was agreed on.",
            len(figures.corrupt),
        ),
    }
    for name, (text, value) in gauges.items():
        yield GaugeMetricFamily(f"racos_fragments_{name}", text, value)
    counters = {
        "healed": ("Missing ones that came back.", figures.healed),
        "healed_bytes": ("Bytes of own fragments written anew.", figures.healed_bytes),
        "heal_failures": ("Attempts that failed.", figures.failed),
        "pruned": ("Surplus fragments dropped.", figures.pruned),
        "pruned_bytes": ("Bytes of surplus fragments dropped.", figures.pruned_bytes),
    }
    for name, (text, value) in counters.items():
        yield CounterMetricFamily(f"racos_fragments_{name}", text, value)


def _of_cache(cache: ValueCache) -> Iterator[Metric]:
    yield GaugeMetricFamily(
        "racos_value_cache_bytes", "Bytes of large values in memory.", cache.size
    )
    yield CounterMetricFamily(
        "racos_value_cache_misses", "Large values that had to be fetched for clients.", cache.misses
    )


def _of_scrub(figures: ScrubStatistics) -> Iterator[Metric]:
    """Of the reading of everything at rest."""
    gauges = {
        "progress": ("Of the present pass, 0 to 1; 1 between passes.", figures.progress),
        "last_pass_seconds": ("Since the last pass ended; -1: none did.", figures.since_seconds),
    }
    for name, (text, value) in gauges.items():
        yield GaugeMetricFamily(f"racos_scrub_{name}", text, value)
    counters = {
        "passes": ("Passes over everything at rest.", figures.passes),
        "read_bytes": ("Bytes read.", figures.read_bytes),
        "damaged_records": ("Damaged records, in each pass again.", figures.damaged_records),
        "dropped_fragments": ("Damaged fragments, dropped to heal.", figures.dropped_fragments),
    }
    for name, (text, value) in counters.items():
        yield CounterMetricFamily(f"racos_scrub_{name}", text, value)


def _of_space(figures: SpaceStatistics, segments: int) -> Iterator[Metric]:
    """Of the log: what is needed of it, and what was given back."""
    gauges = {
        "segments": ("Segments of the log.", segments),
        "live_bytes": ("Bytes of values and descriptors that are needed.", figures.live_bytes),
        "floor": ("Slots below this one are known by their outcome only.", figures.floor),
        "damaged": ("Records found damaged when they were to be moved.", figures.damaged),
    }
    for name, (text, value) in gauges.items():
        yield GaugeMetricFamily(f"racos_log_{name}", text, value)
    counters = {
        "removed_segments": ("Segments removed.", figures.removed_segments),
        "removed_bytes": ("Bytes of them.", figures.removed_bytes),
        "rewritten_segments": ("Segments emptied by moving.", figures.rewritten_segments),
        "moved_bytes": ("Bytes of fragments moved.", figures.copied_bytes),
    }
    for name, (text, value) in counters.items():
        yield CounterMetricFamily(f"racos_log_{name}", text, value)


def _of_silence(progress: Progress | None) -> Iterator[Metric]:
    """Of a member without memory, which says nothing until it has taken what the others have."""
    upto, round_ = (-1, -1) if progress is None else progress[:2]
    gauges = {
        "silent": ("Whether this member has lost its memory and is silent.", progress is not None),
        "silent_upto_round": ("Up to which round; -1: unknown, or not silent.", upto),
        "silent_round": ("All rounds below this one are applied; -1: not silent.", round_),
    }
    for name, (text, value) in gauges.items():
        yield GaugeMetricFamily(f"racos_{name}", text, int(value))


class Metrics:
    """Renders on request."""

    def __init__(self, node: Node) -> None:
        self._registry = CollectorRegistry()
        for collector in (NodeCollector(node), EtcdCollector(node)):
            self._registry.register(collector)
        ProcessCollector(registry=self._registry)

    def add(self, collector: Collector) -> None:
        self._registry.register(collector)

    def render(self) -> bytes:
        return text_of(self._registry.collect())
