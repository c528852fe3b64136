"""What a node is made of, and who needs whom: `racos.node.driver` joins the parts made here."""

import sys
from collections.abc import Callable
from typing import NamedTuple

from racos.core.config import Configs
from racos.core.generations import NOWHERE
from racos.core.replica import Settings
from racos.erasure.codec import Codec
from racos.mvcc.command import Command
from racos.mvcc.store import Store
from racos.node.common import Common
from racos.node.engines import KITS
from racos.node.fragments.healer import Healer
from racos.node.fragments.values import Load, Values
from racos.node.growth.frames import TaggedLink
from racos.node.growth.kept import read_kept
from racos.node.integrity.proof import Proof
from racos.node.integrity.scrubber import Scrubber
from racos.node.log.checkpoint import Checkpoint, read_applied, read_configs
from racos.node.log.cleaner import Cleaner
from racos.node.log.keeper import Background, Keeper
from racos.node.log.known_damage import KnownDamage
from racos.node.log.replay_needs import ReplayNeeds
from racos.node.log.retention import Retention, read_start
from racos.node.log.writer import LogWriter
from racos.node.peers.outbound import Outbound
from racos.node.peers.state_transfer import Receiver, Sender, Stage
from racos.node.ports import Options, World
from racos.node.requests.applier import Applier
from racos.node.requests.batch_codec import BatchEncoder
from racos.node.requests.batcher import Batcher, Reply
from racos.node.requests.leases import BarrierReply, Leases, Ports


class Calls(NamedTuple):
    """What parts ask of the driver that joins them."""

    submit: Callable[[Command, Reply], None]
    read: Callable[[BarrierReply], None]
    load: Load  # large values
    tell: Callable[[int, int], None]  # new revisions
    hide: Callable[[], None]  # the state is wrong
    show: Callable[[], None]  # it is proven
    applied_upto: Callable[[], int]  # below it, all slots are applied
    ask_absence: Callable[[int, float], None]  # had the others a quorum while this one had none?
    logged: Callable[[], None]  # a record that nobody waits for


class Parts(NamedTuple):
    outbound: Outbound
    encoder: BatchEncoder
    batcher: Batcher
    applier: Applier
    leases: Leases
    values: Values
    healer: Healer
    keeper: Keeper
    checkpoint: Checkpoint
    background: Background
    proof: Proof


def assemble(
    settings: Settings, codec: Codec, world: World, options: Options, calls: Calls
) -> Parts:
    me, quorum, shelf, clock = settings.lane, settings.quorum, world.shelf, world.clock
    now = clock()
    kit = KITS[options.engine]
    generation = read_kept(shelf, quorum).generations.newest.number
    generation = NOWHERE if options.is_new else generation
    link = TaggedLink(world.link, generation) if generation else world.link
    outbound = Outbound(quorum.total, link, quorum.data)
    common = Common(
        me, quorum, codec, world.log, shelf, outbound.tell, world.report, options.reader, clock
    )
    # What the log keeps, and the large values in it.
    keeper = make_keeper(common, options, settings, world.stage, calls.logged)
    values = Values(common, keeper.catalog, options.cache_bytes)
    # From commands to batches, and from decided batches to the store.
    # Without a vote nothing is coded here: the voter does that who proposes it.
    encoder = BatchEncoder(codec, options.inline_limit if me < quorum.total else sys.maxsize)
    batcher = Batcher(encoder, kit.bounded(options.limits))
    store = Store(shelf, keeper.referred, outdated=values.outdated)
    applier = Applier(store, calls.load, calls.tell, read_applied(shelf).position)
    needs = ReplayNeeds(common, lambda: applier.compared_at)
    healer = Healer(common, keeper.catalog, values, keeper.writer, options.healing, needs)
    leases = Leases(
        store.leases,
        me,
        Ports(calls.submit, calls.read, world.clock, calls.ask_absence),
        seed=b"%b/%d/%d" % (settings.secret, me, settings.incarnation),
        request_seconds=options.limits.request_seconds,
    )
    # The index: its steps, what is done beside them, and whether it may be shown.
    checkpoint = Checkpoint(common, store, keeper, options.flushes, now)
    reading = keeper.catalog.reading
    damage = KnownDamage(common, reading, keeper.retention, keeper.writer, calls.submit)
    background = Background(applier, checkpoint, keeper, damage if kit.forgets else None)
    proof = Proof(
        common,
        applier,
        keeper,
        options.comparing,
        now,
        upto=calls.applied_upto,
        hide=calls.hide,
        show=calls.show,
    )
    return Parts(
        outbound, encoder, batcher, applier, leases, values, healer, keeper, checkpoint,
        background, proof,
    )  # fmt: skip


def make_keeper(
    common: Common,
    options: Options,
    settings: Settings,
    stage: Stage | None = None,
    logged: Callable[[], None] = lambda: None,
) -> Keeper:
    """Everything about what the log has to keep."""
    log, shelf, total = common.log, common.shelf, common.quorum.total
    kit = KITS[options.engine]
    catalog = kit.catalog(log, total, shelf, common.report, options.space.grace_seconds)
    retention = Retention(total, read_start(shelf))
    writer = LogWriter(log, catalog, retention, logged)
    stage = stage if kit.forgets else None
    first_transfer = settings.incarnation << 16  # unlike any earlier life's
    return Keeper(
        common,
        kit,
        Configs(common.quorum.faults, settings.rounds_max, read_configs(shelf)),
        catalog,
        retention,
        writer,
        Cleaner(common, catalog, retention, writer, options.space),
        Scrubber(common, catalog, options.scrubbing),
        Sender(common, catalog, options.part_bytes),
        Receiver(common, catalog, retention, writer, stage, first_transfer),
    )
