"""A campaign on real processes for as long as one likes: `make soak`, docs/robustness.md.

Clients as Kubernetes has them work on all members while one after the other is killed, stopped or
paused, and comes back so late that it has to take the state of another. After each of these faults
calls rest for a moment, and everything that was answered and shown is checked.
"""

import asyncio
import random
import shutil
import signal
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import AsyncExitStack, aclosing
from pathlib import Path
from typing import Annotated, NamedTuple

import grpc.aio
import typer

from bench.users import turn_on
from cluster.supervisor import ClusterError, LocalCluster
from etcdshim.pb import rpc_pb2
from racos.sim.campaign import current_commit
from tests.robustness.checks import difference
from tests.robustness.client import NO_TOKENS, Client, WatchEnded
from tests.robustness.collector import Collector, View
from tests.robustness.faults import freeze, kill, restart, stop
from tests.robustness.history import Event, Found, Operation, Outcome
from tests.robustness.leases import Leases
from tests.robustness.load import PATIENCE
from tests.robustness.members import Logs, alarms, differing, hashes
from tests.robustness.objects import Objects, fill
from tests.robustness.record import Record
from tests.robustness.verify import endpoints, linearizable_revision

LEDGER_HEAD = "date\tcommit\tnodes\tminutes\toperations\tfaults\tstates taken\tresult\n"
_WORKERS = 12
_HOLDERS = 6  # of leases
_COMPACT_SECONDS = 4.0
_GLIMPSE_SECONDS = 2.0
_BACK_SECONDS = 4.0  # of load after a member is back
_SHOWN_MAX = 10
_STOPPING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# What a client may be told while members come and go, or of what is compacted.
_ERRORS = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "OUT_OF_RANGE")


class Plan(NamedTuple):
    """What a campaign does."""

    minutes: float = 4.0
    rate: float = 150.0  # calls a second, of all clients together
    seed: int = 1
    objects: int = 2500  # more than fit into one part of a state that is sent
    every: float = 20.0  # seconds from fault to fault
    away: tuple[float, float] = (4.0, 7.0)  # seconds
    history: int = 300_000  # bytes of log that members keep: a few seconds of the load
    auth: bool = False  # whether clients have to say who they are


class Recorder(Collector):
    """Turns to another member when its own is gone; what it sees is the history."""

    def __init__(self, leases: Leases, *clients: Client) -> None:
        super().__init__(*clients)
        self._leases = leases

    async def _note(self, events: Sequence[Event]) -> None:
        self._leases.note(events, time.monotonic())
        await super()._note(events)


class Campaign:
    """On a cluster that has just been made. `findings` says what was wrong; the first ends it."""

    def __init__(
        self, cluster: LocalCluster, plan: Plan, tell: Callable[[str], None] = print
    ) -> None:
        self.findings: list[str] = []
        self.faults: Counter[str] = Counter()
        self.stopping = asyncio.Event()
        self.record = Record()
        self.logs = Logs(cluster)
        self.operations: list[Operation] = []  # since the last check
        self.checked: list[Operation] = []  # between the last two checks
        self.events: list[Event] = []  # as well
        self.seconds = 0.0
        self.tokens = NO_TOKENS  # that its clients show
        self._cluster = cluster
        self._plan = plan
        self._tell = tell
        self._draw = random.Random(plan.seed)
        self._order = self._draw.sample(cluster.names, len(cluster.names))
        self._known: dict[str, Found | None] = {}
        self._views: list[View] = []  # of watches from old revisions
        self._compacted = 1  # asked for
        self._leases = Leases()
        self._clients: dict[str, Client] = {}
        self._followers: dict[str, Collector] = {}
        self._recorder = Recorder(self._leases)

    @property
    def calls(self) -> int:
        return self.record.calls.total() + len(self.operations)

    async def run(self) -> None:
        """Until time is up, `stopping` is set, or something is wrong."""
        begun = time.monotonic()
        try:
            if self._plan.auth:
                self.tokens = await turn_on(self._cluster.endpoints()[0])
            async with AsyncExitStack() as stack:
                for name, endpoint in endpoints(self._cluster).items():
                    client = Client(name, endpoint, self.operations, self.tokens)
                    self._clients[name] = await stack.enter_async_context(client)
                await self._run(begun + 60 * self._plan.minutes)
        except* (AssertionError, TimeoutError, ClusterError, grpc.aio.AioRpcError) as errors:
            self.findings += [f"{type(each).__name__}: {each}" for each in _leaves(errors)]
            self.findings += self.logs.findings()
        self.seconds = time.monotonic() - begun

    async def _run(self, end: float) -> None:
        clients = list(self._clients.values())
        self._recorder = Recorder(self._leases, *clients)
        self._followers = {name: Collector(client) for name, client in self._clients.items()}
        async with asyncio.TaskGroup() as group:
            work = [each.follow() for each in (self._recorder, *self._followers.values())]
            work += [self._leases.hold(clients, self._part()) for _ in range(_HOLDERS)]
            tasks = [group.create_task(each) for each in work]
            await fill(clients, self._plan.objects)
            number = 0
            while not (self.findings or self.stopping.is_set()):
                number += 1
                is_last = time.monotonic() + self._plan.every >= end
                await self._round(number, is_last=is_last)
                if is_last:
                    break
            for task in tasks:
                task.cancel()

    def _part(self) -> random.Random:
        """Draws of its own for each that works by itself."""
        return random.Random(self._draw.random())

    async def _round(self, number: int, *, is_last: bool) -> None:
        end = time.monotonic() + self._plan.every
        load = Objects(
            endpoints(self._cluster),
            per_member=max(1, _WORKERS // len(self._clients)),
            rate=self._plan.rate,
            count=self._plan.objects,
            seed=self._draw.getrandbits(32),
            known=self._known,
            operations=self.operations,
            tokens=self.tokens,
        )
        async with load, asyncio.TaskGroup() as beside:
            tasks = [beside.create_task(each) for each in (self._compact(), self._glimpse())]
            await self._wait(self._draw.uniform(0.5, 1.5))
            fault = await self._harm(number)
            await self._wait(max(end - time.monotonic(), min(_BACK_SECONDS, self._plan.every / 4)))
            for task in tasks:
                task.cancel()
        state = await self._check(fault.split()[0], everywhere=is_last or self.stopping.is_set())
        self._tell(
            f"{time.strftime('%H:%M:%S')} round {number}: {fault}; "
            f"{self.logs.states_taken} states taken, {self.logs.states_proven} proven, "
            f"{self.calls} operations "
            f"({self.record.calls[Outcome.UNKNOWN]} unknown), {self._leases.granted} leases; "
            f"{state}; {len(self.findings) or 'no'} errors"
        )

    async def _wait(self, seconds: float) -> None:
        """Shorter if the campaign is to stop."""
        try:
            async with asyncio.timeout(seconds):
                await self.stopping.wait()
        except TimeoutError:
            pass

    async def _harm(self, number: int) -> str:
        """One member in turn, of five or more now and then two, is away for a while."""
        names = self._order[number % len(self._order) :] + self._order[: number % len(self._order)]
        away = self._draw.uniform(*self._plan.away)
        kind = self._draw.choices(("killed", "stopped", "paused"), (8, 1, 1))[0]
        if kind == "killed":
            two = len(names) >= 5 and self._draw.random() < 0.25
            victims = names[: 1 + two]
            await kill(self._cluster, victims)
        else:
            victims = names[:1]
        self.faults[kind] += len(victims)
        if kind == "paused":
            await freeze(self._cluster, victims[0], away)
        else:
            if kind == "stopped":
                await stop(self._cluster, victims[0])
            await self._wait(away)
            await restart(self._cluster, victims)
        return f"{'+'.join(victims)} {kind} for {away:.1f} s"

    async def _compact(self) -> None:
        """Always to what was the newest revision some seconds before; never what the recorder has
        not seen."""
        draw = self._part()
        while True:
            revision = self._recorder.revision
            await asyncio.sleep(_COMPACT_SECONDS)
            if revision > self._compacted:
                self._compacted = revision
                client = draw.choice(list(self._clients.values()))
                request = rpc_pb2.CompactionRequest(revision=revision)
                try:
                    await client.compact(request, timeout=_COMPACT_SECONDS)
                except grpc.aio.AioRpcError as error:
                    self._note_error(f"{error.code().name}: {error.details()}")

    async def _glimpse(self) -> None:
        """Watches from old revisions up to what is the newest one then."""
        draw = self._part()
        while True:
            await asyncio.sleep(_GLIMPSE_SECONDS)
            last = self._recorder.revision
            client = draw.choice(list(self._clients.values()))
            oldest = max(self._compacted + 1, self.events[0].revision if self.events else 2)
            first = draw.randint(min(oldest, last), last)
            seen: list[Event] = []
            try:
                async with aclosing(client.watch(first, PATIENCE)) as responses:
                    async for events in responses:
                        seen.extend(events)
                        if events and events[-1].revision >= last:
                            break
            except grpc.aio.AioRpcError as error:
                self._note_error(f"{error.code().name}: {error.details()}")
            except WatchEnded as end:
                if not first <= end.compacted <= self._compacted:
                    raise
            finally:
                if seen:
                    self._views.append(View(client.member, first, seen[-1].revision, seen))

    def _note_error(self, error: str) -> None:
        if not error.startswith(_ERRORS):
            self.findings.append(f"unexpected error: {error}")

    async def _check(self, victims: str, *, everywhere: bool) -> str:
        """No call is under way but those of leases."""
        now = time.monotonic()
        told = {name: await linearizable_revision(each) for name, each in self._clients.items()}
        first, revision = next(iter(told.values())), min(told.values())
        self.findings += [
            f"{name} is at revision {each}, another one was at {first}"
            for name, each in told.items()
            if each < first
        ]
        found = await hashes(self._clients, revision)
        self.findings += differing(found, revision)
        await self._recorder.reached(revision)
        for name, follower in self._followers.items():
            try:
                await follower.reached(revision)
            except TimeoutError:
                self.findings.append(f"a watch of {name} does not come to revision {revision}")
        events = self._recorder.take(revision)
        self.checked = [each for each in self.operations if each.revision <= revision]
        self.operations[:] = [each for each in self.operations if each.revision > revision]
        self.findings += self.record.add(self.checked, events)
        self.findings += self._watched(events, revision)
        self.findings += self._leases.findings
        self.findings += self._leases.outlived(self.record.past.states, now)
        for name in self._clients if everywhere else victims.split("+"):
            _, contents = await self._clients[name].contents(PATIENCE, revision)
            wrong = difference(contents, self.record.past.states)
            self.findings += [f"{name}: {wrong}"] if wrong else []
        self.findings += await alarms(self._clients)
        self.findings += self.logs.findings()
        return f"hash {' '.join(sorted({f'{each:08x}' for each in found.values()}))} at {revision}"

    def _watched(self, events: list[Event], revision: int) -> Iterator[str]:
        """Whether every watch showed the same."""
        for error in self._recorder.errors.union(*(f.errors for f in self._followers.values())):
            if not error.startswith(_ERRORS):
                yield f"unexpected error of a watch: {error}"
        first = events[0].revision if events else revision
        for name, follower in self._followers.items():
            gaps, follower.compacted = follower.compacted, []
            self._views.append(View(name, first, revision, follower.take(revision), gaps))
        known = [*self.events, *events]
        self.events = events
        for view in self._views:
            if problem := view.problem(known):
                yield problem
        self._views.clear()


def _leaves(errors: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    for error in errors.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _leaves(error)
        else:
            yield error


def soak(n: int, plan: Plan, ledger: Path | None, tell: Callable[[str], None] = print) -> bool:
    """A campaign on a new cluster, and its line in the ledger; whether all held. What failed is
    kept."""
    commit = current_commit()
    directory = Path(tempfile.mkdtemp(prefix="racos-soak-"))
    flags = (f"--history-bytes={plan.history}", f"--segment-bytes={plan.history}")
    # These clients log in once, and a member that has restarted goes by a token's age.
    flags += (f"--auth-token-ttl={round(60 * plan.minutes) + 3600}",) if plan.auth else ()
    with LocalCluster(n, data_dir=directory, flags=flags) as cluster:
        campaign = Campaign(cluster, plan, tell)
        asyncio.run(_until_stopped(campaign))
    faults = " ".join(f"{kind}:{count}" for kind, count in sorted(campaign.faults.items()))
    result = "FAILED" if campaign.findings else "ok"
    if campaign.tokens != NO_TOKENS:
        result += " (with users)"
    if campaign.stopping.is_set():
        result += " (stopped)"
    taken = campaign.logs.states_taken
    if campaign.findings:
        _keep(campaign, directory)
        tell("\n".join(f"WRONG {each}" for each in campaign.findings[:_SHOWN_MAX]))
        tell(f"{len(campaign.findings)} errors; all of them, data and logs are in {directory}")
    else:
        shutil.rmtree(directory)
    minutes = f"{campaign.seconds / 60:.1f}"
    tell(
        f"{result}: {n} nodes, {minutes} minutes, {campaign.calls} operations, "
        f"faults {faults or 'none'}, {taken} states taken"
    )
    if ledger is not None:
        when = time.strftime("%Y-%m-%d")
        what = (when, commit, n, minutes, campaign.calls, faults or "none", taken, result)
        _append(ledger, "\t".join(map(str, what)) + "\n")
    return not campaign.findings


async def _until_stopped(campaign: Campaign) -> None:
    """A signal ends the round under way, which is checked like any other."""
    loop = asyncio.get_running_loop()
    for number in _STOPPING:
        loop.add_signal_handler(number, campaign.stopping.set)
    await campaign.run()


def _keep(campaign: Campaign, directory: Path) -> None:
    """What was found, and what was called and shown since the last check but one."""
    for name, lines in (
        ("findings", campaign.findings),
        ("events", campaign.events),
        ("operations", [*campaign.checked, *campaign.operations]),
    ):
        (directory / f"{name}.txt").write_text("".join(f"{line}\n" for line in lines))


def _append(ledger: Path, line: str) -> None:
    fresh = not ledger.exists()
    with ledger.open("a", encoding="utf-8") as file:
        file.write((LEDGER_HEAD if fresh else "") + line)


def main(
    nodes: Annotated[int, typer.Option(min=3, max=7, help="Members of the cluster.")] = 3,
    minutes: Annotated[float, typer.Option(min=0.1, help="How long.")] = Plan().minutes,
    rate: Annotated[float, typer.Option(min=1, help="Calls a second at most.")] = Plan().rate,
    seed: Annotated[int, typer.Option(help="Draws other victims, times and calls.")] = 1,
    auth: Annotated[bool, typer.Option("--auth", help="Clients log in as a user.")] = False,
    ledger: Annotated[Path | None, typer.Option(help="Append the result to this file.")] = None,
) -> None:
    """Real nodes under a load like Kubernetes', one after the other away, everything checked."""
    plan = Plan(minutes=minutes, rate=rate, seed=seed, auth=auth)
    raise typer.Exit(not soak(nodes, plan, ledger, lambda line: print(line, flush=True)))


if __name__ == "__main__":
    typer.run(main)
