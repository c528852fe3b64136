"""Watchers of all that happens, one per member, which take up again what a fault cut off."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

import grpc.aio

from cluster.supervisor import LocalCluster
from tests.robustness.client import Client, WatchEnded
from tests.robustness.history import Event
from tests.robustness.load import PATIENCE
from tests.robustness.verify import endpoints, first_difference

STREAM_SECONDS = 120.0
RETRY_SECONDS = 0.05


class View(NamedTuple):
    """What a watch showed of some revisions, the last included."""

    member: str
    first: int
    last: int
    events: Sequence[Event]
    compacted: Sequence[range] = ()  # revisions that it could not have any more

    def problem(self, history: Sequence[Event]) -> str | None:
        """What is not as all that happened says."""
        due = [
            event
            for event in history
            if self.first <= event.revision <= self.last
            and not any(event.revision in gap for gap in self.compacted)
        ]
        if self.events == due:
            return None
        difference = first_difference(due, self.events)
        return f"a watch of {self.member} from {self.first} showed something else: {difference}"


class Collector:
    """Follows one member from revision 1 on; resumes behind what it has when the stream ends, at
    the next one if there are several."""

    def __init__(self, *clients: Client) -> None:
        self.responses: list[Sequence[Event]] = []
        self.breaks = 0
        self.compacted: list[range] = []  # revisions that were when it asked for them
        self.errors: set[str] = set()
        self._clients = clients
        self._next = 1
        self._progress = asyncio.Condition()

    @property
    def events(self) -> list[Event]:
        return [event for response in self.responses for event in response]

    @property
    def revision(self) -> int:
        """Everything up to here has come."""
        return self._next - 1

    def take(self, upto: int) -> list[Event]:
        """The events up to a revision, which are forgotten here."""
        events = self.events
        self.responses = [[event for event in events if event.revision > upto]]
        return [event for event in events if event.revision <= upto]

    async def follow(self) -> None:
        while True:
            client = self._clients[self.breaks % len(self._clients)]
            try:
                async with contextlib.aclosing(
                    client.watch(self._next, STREAM_SECONDS)
                ) as responses:
                    async for events in responses:
                        await self._note(events)
            except grpc.aio.AioRpcError as error:
                self.errors.add(f"{error.code().name}: {error.details()}")
            except WatchEnded as end:
                if end.compacted < self._next:
                    raise
                self.compacted.append(range(self._next, end.compacted + 1))
                self._next = end.compacted + 1
            self.breaks += 1
            await asyncio.sleep(RETRY_SECONDS)

    async def _note(self, events: Sequence[Event]) -> None:
        if events:
            self.responses.append(events)
            self._next = events[-1].revision + 1
            async with self._progress:
                self._progress.notify_all()

    async def reached(self, revision: int) -> None:
        async with asyncio.timeout(PATIENCE), self._progress:
            await self._progress.wait_for(lambda: self._next > revision)


@asynccontextmanager
async def collectors(cluster: LocalCluster) -> AsyncIterator[dict[str, Collector]]:
    """One collector per member."""
    async with contextlib.AsyncExitStack() as stack:
        found = {}
        for name, endpoint in endpoints(cluster).items():
            client = await stack.enter_async_context(Client(name, endpoint, []))
            found[name] = Collector(client)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(each.follow()) for each in found.values()]
            yield found
            for task in tasks:
                task.cancel()
