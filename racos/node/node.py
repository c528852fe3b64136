"""One replica as part of a process: the driver on an event loop, with its peers, disk and clock.

Inputs (frames, calls, finished syncs) only note what came and schedule one turn of the driver; a
turn handles everything that gathered meanwhile. That is what makes batches, frames and syncs grow
under load.

What the services call (see `etcdshim.backend`) comes first: a write, a read, a watch. Then comes
what drives the node: the loop, its peers, space.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from math import inf
from pathlib import Path
from time import thread_time

from racos.core.engine import LANES
from racos.core.generations import NOWHERE
from racos.core.messages import Buffer
from racos.core.quorum import Quorum, bits
from racos.core.replica import Settings
from racos.core.settings import ROUNDS_MAX
from racos.erasure.codec import Codec
from racos.errors import (
    MemberRemoved,
    RequestTimedOut,
    ServerStopped,
    ShelfError,
    Unavailable,
)
from racos.mvcc.auth.guard import Gate
from racos.mvcc.bounds import EVERY_KEY, Bounds
from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    ByUser,
    CodedValue,
    Command,
    Event,
    Put,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
)
from racos.mvcc.compared import Compared, groups
from racos.mvcc.lease import LeaseInfo, LeaseTable
from racos.mvcc.members.commands import MemberUpdate
from racos.mvcc.steps import Steps
from racos.mvcc.view import View
from racos.node.certificates import open_credentials
from racos.node.contention import Contention
from racos.node.disk.datadir import DataDir
from racos.node.disk.flusher import LogFlusher
from racos.node.disk.free_space import Sizes
from racos.node.disk.reader import DiskReader, Reader
from racos.node.driver import Driver
from racos.node.fragments.gets import Gets, resolve
from racos.node.fragments.healer import Healing
from racos.node.fragments.order import Done, ManyReaders
from racos.node.fragments.placement import Placement, placement
from racos.node.fragments.values import PARCEL_VALUE_BYTES_MAX
from racos.node.garbage import building_state, keep_state, replacing_state
from racos.node.growth.guides import Guides, Own
from racos.node.growth.succession import settle_vow, standing
from racos.node.growth.takeover import take_over
from racos.node.integrity.acquaintance import Acquaintance, are_strangers
from racos.node.integrity.comparison import Comparing
from racos.node.integrity.scrubber import Scrubbing
from racos.node.integrity.witness import PROGRESS_MARK, TESTIMONY_BYTES, Progress, Witness
from racos.node.joining import answer, ask_caller
from racos.node.log.checkpoint import Flushes
from racos.node.log.cleaner import Space
from racos.node.monitoring import statistics
from racos.node.monitoring.alarms import AlarmKeeper, AutoDisarm
from racos.node.monitoring.statistics import Statistics
from racos.node.pauses import LateTimer, Work
from racos.node.peers.wire import Hello, WireError
from racos.node.ports import Options, World
from racos.node.requests.batcher import Limits, Replies, Reply
from racos.node.requests.leases import BarrierReply
from racos.node.settings.config import NodeConfig
from racos.node.settings.identity import (
    Identity,
    Member,
    follow,
    moved,
    new_member_id,
    remember,
    serves_at,
)
from racos.node.turns import Turns
from racos.read_ahead import ReadAhead
from racos.storage.disk import Disk, OsDisk
from racos.storage.identity import DirectoryLock, IdentityError
from racos.storage.index import Index
from racos.storage.log import Damaged, GroupCommit, LogError
from racos.storage.record import SEGMENT_HEADER_BYTES
from racos.tls.credentials import Credentials
from racos.transport.frame import FRAME_BYTES_MAX, LENGTH_MAX
from racos.transport.handshake import OtherFounding
from racos.transport.tcp import Mesh, PeerStatistics

log = logging.getLogger(__name__)

TIMER_SECONDS = 0.02
REST_SHARE = 1 / 3  # of the silence that makes a member suspect: between signs of life at rest
QUIET_TICKS = 5  # in a row without an input: then a node rests that has nothing to do
STARTS_MAX = 3  # after which damage is too much to be put right by itself
COMPACT_SECONDS = 10.0  # between two compactions of the index on a disk that is short
MEASURE_SECONDS = 0.1  # between two looks at the sizes of all files of the index
NAMES_SECONDS = 0.08  # between two looks at the members' names and client URLs
TELL_NAME_SECONDS = 5.0  # between two attempts
LEAVE_SECONDS = 0.5  # for the answer to whoever has removed this member
VERSION_BYTES = 64  # what a version takes besides its key and value, roughly


class Node:
    """Use as an async context manager: inside, it takes part in the cluster and answers.

    Raises IdentityError, LogError, ShelfError or OSError with one clear line when it cannot start;
    nothing in the data directory is changed then. `fatal` is called once with what makes going on
    impossible. `disk` opens the log's directory: a test has it fail.
    """

    def __init__(
        self,
        config: NodeConfig,
        identity: Identity,
        fatal: Callable[[BaseException], None],
        disk: Callable[[Path], Disk] = OsDisk,
    ) -> None:
        self.config = config
        self.identity = identity
        self.cluster_id = identity.cluster_id
        self.member_id = identity.member_id
        self._fatal = fatal
        self._loop = asyncio.get_running_loop()
        self._listeners: list[Callable[[int, int], None]] = []
        self._turns = Turns(self._loop, self._turn)
        self._schedule = self._turns.soon
        self._gets = Gets(self._loop, self._load_each)
        self.read_ahead = ReadAhead(lambda: self.driver.values.trip)
        self.gate = Gate()
        self._stopped = False
        self.has_left = False  # it may have heard so from the others, and never apply it
        self.on_left: Callable[[], None] = lambda: None  # `fatal` follows a moment later
        self._timer: asyncio.TimerHandle | None = None
        self._quiet_ticks = 0
        self._rests = False
        self._late = LateTimer()
        self._room_bytes = 0.0  # as `has_room` has found it; only a turn or time changes that
        self._lock = DirectoryLock(config.data_dir)
        self._data = DataDir(config, identity, disk)
        self._names_at = self._tell_name_at = 0.0
        self._compact_at = 0.0  # the index, if the disk is short then
        self._index_bytes, self._measure_at = 0, 0.0
        try:
            self._data.check_owner()
            remember(config.data_dir, identity, config.k)
            self.flusher = LogFlusher(self._loop, self._flushed, self._fail)
            self._reader = DiskReader(self._loop)
            urls, years = config.listen_peer_urls, config.self_signed_years
            tls = open_credentials(config.peer_tls, "peers", urls, years)
            self._guides = Guides(self._own, partial(ask_caller, config, tls))
            self._guiding: list[Member] = []  # the mesh has them behind the members
            self.mesh = self._make_mesh(tls)
            with building_state():
                self.driver = self._start_driver()
            self._data.note_started()
            self._witness = self._make_witness()
            self.mesh.testify(self._testimony, self._on_testimony)
            self.flusher.has_other_work = self._is_mostly_read
            self.mesh.dismiss(self.driver.store.members.members.removed)
            self._follow_members()
            if self.driver.is_removed:
                raise IdentityError(str(MemberRemoved()))
            self._alarm_keeper = self._make_alarm_keeper()
        except BaseException:
            self._release(has_failed=True)
            raise

    def _release(self, *, has_failed: bool) -> None:
        """The data directory. What fails on a failing disk now must not hide what failed first."""
        with self._lock, suppress(ShelfError) if has_failed else nullcontext():
            self._data.close_index()

    def _make_mesh(self, tls: Credentials | None) -> Mesh:
        identity = self.identity
        # One frame may have all own batches, as after a broken connection; and the digests of coded
        # values make a batch larger than its requests.
        room = max(FRAME_BYTES_MAX, 2 * Limits().under_way_bytes(self.config.max_request_bytes))
        return Mesh(
            lane=identity.lane,
            cluster_id=identity.cluster_id,
            member_ids=[member.id for member in identity.members],
            listen=self.config.listen_peer_urls,
            peers={
                lane: member.peer_urls
                for lane, member in enumerate(identity.members)
                if lane != identity.lane
            },
            on_frame=self._on_frame,
            on_up=self._on_up,
            on_down=self._on_down,
            on_urls=self._on_urls,
            on_removed=self._leave,
            on_question=self._answer,
            on_stranger=lambda id_, urls: self._guides.called(id_, urls, self._loop.time()),
            advertise=identity.members[identity.lane].peer_urls,
            window=ROUNDS_MAX,
            data_fragments=self._flagged_fragments,
            origin=identity.origin,
            on_origin=self._take_origin,
            queue_bytes_max=min(room, LENGTH_MAX),
            frame_bytes_max=room,
            tls=tls,
        )

    def _make_witness(self) -> Witness:
        data = self._data
        life = secrets.randbits(64) | 1
        start = Progress(data.vow.written.nonce, life, data.log.durable_sequence)
        return Witness(start, lambda: data.log.durable_sequence)

    def _is_mostly_read(self) -> bool:
        return self.driver.batcher.pacing.is_mostly_read

    def _start_driver(self) -> Driver:
        """The driver on log and index. What is damaged is put right first, as far as it can be."""
        for _ in range(STARTS_MAX):
            try:
                return self._make_driver(self._data.open())
            except (LogError, ShelfError) as error:
                self._data.mend(error)
        return self._make_driver(self._data.open())

    def _make_driver(self, index: Index) -> Driver:
        assert not self._guiding, "their numbers may be lanes of the new one"
        config = self.config
        world = World(
            self._data.log,
            index,
            self.mesh,
            self.flusher,
            self._loop.time,
            vow=self._data.vow,
            stage=self._data.place.stage,
            applied=self._applied,
            report=log.warning,
            lease_clock=awake_or_not,
            can_spare=self._can_spare,
            sync_seconds=self.flusher.least_seconds,
            round_trips=self.mesh.round_trips,
            pause_seconds=self._late.pauses.usual,
            long_sync_seconds=self.flusher.long_syncs.usual,
            held_share=self._held_share,
            contention=Contention().share,
        )
        founding = Quorum(config.n, config.f, config.k)
        if config.engine == LANES:
            settle_vow(index, self._data.vow, founding, self.member_id)
        told = self.identity.generation
        stands = standing(index, founding, self.identity.lane, self.member_id, told)
        if stands.is_new and self._data.vow.written.kept:
            raise Damaged(
                f"{config.data_dir}: the index is gone, and the log begins with another number of "
                "members: it cannot be rebuilt from that"
            )
        driver = Driver(
            settings_of(config, self.identity)._replace(
                quorum=stands.quorum, lane=stands.lane, owes_leases=self._data.owes_leases
            ),
            Codec(stands.quorum.data, stands.quorum.total),
            world,
            options_of(config, self._data.room.sizes, self._reader, self.member_id)._replace(
                is_new=stands.is_new
            ),
            Hello(config.name, config.advertise_client_urls, bool(self._listeners)),
        )
        self.gate.show(driver.store.accounts, driver.store.guard)
        return driver

    def _make_alarm_keeper(self) -> AlarmKeeper:
        config = self.config
        return AlarmKeeper(
            self.member_id,
            lambda: self.driver.store.alarms.raised,
            self._propose_unwaited,
            self._is_undecided,
            lambda: self._data.room.is_short,
            self.fits,
            AutoDisarm(config.quota_auto_disarm, config.quota_backend_bytes),
            lambda: self.driver.store.members.members.removed,
        )

    async def __aenter__(self) -> Node:
        await self.mesh.start()
        keep_state()
        if self._data.room.is_short:  # later only changes are told
            self._tell_room()
        self._on_timer()
        return self

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self.stop()
        await self.mesh.close()
        self._guides.close()
        self.flusher.close()
        self._reader.close()
        self._release(has_failed=failure is not None)

    def stop(self) -> None:
        """Answer everything that waits with `server stopped` and take nothing more."""
        if not self._stopped:
            self._stopped = True
            if self._timer is not None:
                self._timer.cancel()
            self.driver.stop(ServerStopped())

    # -- a write -----------------------------------------------------------------------------------

    def has_room(self, cost: int) -> bool:
        """Whether so many bytes more fit, and nobody else is out of space."""
        if cost >= self._room_bytes:
            self._room_bytes = 0 if self.driver.store.alarms.no_space else self._free_bytes()
        return cost < self._room_bytes

    def fits(self, cost: int) -> bool:
        """Whether quota and disk allow so many bytes more."""
        return cost < self._free_bytes()

    def _can_spare(self, cost: int) -> bool:
        """Whether so many bytes fit that no client has asked for, and leave room for theirs."""
        room, wanted = self._data.room, cost + cost // 2
        return self.fits(wanted) and wanted < room.free_bytes - room.sizes.high

    def _free_bytes(self) -> float:
        if self._data.room.is_short:
            return 0
        quota = self.config.quota_backend_bytes
        if not quota:
            return inf
        # Without a vote it has no fragments, but what it writes has to fit at those who do.
        others = 0 if self.driver.votes else self.driver.store.usage.coded_bytes
        return quota - self._used_bytes() - others // self.driver.quorum.data

    def _used_bytes(self) -> int:
        """What this replica's disk must hold for what can still be read: what the index names in
        the log, and what is in the index itself."""
        catalog, usage = self.driver.catalog, self.driver.store.usage
        coded = catalog.live_bytes + catalog.fresh_bytes
        if not catalog.loaded:  # not all of it is counted yet
            coded = max(coded, usage.coded_bytes // self.driver.quorum.data)
        own = coded + usage.inline_bytes + usage.versions * VERSION_BYTES
        return SEGMENT_HEADER_BYTES + own

    def propose(self, command: Command) -> asyncio.Future[Result]:
        """Order and apply a command; resolves with the result once it is applied here."""
        future: asyncio.Future[Result] = self._loop.create_future()
        self.submit(command, future)
        return future

    def submit(self, command: Command, reply: Reply) -> None:
        """As `propose`; the result goes to `reply`."""
        if self._stopped:
            reply.set_exception(ServerStopped())
        else:
            self.driver.submit(command, reply)
            self._schedule()

    def submit_all(self, puts: list[Put] | list[ByUser], replies: Replies) -> None:
        """As `submit`, of puts that came together: see `Replies`."""
        if self._stopped:
            replies.set_exception(ServerStopped())
        else:
            self.driver.submit_all(puts, replies)
            self._schedule()

    # -- a read ------------------------------------------------------------------------------------

    def barrier(self) -> asyncio.Future[None]:
        """Resolves when all that was acknowledged anywhere before this call is applied here."""
        future: asyncio.Future[None] = self._loop.create_future()
        self.read(future)
        return future

    def read(self, reply: BarrierReply) -> None:
        """As `barrier`; its end goes to `reply`."""
        if self._stopped:
            reply.set_exception(ServerStopped())
        else:
            self.driver.read(reply)
            self._schedule()

    def read_all(self, count: int, reply: BarrierReply) -> None:
        """As `read`, for so many that wait as one."""
        if self._stopped:
            reply.set_exception(ServerStopped())
        else:
            self.driver.read_all(count, reply)
            self._schedule()

    def range(self, request: Range) -> RangeResult:
        """Local read at once. Raises Compacted, FutureRevision, or Unavailable if the state
        is not proven."""
        if not self.driver.proof.proven:
            self._check_readable()
        return self.driver.store.range(request)

    def present(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """As `range`, of each key, but their records; None for those that are not there."""
        if not self.driver.proof.proven:
            self._check_readable()
        return self.driver.store.present(keys)

    @property
    def has_state(self) -> bool:
        """Whether it has the cluster's: beside a single voter, an empty one is proven, too."""
        return self.driver.proof.proven and self.driver.generation != NOWHERE

    def _check_readable(self) -> None:
        if not self.driver.proof.is_readable(self._loop.time()):
            raise Unavailable("etcdserver: no leader")

    def is_long(self, request: Range) -> bool:
        """Whether `range_in_steps` is to be used, so that nobody waits for it."""
        if not self.driver.proof.proven:
            self._check_readable()
        return self.driver.store.is_long(request)

    def range_in_steps(self, request: Range) -> Steps[RangeResult]:
        """As `range`, in steps. Unavailable if the state is replaced meanwhile."""
        return self._while_shown(self.driver.store.range_in_steps(request))

    def _while_shown[T](self, steps: Steps[T]) -> Steps[T]:
        """Work on the state, as long as that can be shown."""
        driver = self.driver
        try:
            while True:
                if self.driver is not driver:
                    raise Unavailable("etcdserver: no leader")
                if not driver.proof.proven:
                    self._check_readable()
                try:
                    next(steps)
                except StopIteration as end:
                    result: T = end.value
                    return result
                yield
        finally:
            steps.close()

    async def read_txn(self, request: Txn) -> Steps[TxnResult]:
        """Local evaluation of a transaction that only reads, to be gone through at once; see
        `range_in_steps`."""
        if not self.driver.proof.proven:
            self._check_readable()
        compared = Compared(request)
        while compared.want(self.driver.store.values_needed(request)):
            while compared.wanted:
                compared.add((await self._load_group(compared.wanted[0])).items())
                if compared.wanted:
                    await asyncio.sleep(0)  # these may have been in memory
        return self._while_shown(self.driver.store.read_txn_in_steps(request, compared.loaded))

    def values_needed(self, request: Txn) -> Sequence[CodedValue]:
        """The coded values that its guards would have to order against a literal now."""
        return self.driver.store.values_needed(request)

    def cached(self, value: CodedValue) -> bytes | None:
        """The value's bytes if they are in memory."""
        return self.driver.values.at_hand(value)

    async def load(self, values: Sequence[CodedValue], *, background: bool = False) -> list[bytes]:
        """The values' bytes in order, verified. Raises Corrupt or RequestTimedOut. What is loaded
        in the background does not enter the cache."""
        if len(values) == 1 and values[0].length <= PARCEL_VALUE_BYTES_MAX and not background:
            return [await self._gets.load(values[0])]
        found: dict[CodedValue, bytes] = {}
        for group in groups(values):
            with self._timing(group) if self.driver.values.trip else nullcontext():
                found |= await self._load_group(group, background=background)
        return [found[value] for value in values]

    def _timing(self, values: Sequence[CodedValue]) -> AbstractContextManager[None]:
        cache = self.driver.values.cache
        lacking = [value.length for value in values if value.digest not in cache]
        return self.read_ahead.loading(sum(lacking))

    def fetch(self, value: CodedValue, done: Done) -> None:
        """As `load`, of one value: `done` is called once, in a later turn of the loop."""
        self._gets.fetch(value, done)

    def _load_each(self, readers: ManyReaders) -> None:
        if self._stopped:  # no tick would end their wait
            raise ServerStopped
        self.driver.load_each(readers)

    def _load_group(
        self, values: Sequence[CodedValue], *, background: bool = False
    ) -> asyncio.Future[dict[CodedValue, bytes]]:
        future: asyncio.Future[dict[CodedValue, bytes]] = self._loop.create_future()
        self.driver.load(values, partial(resolve, future), background=background)
        return future

    def keeping_values(self) -> AbstractContextManager[None]:
        """Meanwhile `load` gives the values that can be read now, whatever is compacted."""
        return self.driver.keeping_values()

    def view(self) -> View:
        """The store as it is now, to be read while writes go on; see `range`. Close it."""
        if not self.driver.proof.proven:
            self._check_readable()
        return self.driver.store.view()

    # -- a watch -----------------------------------------------------------------------------------

    def subscribe(self, listener: Callable[[int, int], None]) -> Callable[[], None]:
        """Call `listener(first, last)` after revisions were applied, and after compactions. While
        somebody listens, this member hears of changes at once."""
        self._listeners.append(listener)
        self.driver.listen(True)
        return partial(self._unsubscribe, listener)

    def _unsubscribe(self, listener: Callable[[int, int], None]) -> None:
        self._listeners.remove(listener)
        self.driver.listen(bool(self._listeners))

    def _applied(self, first: int, last: int) -> None:
        for listener in tuple(self._listeners):
            listener(first, last)

    def history(
        self, start: int, end: int, keys: Bounds = EVERY_KEY, prev_kv: bool = True
    ) -> Iterable[tuple[int, Sequence[Event]]]:
        """See `Store.history`; Unavailable as `range`."""
        if not self.driver.proof.proven:
            self._check_readable()
        return self.driver.store.history(start, end, keys, prev_kv)

    # -- leases ------------------------------------------------------------------------------------

    def keep_alive(self, id_: int) -> asyncio.Future[int]:
        """Renew a lease; resolves with its TTL in seconds, 0 if there is no such lease."""
        future: asyncio.Future[int] = self._loop.create_future()
        if self._stopped:
            future.set_exception(ServerStopped())
        else:
            self.driver.leases.keep_alive(id_, future)
            self._schedule()
        return future

    def lease(self, id_: int, with_keys: bool = True) -> LeaseInfo | None:
        """A lease as it stands here; None if there is none."""
        return self.driver.leases.info(id_, with_keys)

    @property
    def lease_table(self) -> LeaseTable:
        return self.driver.store.leases

    def lease_deadlines(self) -> Iterable[tuple[float, int]]:
        return self.driver.leases.clock.deadlines()

    def leases(self) -> list[int]:
        """For programs that use this class: all ids, the one that ends first in front."""
        return self.driver.leases.clock.by_expiry()

    def new_lease_id(self) -> int:
        """A random positive id that no lease has here."""
        return self.driver.leases.new_id()

    # -- the loop ----------------------------------------------------------------------------------

    def _turn(self, hurried: bool = True) -> None:
        if self._stopped:
            return
        if hurried:
            self._quiet_ticks = 0
            if self._rests:
                self._set_timer(rests=False)
        try:
            if self.driver.turn(hurried):
                self._schedule()
            if self.driver.wake_at < inf:
                self._turns.at(self.driver.wake_at)
                self.driver.wake_at = inf
            if self.driver.staged is not None and not self.driver.flushing:
                with replacing_state():
                    self._begin_anew()
            elif self.driver.succession.is_over and not self.driver.flushing:
                with replacing_state():
                    self._begin_generation()
            self._follow_members()
            self._room_bytes = 0
        except Exception as error:  # the state may be half changed: stop rather than go on wrong
            self._fail(error)

    def _flushed(self, commit: GroupCommit) -> None:
        if self._stopped:
            return
        try:
            self.driver.flushed(commit)
        except Exception as error:  # goes on in _fatal: the process ends
            self._fail(error)
        self._turn()

    def _begin_anew(self) -> None:
        """Go on with the state that was taken from another replica, as after a restart. What waits
        here ends with an unknown outcome, and what the log queues was promised to nobody."""
        self._talk_to_guides([])
        old, staged = self.driver, self.driver.staged
        assert isinstance(staged, Index)
        old.leave()
        old.stop(RequestTimedOut())
        staged.close()
        self.driver = self._make_driver(self._data.install())
        self.identity = self.identity._replace(generation=self.driver.generation)
        self.driver.succeed(old)

    def _begin_generation(self) -> None:
        """Go on with another number of voters, on the same log and index."""
        self._talk_to_guides([])
        old, before, index = self.driver, self.identity, self._data.index
        assert index is not None
        self.identity = follow(before, old.store.members.members)
        new = self._make_driver(index)
        self.identity = self.identity._replace(generation=new.generation)
        now = {member.id: lane for lane, member in enumerate(self.identity.members) if member.id}
        peers = {
            lane: now[member.id] for lane, member in enumerate(before.members) if member.id in now
        }
        take_over(new, old, peers)
        self.driver = new
        self._talk_to_members(before, old.hellos)
        for lane in self.mesh.up():
            if not new.guests.linked >> lane & 1:
                new.on_up(lane)
        quorum, voters = new.quorum, "yes" if new.me < new.quorum.total else "no"
        log.warning("members.voters n=%d f=%d k=%d votes=%s", *quorum.constants, voters)

    def _fail(self, error: BaseException) -> None:
        if not self._stopped:
            self._stopped = True
            self._fatal(error)

    def _on_timer(self) -> None:
        self._timer = None
        for lane in self.mesh.amid_frames():
            self.driver.on_part(lane)
        for lane in self.mesh.backed_up() if self.driver.is_held_up else ():
            self.driver.on_backlog(lane)
        self._turns.tick()  # first: whatever goes wrong here, the member takes its turn
        self._pass_time()

    def _pass_time(self) -> None:
        now = self._loop.time()
        self._late.came(now, self._work())
        self._quiet_ticks += 1
        self._set_timer(rests=self._quiet_ticks > QUIET_TICKS and self.driver.rests)
        try:
            self._watch_room(now)
        except OSError as error:  # writes to open files may still succeed, and be lost
            self._fail(error)
        self._alarm_keeper.tick(now)
        if now >= self._names_at:
            self._names_at = now + NAMES_SECONDS
            self._tell_name(now)
            self._keep_greetings()
        if self._guides.callers:
            self._follow_guides(now)
        self._witness.tick(now, self.mesh.send_to_member)
        if self._data.inspection is not None:
            self._data.inspection.tick(now, self.driver.catalog.reading)

    def _set_timer(self, *, rests: bool) -> None:
        """For the next tick, which is further away while the node rests."""
        if self._timer is not None:
            self._timer.cancel()
        self._rests = rests
        delay = max(TIMER_SECONDS, REST_SHARE * self.config.suspect_after * rests)
        self._timer = self._loop.call_later(delay, self._on_timer)
        self._late.expect(self._loop.time() + delay, self._work())

    def _held_share(self, now: float) -> float:
        return self._late.pauses.share(now) + self.flusher.long_syncs.share(now)

    def _work(self) -> Work:
        return Work(thread_time(), self.flusher.seconds_in_place, self.flusher.large_commits)

    def _tell_room(self) -> None:
        room = self._data.room
        log.warning("disk.%s free_bytes=%d", room.state, room.free_bytes)

    def _watch_room(self, now: float) -> None:
        room, index = self._data.room, self._data.index
        if room.tick(now):
            self._tell_room()
            self._alarm_keeper.hurry()
            self._compact_at = now
        self.driver.keeper.is_cramped = room.is_cramped
        self.driver.keeper.may_hold = room.is_ample
        self.driver.keeper.receiver.room.free_bytes = room.free_bytes
        if room.is_short and not room.is_cramped and now >= self._compact_at:
            # What is deleted takes its space in the index until that is compacted.
            self._compact_at = now + COMPACT_SECONDS
            if index is not None and index.size_bytes() < room.free_bytes:
                index.compact()

    # -- peers -------------------------------------------------------------------------------------

    def _on_up(self, lane: int) -> None:
        self.driver.on_up(lane)
        self._schedule()

    def _on_down(self, lane: int) -> None:
        self.driver.on_down(lane)
        self._schedule()

    def _on_urls(self, lane: int, urls: tuple[str, ...]) -> None:
        if lane < len(self.identity.members):
            self.identity = moved(self.config.data_dir, self.identity, lane, urls)

    def _acquaintance(self, member_id: int) -> Acquaintance:
        return Acquaintance.of(self.identity, self._data.vow.written, member_id)

    def _testimony(self, member_id: int) -> bytes:
        return self._witness.testimony(member_id) + self._acquaintance(member_id).encode()

    def _on_testimony(self, member_id: int, said: bytes) -> bool:
        theirs = Acquaintance.decode(said[TESTIMONY_BYTES:])
        if are_strangers(self._acquaintance(member_id), theirs):
            raise OtherFounding
        lacking = self._witness.lacking(member_id, said)
        if lacking and not self._stopped:
            proof = f"member {member_id:x} knows of {lacking} more records"
            self._fail(self._data.mark_as_copy(proof))
        return not lacking

    def _keep_greetings(self) -> None:
        """What the members say of themselves, and is needed while they are away."""
        if self._stopped:
            return  # the directory may be another's by now
        folder, members = self.config.data_dir, self.identity.members
        for lane in self.mesh.up():
            hello = self.driver.hellos.get(lane)
            if hello is not None and lane < len(members):
                number = hello.directory if hello.member_id == members[lane].id else 0
                self.identity = serves_at(folder, self.identity, lane, hello.client_urls, number)

    def _peer(self, lane: int) -> Member:
        """Whom the mesh has under that number."""
        members = self.identity.members
        return members[lane] if lane < len(members) else self._guiding[lane - len(members)]

    def peer_statistics(self) -> list[tuple[Member, PeerStatistics]]:
        """Of the other members, and of places where nobody is."""
        members = self.identity.members
        peers = self.mesh.statistics().peers
        return [(members[peer.lane], peer) for peer in peers if peer.lane < len(members)]

    def _on_frame(self, lane: int, header: bytes, blobs: Sequence[Buffer]) -> None:
        if self._stopped:
            return
        if header[:2] == PROGRESS_MARK:
            self._witness.hear(self._peer(lane).id, header)
            return
        if self._rests and self.driver.is_late:
            # What comes is to be heard at its time. All that rest say their signs of life together
            # then, and wake each other up only once for it.
            self._pass_time()
            self._turn(hurried=False)
        try:
            if self.driver.on_frame(lane, header, blobs):
                self._schedule()
        except WireError as error:
            log.warning("peer.bad_frame lane=%d: %s", lane, error)
        except Exception as error:  # goes on in _fatal: the process ends
            self._fail(error)

    # -- members -----------------------------------------------------------------------------------

    def _follow_members(self) -> None:
        """Once a change of the members is applied: talk to those that are members now. The
        directory says so first, or a restart could talk to one that has left."""
        if self.driver.store.members.changes <= self.identity.changes:
            return
        if self.driver.succession.is_closing:
            return  # the next driver will know them
        self._talk_to_guides([])
        table = self.driver.store.members.members
        old, self.identity = self.identity, follow(self.identity, table, self.driver.generation)
        if self.driver.is_removed:
            self._leave()
            return
        self._talk_to_members(old, self.driver.hellos)

    def _talk_to_members(self, old: Identity, hellos: Mapping[int, Hello]) -> None:
        """Those whom the identity has now, and no others. `hellos` are by the old lanes."""
        remember(self.config.data_dir, self.identity)
        self.mesh.dismiss(self.driver.store.members.members.removed)
        known = {member.id: member for member in old.members}
        now = self.identity.members
        if self.identity.voters and [each.id for each in old.members] != [each.id for each in now]:
            said = {each.id: hellos.get(lane) for lane, each in enumerate(old.members)}
            self.mesh.arrange(self.identity.lane, [(each.id, each.peer_urls) for each in now])
            # Who gets another number here does not notice, and does not greet again at once.
            self.driver.hellos.clear()
            for lane, member in enumerate(now):
                if hello := said.get(member.id):
                    self.driver.greeted(lane, hello)
            old = old._replace(members=tuple([known.get(each.id, each) for each in now]))
        for lane, (before, member) in enumerate(zip(old.members, now, strict=True)):
            if before[:3] != member[:3]:
                log.info("member.changed lane=%d id=%x urls=%s", lane, member.id, member.peer_urls)
                self.mesh.occupy(lane, member.id, member.peer_urls)

    def _own(self) -> Own:
        return Own(self.identity, self._data.vow.written.nonce, not self.driver.applier.position)

    def _follow_guides(self, now: float) -> None:
        if not self._stopped:
            connected = [self._peer(lane).id for lane in self.mesh.up()]
            removed = self.driver.store.members.members.removed
            self._talk_to_guides(self._guides.wanted(removed, connected, now))

    def _talk_to_guides(self, guides: list[Member]) -> None:
        """These and no others. Whoever numbers the peers anew does so without any: they are back
        with the next tick."""
        if guides == self._guiding:
            return
        identity, self._guiding = self.identity, guides
        peers = [(each.id, each.peer_urls) for each in (*identity.members, *guides)]
        self.mesh.arrange(identity.lane, peers)
        for lane in [lane for lane in self.driver.hellos if lane >= len(identity.members)]:
            del self.driver.hellos[lane]

    def _flagged_fragments(self) -> int:
        """k, as long as it rests on the flags; in later generations it is part of the state."""
        is_first = not (self.identity.generation or self.driver.generation)
        return self.driver.quorum.data if is_first else 0

    def _take_origin(self, origin: int) -> bool:
        """A member of a restored cluster that has lost its directory cannot know it from its flags.
        One that has anything is of another cluster with the same ids."""
        if self._stopped or self.driver.applier.position or not self._data.is_blank:
            return False
        identity = self.identity._replace(origin=origin)
        try:
            remember(self.config.data_dir, identity)
        except (OSError, IdentityError) as error:
            self._fail(error)
            return False
        log.info("member.origin %x: the others were restored from a backup", origin)
        self.identity = identity
        return True

    def _answer(self, urls: tuple[str, ...]) -> bytes:
        """To a new member that is reached there."""
        return answer(self.identity, self.config, urls, self.driver.quorum.data)

    def _tell_name(self, now: float) -> None:
        """The others learn the name of a member that was added when it takes part."""
        # Not by its lane: the table may be older or newer than the identity.
        everyone = self.driver.store.members.members.everyone
        own = next((each for each in everyone if each and each.id == self.member_id), None)
        if own is None or own.name == self.config.name:
            return
        if now >= self._tell_name_at and self.driver.proof.proven:
            self._tell_name_at = now + TELL_NAME_SECONDS
            update = MemberUpdate(self.member_id, self.config.name)
            self._propose_unwaited(self.gate.own(update))

    def _leave(self) -> None:
        """This member was removed: it takes part in nothing any more, and the process ends."""
        if not self._stopped:
            log.warning("member.removed id=%x", self.member_id)
            self.has_left = True
            self.stop()
            self.on_left()
            self._loop.call_later(LEAVE_SECONDS, self._fatal, MemberRemoved())

    # -- alarms and space --------------------------------------------------------------------------

    def alarms(self) -> tuple[Alarm, ...]:
        """The alarms raised as this replica knows them, and CORRUPT for each member whose state is
        wrong just now: it is being replaced, and stops nobody else."""
        wrong = self.driver.proof.comparison.wrong_lanes
        named = [Alarm(self.identity.members[lane].id, AlarmKind.CORRUPT) for lane in bits(wrong)]
        raised = self.driver.store.alarms
        return (*raised, *[alarm for alarm in named if alarm not in raised.raised])

    def impairing_alarms(self) -> tuple[Alarm, ...]:
        """The alarms for which this member cannot do all of its work."""
        own = Alarm(self.member_id, AlarmKind.CORRUPT)
        raised = self.driver.store.alarms
        return tuple(alarm for alarm in self.alarms() if alarm == own or alarm in raised.raised)

    def _is_undecided(self) -> bool | None:
        return self.driver.proof.wants_alarm() if self.driver.votes else None

    def _propose_unwaited(self, command: Command) -> None:
        """Propose what nobody waits for; if it fails, whoever wanted it will want it again."""
        self.propose(command).add_done_callback(lambda done: done.cancelled() or done.exception())

    def without_accounts(self) -> list[str]:
        """The members that are not known to understand changes of users and roles."""
        hellos = self.driver.hellos
        return [
            member.name
            for lane, member in enumerate(self.identity.members)
            if member.id not in (0, self.member_id)
            and not (lane in hellos and hellos[lane].accounts)
        ]

    @property
    def has_fixed_members(self) -> bool:
        """Whether the engine knows no changes of them."""
        return self.config.engine != LANES

    def without_members(self, leaving: int) -> list[str]:
        """The members that are not known to understand changes of the members: none after the first
        change. One that leaves need not, nor one that is gone for long: if it is of an earlier
        version, it stops when it comes to the change."""
        if self.identity.changes:
            return []
        hellos, off = self.driver.hellos, self.driver.replica.configs.newest.off
        return [
            member.name
            for lane, member in enumerate(self.identity.members)
            if member.id not in (0, self.member_id, leaving)
            and not (hellos[lane].members if lane in hellos else off >> lane & 1)
        ]

    def without_growth(self, leaving: int) -> list[str]:
        """Likewise of changes of the number of members with a vote."""
        if self.identity.voters:
            return []
        hellos = self.driver.hellos
        return [
            member.name
            for lane, member in enumerate(self.identity.members)
            if member.id not in (0, self.member_id, leaving)
            and not (lane in hellos and hellos[lane].grows)
        ]

    def without_pairs(self) -> list[str]:
        """Of two members that both answer, the other if it does not know how two become one."""
        if not self._is_pair(self.driver.taking_part(self._loop.time())):
            return []
        hellos, members = self.driver.hellos, enumerate(self.identity.members)
        return [each.name for lane, each in members if lane in hellos and not hellos[lane].pairs]

    def _is_pair(self, live: int) -> bool:
        return self.driver.quorum.total == live.bit_count() == 2

    def is_learner(self, lane: int) -> bool:
        """Whether that member has no vote and waits for none, so that it takes no writes."""
        identity, table = self.identity, self.driver.store.members.members
        id_ = identity.members[lane].id
        if any(each is not None and each.id == id_ for each in table.everyone):
            return any(each.occupant.id == id_ and not each.wants_vote for each in table.followers)
        return lane >= (identity.voters or len(identity.members))  # the state is not here yet

    def may_leave(self, id_: int) -> bool:
        """Whether enough others answer to go on without that member."""
        table = self.driver.store.members.members
        live = self.driver.taking_part(self._loop.time())
        others = [lane for lane in bits(live) if self.identity.members[lane].id != id_]
        stay = [each for each in table.positions if each and each.id not in (id_, *table.leaving)]
        if self._is_pair(live) and len(others) == 1:
            return self.driver.planner.knows_pairs()  # both decide that there will be one voter
        if None in table.positions and len(stay) % 2 and not self.without_growth(id_):
            return len(others) > len(stay) // 2  # there will be fewer voters
        return len(others) >= self.driver.quorum.answers

    def has_successor(self, id_: int) -> bool:
        """Whether that member has the only vote, and one that has caught up waits for it."""
        driver = self.driver
        table = driver.store.members.members
        ready = {self.member_id, *driver.planner.ready()}
        knowing = {self.member_id, *[h.member_id for h in driver.hellos.values() if h.life]}
        return (
            [each and each.id for each in table.positions] == [id_]
            and any(each.wants_vote for each in table.followers)
            # One that is behind may not know the successor, and would be left with nobody.
            and all(each.occupant.id in ready for each in table.followers)
            and all(each is None or each.id in knowing for each in table.everyone)
        )

    def may_vote(self, id_: int) -> bool:
        """Whether a member without a vote has caught up."""
        return id_ in self.driver.planner.ready()

    def is_under_way(self) -> bool:
        """Whether the number of members with a vote is about to change."""
        return self.driver.planner.is_due

    def new_member_id(self, peer_urls: Iterable[str]) -> int:
        """For a member that is added now."""
        return new_member_id(peer_urls, self.cluster_id, int(time.time()))

    def defragment(self) -> None:
        """Begin to give back what index and log do not need any more."""
        self.driver.repacker.ask()
        if self._data.index is not None:
            self._data.index.compact()

    # -- figures -----------------------------------------------------------------------------------

    @property
    def revision(self) -> int:
        return self.driver.store.revision

    @property
    def compact_revision(self) -> int:
        return self.driver.store.compact_revision

    @property
    def dropped_revision(self) -> int:
        return self.driver.store.dropped_revision

    @property
    def term(self) -> int:
        """What etcd calls the Raft term: grows with each epoch of the configuration, from 1."""
        return 1 + self.driver.replica.configs.newest.epoch

    def leader(self) -> int:
        """The member that tools may take for a leader: the first that answers; 0 without quorum."""
        driver = self.driver
        alive = driver.live(self._loop.time())
        if alive.bit_count() < driver.quorum.answers:
            return 0
        return self.identity.members[(alive & -alive).bit_length() - 1].id

    def placement(self, value: CodedValue) -> Placement:
        """Where the fragments of a value are, as far as this member knows."""
        return placement(self.driver, value, self._loop.time())

    def told_name(self, lane: int) -> str:
        """What a member calls itself, if it is there."""
        hello = self.driver.hellos.get(lane)
        return hello.name if hello is not None else ""

    def client_urls(self, lane: int) -> tuple[str, ...]:
        """A member's client URLs, as far as it has told them."""
        hello = None if lane == self.identity.lane else self.driver.hellos.get(lane)
        return (hello or self.identity.members[lane]).client_urls

    @property
    def has_damaged_files(self) -> bool:
        """Whether the next start is known to meet some."""
        inspection = self._data.inspection
        return inspection is not None and inspection.is_damaged(self.driver.catalog.reading)

    def statistics(self) -> Statistics:
        data = self._data
        if (now := self._loop.time()) >= self._measure_at:
            self._index_bytes = data.index.size_bytes() if data.index is not None else 0
            self._measure_at = now + MEASURE_SECONDS
        return statistics.collect(
            self.driver, data.log, self._index_bytes, self._used_bytes(), data.room.statistics()
        )


def settings_of(config: NodeConfig, identity: Identity) -> Settings:
    """What the core is to know."""
    return Settings(
        Quorum(config.n, config.f, config.k),
        identity.lane,
        identity.coin_secret,
        incarnation=secrets.randbits(30),
        rounds_max=ROUNDS_MAX,
        suspect_after=config.suspect_after,
        lane_off_after=config.lane_off_after,
        lane_off_after_break=config.lane_off_after_break,
        clock_drift=config.max_clock_drift,
    )


def awake_or_not() -> float:
    """Seconds of a monotonic clock that goes on while the machine sleeps, where there is one."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def options_of(config: NodeConfig, sizes: Sizes, reader: Reader, member_id: int = 0) -> Options:
    """What shapes the driver, on a disk of this size."""
    return Options(
        inline_limit=config.inline_limit,
        cache_bytes=config.value_cache_bytes,
        healing=Healing(config.heal_bytes_per_second),
        space=Space(
            config.rewrite_bytes_per_second,
            history_bytes=min(config.history_bytes, sizes.history),
        ),
        flushes=Flushes.within(sizes.memtable // 2, sizes.segment),
        scrubbing=Scrubbing(config.scrub_bytes_per_second),
        engine=config.engine,
        reader=reader,
        comparing=Comparing(config.corrupt_check_seconds),
        member_id=member_id,
    )
