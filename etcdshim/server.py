"""Puts a server together: configuration to node, node to services, services to listeners.

The only module of the shim that knows the node.
"""

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import uvloop

from etcdshim.accounts.options import BadTokenOption, tokens_of
from etcdshim.accounts.passwords import Passwords
from etcdshim.api.alarms import kind_name
from etcdshim.api.maintenance import STORAGE_VERSION, VERSION
from etcdshim.api.services import Services
from etcdshim.auto_compaction import compact_by, schedule_of
from etcdshim.backend import BackendStatus, MemberInfo, Waiting, WaitingTogether
from etcdshim.console.app import Console
from etcdshim.console.places import Places
from etcdshim.gateway.app import Gateway
from etcdshim.gateway.cors import Cors
from etcdshim.limits import GRPC_OVERHEAD_BYTES, Limits
from etcdshim.monitoring.access import guarded, only
from etcdshim.monitoring.http import HttpApp
from etcdshim.monitoring.metrics import (
    CallCollector,
    HandlingTimes,
    LongCalls,
    WaitingCollector,
    WatcherCollector,
)
from etcdshim.monitoring.paths import redirecting
from etcdshim.monitoring.revisions import PATH as REVISION_PATH
from etcdshim.monitoring.revisions import Revisions
from etcdshim.monitoring.systemd import notify
from etcdshim.rpc.asgi import GrpcApp, GrpcLimits
from etcdshim.rpc.listen import Keepalive, check, serve
from etcdshim.rpc.wire import AsgiApp
from etcdshim.timekeeper import Timekeeper
from racos import __version__
from racos.backup.draft import is_unfinished
from racos.backup.source import BackupError
from racos.errors import MemberRemoved, NotForLearner, ShelfError, Unavailable
from racos.mvcc.bounds import EVERY_KEY, Bounds
from racos.mvcc.command import (
    Alarm,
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
from racos.mvcc.lease import LeaseTable
from racos.mvcc.steps import Steps
from racos.mvcc.view import View
from racos.node.allocator import keep_large_buffers
from racos.node.certificates import open_credentials
from racos.node.disk.clock import clock_error
from racos.node.disk.timeline_file import TimelineFile
from racos.node.joining import join
from racos.node.monitoring.logs import LEVELS as LEVELS
from racos.node.monitoring.logs import refuse, set_up, tell
from racos.node.monitoring.metrics import Metrics
from racos.node.monitoring.statistics import Statistics
from racos.node.node import Node
from racos.node.settings.config import ConfigError, NodeConfig
from racos.node.settings.flags import parse_seconds
from racos.node.settings.identity import identify
from racos.paths import exists
from racos.storage.descriptors import TooFew, for_clients, raise_limit
from racos.storage.disk import Disk, OsDisk, is_about_disk
from racos.storage.identity import IdentityError, is_about_identity
from racos.storage.log import LogError
from racos.tls.credentials import Credentials

log = logging.getLogger("racos.server")

HEALTH_SECONDS = 5.0
READY_SECONDS = 1.0  # after which one that is not ready says so, again and again
RETRY_SECONDS = 0.2
FINISH_SECONDS = 1.0  # at the end, for calls that are under way
PROTOCOLS = ("h2", "http/1.1")  # under TLS, for clients to choose from


class NodeBackend:
    """A node as the services see it (`etcdshim.backend.Backend`)."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.cluster_id = node.cluster_id
        self.member_id = node.member_id
        self.gate = node.gate
        self.read_ahead = node.read_ahead
        self.keeping_values = node.keeping_values
        self.values_needed = node.values_needed
        # Straight through: these are on every request's way.
        self.propose: Callable[[Command], asyncio.Future[Result]] = node.propose
        self.submit: Callable[[Command, Waiting], None] = node.submit
        self.submit_all: Callable[[list[Put] | list[ByUser], WaitingTogether], None] = (
            node.submit_all
        )
        self.barrier: Callable[[], asyncio.Future[None]] = node.barrier
        self.read: Callable[[Waiting], None] = node.read
        self.range: Callable[[Range], RangeResult] = node.range
        self.read_all: Callable[[int, Waiting], None] = node.read_all
        self.present: Callable[[Sequence[bytes]], Sequence[bytes | None]] = node.present
        self.is_long: Callable[[Range], bool] = node.is_long
        self.range_in_steps: Callable[[Range], Steps[RangeResult]] = node.range_in_steps
        self.keep_alive: Callable[[int], asyncio.Future[int]] = node.keep_alive
        self.lease = node.lease
        self.leases: Callable[[], Sequence[int]] = node.leases
        self.lease_deadlines: Callable[[], Iterable[tuple[float, int]]] = node.lease_deadlines
        self.new_lease_id: Callable[[], int] = node.new_lease_id
        self.cached: Callable[[CodedValue], bytes | None] = node.cached
        self.fetch: Callable[[CodedValue, Callable[[bytes | Exception], None]], None] = node.fetch
        self.has_room: Callable[[int], bool] = node.has_room
        self.fits: Callable[[int], bool] = node.fits
        self.view: Callable[[], View] = node.view
        self.leader: Callable[[], int] = node.leader
        self.alarms: Callable[[], Sequence[Alarm]] = node.alarms
        self.defragment: Callable[[], None] = node.defragment
        self.without_accounts: Callable[[], Sequence[str]] = node.without_accounts
        self.has_fixed_members = node.has_fixed_members
        self.without_members: Callable[[int], Sequence[str]] = node.without_members
        self.may_leave: Callable[[int], bool] = node.may_leave
        self.has_successor: Callable[[int], bool] = node.has_successor
        self.without_growth: Callable[[int], Sequence[str]] = node.without_growth
        self.without_pairs: Callable[[], Sequence[str]] = node.without_pairs
        self.may_vote: Callable[[int], bool] = node.may_vote
        self.is_under_way: Callable[[], bool] = node.is_under_way
        self.new_member_id: Callable[[Iterable[str]], int] = node.new_member_id

    @property
    def term(self) -> int:
        return self._node.term

    @property
    def revision(self) -> int:
        return self._node.revision

    @property
    def compact_revision(self) -> int:
        return self._node.compact_revision

    @property
    def dropped_revision(self) -> int:
        return self._node.dropped_revision

    @property
    def lease_table(self) -> LeaseTable:
        return self._node.lease_table

    async def read_txn(self, request: Txn) -> Steps[TxnResult]:
        return await self._node.read_txn(request)

    async def load(self, values: Sequence[CodedValue], *, background: bool = False) -> list[bytes]:
        return await self._node.load(values, background=background)

    def history(
        self, start: int, end: int, keys: Bounds = EVERY_KEY, prev_kv: bool = True
    ) -> Iterable[tuple[int, Sequence[Event]]]:
        return self._node.history(start, end, keys, prev_kv)

    def subscribe(self, listener: Callable[[int, int], None]) -> Callable[[], None]:
        return self._node.subscribe(listener)

    def status(self) -> BackendStatus:
        figures = self._node.statistics()
        leader = self._node.leader()
        return BackendStatus(
            db_size=figures.db_bytes,
            db_size_in_use=figures.used_bytes,
            db_size_quota=self._node.config.quota_backend_bytes,
            leader=leader,
            applied_index=figures.applied_slots + 1,
            committed_index=figures.decided_slots + 1,
            errors=_errors(leader, figures),
        )

    def members(self) -> Sequence[MemberInfo]:
        node = self._node
        return [
            MemberInfo(
                member.id,
                member.name or node.told_name(lane),
                member.peer_urls,
                node.client_urls(lane),
                node.is_learner(lane),
            )
            for lane, member in enumerate(node.identity.members)
            if member.id and not (node.has_left and member.id == node.member_id)
        ]

    def places(self, value: CodedValue) -> dict[str, Any]:
        """Where a value's fragments are, as the console is told."""
        found, members = self._node.placement(value), self._node.identity.members
        holders = [
            {**holder._asdict(), "member": members[holder.lane].name} for holder in found.holders
        ]
        return {"needed": found.needed, "holders": holders}


def _errors(leader: int, figures: Statistics) -> tuple[str, ...]:
    if figures.silence is not None:
        return ("racos: this member has lost its memory: it is silent until it is rebuilt",)
    return () if leader else ("etcdserver: no leader",)


class NodeHealth:
    """What the plain HTTP surface asks (`etcdshim.monitoring.http.HealthSource`)."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.figures = Metrics(node)

    async def linearizable_read(self) -> None:
        async with asyncio.timeout(HEALTH_SECONDS):
            await self._node.barrier()

    def serializable_read(self) -> None:
        with suppress(Unavailable):  # it has nothing to read yet: killing it would not help
            self._node.range(Range(b"health"))

    def alarms(self) -> Sequence[str]:
        return [kind_name(alarm) for alarm in self._node.impairing_alarms()]

    def versions(self) -> Mapping[str, str]:
        return {
            "etcdserver": VERSION,
            "etcdcluster": STORAGE_VERSION,
            "storage": STORAGE_VERSION,
        }

    def metrics(self) -> bytes:
        return self.figures.render()


def run(
    config: NodeConfig, disk: Callable[[Path], Disk] = OsDisk, *, program: str = "racos"
) -> int:
    """Serve until SIGTERM or SIGINT; the process's exit code. One line on stderr for each error.

    `disk` opens the log's directory; `program` is who warns of the configuration.
    """
    try:
        set_up(config)
    except ConfigError as error:
        return _refuse(config, str(error))
    for warning in config.warnings:
        tell(logging.WARNING, f"{program}: warning: {warning}")
    # Syncs end in another thread, which then waits for this one to give up the GIL.
    sys.setswitchinterval(0.0005)
    keep_large_buffers()
    log.info("server.start version=%s %s", __version__, config.describe())
    try:
        raise_limit()
        # Begun by an earlier start: before anybody looks at the rest of the directory.
        is_interrupted = exists(config.data_dir / "new-cluster")
        if is_interrupted:
            config = _begin_alone(config)
        if exists(config.data_dir / "member"):
            _take_over(config)
        if is_unfinished(config.data_dir):
            raise BackupError(
                f"{config.data_dir}: a restore into it has not ended: wait for it, or run it again"
            )
        if config.force_new_cluster and not is_interrupted:
            config = _begin_alone(config)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(_serve(config, disk))
    except (BackupError, ConfigError, IdentityError, LogError, ShelfError, TooFew) as error:
        return _refuse(config, str(error))
    except KeyboardInterrupt:
        return _refuse(config, "interrupted before it began to serve")
    except OSError as error:
        place = error.filename or (config.data_dir if is_about_disk(error) else None)
        where = "" if place is None else f"{place}: "
        return _refuse(config, f"{where}{error.strerror or error}")
    except BaseExceptionGroup as group:
        return _refuse_group(config, group)


def _take_over(config: NodeConfig) -> None:
    """Begin with what an etcd left in the data directory; imported by those alone who have that."""
    from etcdshim.api.raft_log import read
    from racos.backup.takeover import take_over

    if told := take_over(config, read):
        tell(logging.INFO, f"racos: {config.name}: {told}")


def _begin_alone(config: NodeConfig) -> NodeConfig:
    """Go on without the others, which are lost; imported by those alone who have to."""
    from racos.salvage.alone import begin_alone

    config, told = begin_alone(config)
    tell(logging.WARNING, f"racos: {config.name}: {told}")
    return config


def _refuse(config: NodeConfig, reason: str) -> int:
    refuse(f"racos: {config.name}: {reason}")
    return 1


def _refuse_group(config: NodeConfig, group: BaseExceptionGroup[BaseException]) -> int:
    """Task groups wrap what their tasks raise; an operating error is still told in one line."""
    known, rest = group.split((OSError, ConfigError))
    if known is None or rest is not None:
        raise group
    first: BaseException = known
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    return _refuse(config, str(first))


def _die(config: NodeConfig, error: BaseException) -> None:
    """Going on could break a promise: stop at once, nothing more is acknowledged."""
    if isinstance(error, OSError):  # nothing else here fails for good
        what = error.filename if is_about_identity(error) else "the log"
        reason = f"{what} cannot be written: {error.strerror or error}"
    elif isinstance(error, LogError | ShelfError):
        reason = str(error)
    elif isinstance(error, MemberRemoved):
        refuse(f"racos: {config.name}: stopped: {error}")
        os._exit(1)
    else:
        reason = f"{type(error).__name__}: {error}"
        log.critical("server.fatal %s", reason, exc_info=error)
    refuse(f"racos: {config.name}: stopped: {reason}")
    os._exit(70)


async def _serve(config: NodeConfig, disk: Callable[[Path], Disk]) -> int:
    config = await join(config)  # first, as a signal may end the wait for the others
    stop, loop = _stop_by_signal(), asyncio.get_running_loop()
    try:
        make_tokens = tokens_of(config.auth_token, config.auth_token_ttl, parse_seconds)
    except (BadTokenOption, OSError) as error:
        raise ConfigError(f"--auth-token: {error}") from None
    identity = identify(config)
    access = config.access
    urls = (*config.listen_client_urls, *access.http_urls, *config.listen_metrics_urls)
    tls = open_credentials(config.client_tls, "clients", urls, config.self_signed_years, PROTOCOLS)
    # A node that cannot be reached must not begin to take part, which writes to its log.
    await check(urls)
    async with Node(config, identity, lambda error: _die(config, error), disk) as node:
        node.on_left = stop.set  # else its clients would go on asking it, in vain
        await _meet_others(node)
        backend = NodeBackend(node)
        passwords = Passwords(config.bcrypt_cost)
        services = Services(backend, _limits_of(config), make_tokens(backend), passwords)
        app, http = _application(node, services, config)
        file = TimelineFile(config.data_dir)
        timekeeper = Timekeeper(backend, file.load(), file, error=clock_error)
        _put_in_front(app, services, backend, timekeeper, config)
        also = _split_http(app, http, config)
        async with asyncio.TaskGroup() as group:
            group.create_task(_close_on(stop, services, node))
            kept = config.compact_after_seconds, config.compact_revisions
            if schedule := schedule_of(*kept, loop.time(), backend.revision):
                group.create_task(compact_by(schedule, backend, stop))
            group.create_task(timekeeper.run(stop))
            for what, asked, places in also:
                group.create_task(_serve_http(asked, what, places, stop, tls))

            def listening(addresses: Sequence[str]) -> None:
                log.info("server.serving clients=%s", ",".join(addresses))
                group.create_task(_tell_ready(node, stop))

            await serve(
                app,
                urls=config.listen_client_urls,
                on_ready=listening,
                stop=stop,
                descriptors=for_clients(),
                tls=tls,
                max_concurrent_streams=access.streams_max,
                keepalive=Keepalive(access.keepalive_interval, access.keepalive_timeout),
            )
            stop.set()
        if node.has_left:
            await asyncio.Event().wait()  # `_die` says so
    log.info("server.stopped")
    return 0


def _application(node: Node, services: Services, config: NodeConfig) -> tuple[GrpcApp, HttpApp]:
    """The services, and the plain HTTP that tells of them and of the node."""
    health, long_calls = NodeHealth(node), LongCalls()
    handling = HandlingTimes() if config.times_calls else None
    http = HttpApp(health)
    app = GrpcApp(
        long_calls.timed(services.routes()),
        http,
        limits=GrpcLimits(max_request_bytes=config.max_request_bytes + GRPC_OVERHEAD_BYTES),
        durations=handling.note if handling else None,
    )
    watchers, waiting = WatcherCollector(services.watchers), WaitingCollector(services.waiting)
    for each in (long_calls, CallCollector(app, http), watchers, waiting, handling):
        if each is not None:
            health.figures.add(each)
    return app, http


def _stop_by_signal() -> asyncio.Event:
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    return stop


async def _meet_others(node: Node) -> None:
    """For a moment, before clients are let in: until then some of them would be told that there is
    no quorum. An API server of Kubernetes ends its watches for that, and lists everything again."""
    with suppress(TimeoutError, Unavailable):
        await _readable(node)


def _put_in_front(
    app: GrpcApp,
    services: Services,
    backend: NodeBackend,
    timekeeper: Timekeeper,
    config: NodeConfig,
) -> None:
    """What else is asked for by plain HTTP on the client port."""
    if config.grpc_gateway:
        places = Places(backend, services.access, backend.places)
        app.http = Console(Gateway(app, app.http), places)
    app.http = Revisions(timekeeper.find, services.access, app.http)
    app.http = Cors(redirecting(app.http), config.cors)


def _limits_of(config: NodeConfig) -> Limits:
    return Limits(
        max_request_bytes=config.max_request_bytes,
        max_txn_ops=config.max_txn_ops,
        watch_progress_notify_interval=config.watch_progress_notify_interval,
    )


def _split_http(
    app: GrpcApp, http: HttpApp, config: NodeConfig
) -> list[tuple[str, AsgiApp, Sequence[str]]]:
    """Guards the plain HTTP of `app`, or takes it away; what else serves some: name, application
    and URLs."""
    guard = guarded(app.http, config.access.hosts)
    app.http = only(REVISION_PATH, guard) if config.access.http_urls else guard
    found: list[tuple[str, AsgiApp, Sequence[str]]] = [
        ("metrics", redirecting(http), config.listen_metrics_urls),
        ("http", guard, config.access.http_urls),
    ]
    return [entry for entry in found if entry[2]]


async def _serve_http(
    http: AsgiApp, what: str, urls: Sequence[str], stop: asyncio.Event, tls: Credentials | None
) -> None:
    """The plain HTTP paths alone, where supervisors and collectors reach them without clients."""

    def listening(addresses: Sequence[str]) -> None:
        log.info("server.serving %s=%s", what, ",".join(addresses))

    await serve(GrpcApp({}, http), urls=urls, on_ready=listening, stop=stop, tls=tls)


async def _tell_ready(node: Node, stop: asyncio.Event) -> None:
    """Say that the member is ready once it is: when it can read what others wrote."""
    has_told = False
    while not stop.is_set():
        try:
            await _readable(node)
        except TimeoutError, Unavailable:
            if not has_told:
                log.warning("server.waiting for a majority of the members")
                has_told = True
            # One that waits for the others is well: nobody should kill it for being slow.
            extend = f"EXTEND_TIMEOUT_USEC={int(30 * READY_SECONDS * 1e6)}"
            notify("STATUS=waiting for a majority of the members", extend)
            with suppress(TimeoutError):  # what fails at once is not tried at once
                async with asyncio.timeout(RETRY_SECONDS):
                    await stop.wait()
        else:
            if not node.driver.votes:
                log.warning("member.no_vote yet, and so no copy to count on: see docs/members.md")
            tell(logging.INFO, "ready to serve client requests")
            notify("READY=1", "STATUS=ready to serve client requests")
            return


async def _readable(node: Node) -> None:
    """Raises TimeoutError or Unavailable. A learner can do no more than read what it has."""
    try:
        async with asyncio.timeout(READY_SECONDS):
            await node.barrier()
    except NotForLearner:
        if not node.has_state:
            raise


async def _close_on(stop: asyncio.Event, services: Services, node: Node) -> None:
    """End what waits, so that the listeners have nothing left to wait for: streams at once, and
    calls if they have not got their answer after a moment."""
    await stop.wait()
    services.close()
    asyncio.get_running_loop().call_later(FINISH_SECONDS, node.stop)
