"""A node's figures at one moment, for its metrics and for Status."""

from typing import NamedTuple

from racos.node.disk.free_space import RoomStatistics
from racos.node.driver import Driver
from racos.node.fragments.healer import HealerStatistics
from racos.node.integrity.comparison import ComparisonStatistics
from racos.node.integrity.memory_loss import Progress
from racos.node.integrity.scrubber import ScrubStatistics
from racos.node.log.cleaner import SpaceStatistics
from racos.storage.log import Log


class Statistics(NamedTuple):
    """A node's figures at one moment."""

    db_bytes: int  # of log and index
    used_bytes: int  # of these, for what can still be read
    decided_slots: int
    applied_slots: int
    applied_commands: int
    waiting_commands: int
    revision: int
    compact_revision: int
    decisions: dict[str, int]
    leases: int
    leases_granted: int  # applied here, as are the next ones
    leases_ended: int
    lease_renewals: int
    waiting_keep_alives: int
    connected: int  # peers
    synced_batches: int
    written_bytes: int
    fragments: HealerStatistics
    space: SpaceStatistics
    scrub: ScrubStatistics
    log_segments: int
    epoch: int  # of the newest configuration
    lanes_off: int  # bit set of the lanes switched off in it
    comparisons: ComparisonStatistics
    room: RoomStatistics
    voters: int
    votes: bool  # whether this member is one of them
    recoded: int  # of them by this member, since the start
    silence: Progress | None  # of a member that has lost its memory, until it takes part again
    reads_locally: bool  # linearizable reads ask nobody just now
    questions_spared: int  # by such reads; those that come together would share one
    batches_held_up: int  # by the network
    straggles: dict[str, bool]  # for which reasons it is not waited for
    is_stalled: bool  # a sync does not end


def collect(
    driver: Driver, log: Log, index_bytes: int, used_bytes: int, room: RoomStatistics
) -> Statistics:
    """Some of them are counted on the way: not for the hot path."""
    logged = log.statistics()
    leases, read_leases = driver.store.leases, driver.replica.leases
    return Statistics(
        db_bytes=logged.size_bytes + index_bytes,
        used_bytes=min(used_bytes, logged.size_bytes + index_bytes),
        decided_slots=driver.replica.window.frontier,
        applied_slots=driver.replica.window.frontier - driver.applier.waiting,
        applied_commands=driver.applier.commands,
        waiting_commands=len(driver.batcher),
        revision=driver.store.revision,
        compact_revision=driver.store.compact_revision,
        decisions=dict(driver.replica.agreement.statistics),
        leases=len(leases),
        leases_granted=leases.granted,
        leases_ended=leases.granted - len(leases),
        lease_renewals=leases.renewals - leases.granted,
        waiting_keep_alives=driver.leases.waiting,
        connected=driver.connected.bit_count(),
        synced_batches=logged.synced_batches,
        written_bytes=logged.written_bytes,
        fragments=driver.healer.statistics(),
        space=driver.keeper.statistics(),
        scrub=driver.keeper.scrubber.statistics(),
        log_segments=logged.segments,
        epoch=driver.replica.configs.newest.epoch,
        lanes_off=driver.replica.configs.newest.off,
        comparisons=driver.proof.comparison.statistics(),
        room=room,
        voters=driver.quorum.total,
        votes=driver.votes,
        recoded=driver.recoder.recoded,
        silence=driver.silence.progress if driver.silence is not None else None,
        reads_locally=read_leases is not None and read_leases.all_run,
        questions_spared=read_leases.local_reads if read_leases is not None else 0,
        batches_held_up=driver.batcher.throttle.held,
        straggles=driver.straggles,
        is_stalled=driver.stall.is_on,
    )
