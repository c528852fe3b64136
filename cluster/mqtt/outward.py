"""Changes of keys become retained messages, each at least once, in order for each key."""

import asyncio
import logging
from collections.abc import Iterable, Sequence
from contextlib import closing
from typing import Final

from racos.client import Compacted, Event
from racos.client.changes import end_of
from racos.client.watch import Seen

from .ledger import Ledger, Position
from .link import Link, Links
from .pipeline import Pipeline, Suspects
from .settings import ROOT, Outward, Settings
from .store import Store
from .topics import TopicTemplate

__all__ = ["Sender"]

_LOG: Final = logging.getLogger("racos.mqtt")
_ANSWERS_MAX: Final = 32  # of the watch that wait; more stay with the member
_SAVE_SECONDS: Final = 0.25  # between positions
_CHECK_SECONDS: Final = 5.0
_LOOK_SECONDS: Final = 1.0  # between two looks at whether the store has gone back
_MARK_SECONDS: Final = 5.0
_CUTS_TOLD: Final = 2
_LAST_SECONDS: Final = 10.0  # for what is in flight at the end
_BARRIER: Final = b"?"
_UNDONE: Final = (
    "racos has lost changes that were sent, as after a restore; sending all keys. "
    "Topics of keys that the lost changes created are not cleared"
)


class Sender:
    def __init__(self, settings: Settings, outward: Outward, store: Store) -> None:
        self._outward = outward
        self._store = store
        self._ledger = Ledger(store, settings.name)
        self._links = Links(settings.broker, f"racos-{settings.name}-out")
        self._mark = f"{ROOT.decode()}{settings.name}/position"
        self._suspects = Suspects()
        self._cut_at_mark = 0  # connections in a row: so some brokers refuse a topic

    async def connect(self) -> Link:
        """The first time. Raises ClusterError."""
        return await self._links.connect(first=True)

    async def run(self, link: Link, stopping: asyncio.Event) -> None:
        """Returns after the end was asked for. Raises ClusterError and Refused."""
        await self._links.keep(link, lambda link: self._serve(link, stopping), stopping)

    async def _serve(self, link: Link, stopping: asyncio.Event) -> None:
        with closing(Pipeline(link, self._suspects)) as pipeline:
            await self._serve_on(link, pipeline, stopping)

    async def _serve_on(self, link: Link, pipeline: Pipeline, stopping: asyncio.Event) -> None:
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(link.wait_lost())
            sending = group.create_task(self._send(link, pipeline))
            saving = group.create_task(self._keep_saving(link, pipeline))
            await stopping.wait()
            sending.cancel()
            try:
                async with asyncio.timeout(_LAST_SECONDS):
                    await pipeline.drain()
                    await self._save(link, pipeline)
            except TimeoutError:
                _LOG.warning("not everything was acknowledged; it will be sent again")
            saving.cancel()
            watching.cancel()

    async def _send(self, link: Link, pipeline: Pipeline) -> None:
        position = await self._ledger.position()
        revision = await self._resume(link, position)
        while True:
            if not revision:
                try:
                    revision = await self._send_all(pipeline, position)
                except Compacted:
                    _LOG.warning("the state was compacted while it was sent; beginning again")
                    position = await self._ledger.position()  # what was sent may be gone since
                    continue
            answers = asyncio.Queue[Seen | None](_ANSWERS_MAX)
            async with asyncio.TaskGroup() as group:
                watching = group.create_task(self._watch(answers, revision + 1))
                looking = group.create_task(self._look_for_restore(answers, watching))
                while changes := await _waiting(answers):
                    await self._forward(link, pipeline, changes)
                looking.cancel()
            if await self._ledger.is_undone():
                _LOG.warning(_UNDONE)
            else:
                _LOG.warning("changes after revision %d are compacted; sending all keys", revision)
            await pipeline.rewind()
            position = await self._ledger.position()
            revision = 0

    async def _watch(self, answers: asyncio.Queue[Seen | None], revision: int) -> None:
        """Puts a None when the history is gone."""
        try:
            async for change in self._store.changes(self._outward.prefix, revision):
                await answers.put(change)
        except Compacted:
            await answers.put(None)

    async def _look_for_restore(
        self, answers: asyncio.Queue[Seen | None], watching: asyncio.Task[None]
    ) -> None:
        """Likewise. A watch does not tell: it waits until its revision comes a second time."""
        while not await self._ledger.is_undone():  # noqa: ASYNC110 (there is no event for it)
            await asyncio.sleep(_LOOK_SECONDS)
        watching.cancel()  # `_waiting` would let its answers pass the None again and again
        await answers.put(None)

    async def _forward(self, link: Link, pipeline: Pipeline, changes: Sequence[Seen]) -> None:
        """Sends changes as they came, after noting the keys that are new."""
        await self._note(event for change in changes for event in change.events)
        for change in changes:
            events = [event for event in change.events if not event.key.startswith(ROOT)]
            for event in events:
                topic = self._outward.topics.topic(event.key)
                await pipeline.send(topic, event.value or b"", event.key, event.revision)
            # Not for changes of the bridge's own keys: keeping the position is one of them.
            if events or not change.events:
                pipeline.checkpoint(change.revision)
        if self._ledger.is_full:
            await pipeline.drain()
            await self._save(link, pipeline)
        self._links.works()

    async def _note(self, events: Iterable[Event]) -> None:
        """Which keys are new, and which are gone after all these events."""
        new, gone = set[bytes](), dict[bytes, int]()
        for event in events:
            if event.key.startswith(ROOT):
                continue
            if event.value is None:
                gone[event.key] = event.revision
            elif event.created == event.revision:
                new.add(event.key)
                gone.pop(event.key, None)
        if new:
            await self._ledger.note(new, self._outward.topics)
        for key, revision in gone.items():
            self._ledger.deleted(key, revision)

    async def _send_all(self, pipeline: Pipeline, position: Position | None) -> int:
        """Sends the present state; its revision. Raises Compacted."""
        prefix, topics = self._outward
        # One for both passes: a key that went between them would be neither cleared nor watched.
        revision = await self._ledger.revision()
        if position is not None:
            await self._clear(pipeline, TopicTemplate(position.topic, position.prefix), revision)
        # From here on topics are those of these settings. Revision 0: there is more to send.
        await self._ledger.advance(0, self._outward)
        sent = 0
        async for page in self._store.pages(prefix or b"\0", end_of(prefix), revision=revision):
            entries = [entry for entry in page.kvs if not entry.key.startswith(ROOT)]
            await self._ledger.note([entry.key for entry in entries], topics)
            for entry in entries:
                topic = topics.topic(entry.key)
                await pipeline.send(topic, entry.value, entry.key, entry.mod_revision)
            sent += len(entries)
        pipeline.checkpoint(revision)
        self._links.works()
        _LOG.info("sent all %d keys as of revision %d", sent, revision)
        return revision

    async def _clear(self, pipeline: Pipeline, former: TopicTemplate, revision: int) -> None:
        """Clears what was sent for keys that are gone by then, or now have another topic."""
        prefix, topics = self._outward
        async for keys in self._ledger.noted():
            gone = set(keys)
            if keys:
                span = keys[0], keys[-1] + b"\0"
                async for page in self._store.pages(*span, revision=revision, keys_only=True):
                    gone -= {entry.key for entry in page.kvs if entry.key.startswith(prefix)}
            for key in keys:
                topic = former.topic(key)
                if key in gone or topic != topics.topic(key):
                    await pipeline.send(topic, b"", key, 0)
            await pipeline.drain()
            await self._ledger.forget(sorted(gone), former)

    async def _resume(self, link: Link, position: Position | None) -> int:
        """The revision after which to go on; 0: with the present state of all keys."""
        if position is None:
            return 0
        if position[1:] != (self._outward.prefix, self._outward.topics.text):
            _LOG.info("--prefix or --topic is new: sending all keys")
            return 0
        if self._cut_at_mark == _CUTS_TOLD:
            _LOG.error(
                "the broker closes the connection at topic %s: let this user write and read it",
                self._mark,
            )
        self._cut_at_mark += 1
        marked = await self._marked(link)
        self._cut_at_mark = 0
        if 0 < position.revision < (marked or 0) or await self._ledger.is_undone():
            _LOG.warning(_UNDONE)
            return 0
        if marked is None:
            return position.revision
        if marked < position.revision:
            _LOG.warning("the broker may lack what came after revision %d; sending it", marked)
        return min(marked, position.revision)

    async def _marked(self, link: Link) -> int | None:
        """The position that the broker has retained; 0: none, None: it lets us keep none there.

        A broker that was killed comes back with what it had saved some time ago. The position was
        sent after everything up to it: where it is, all of that is.
        """
        marked = 0
        try:
            async with asyncio.timeout(_MARK_SECONDS):
                if not await link.join(self._mark):
                    raise TimeoutError
                # What is retained comes before what is sent now.
                await link.publish(self._mark, _BARRIER, qos=1)
                while (message := await link.inbox.get()) is not None:
                    if str(message.topic) != self._mark:
                        continue
                    if message.payload == _BARRIER:
                        break
                    marked = int(message.payload) if message.payload.isdigit() else 0
                await link.unsubscribe(self._mark)
        except TimeoutError:
            _LOG.warning(
                "this user may not write and read topic %s: "
                "what the broker loses in a crash will not be sent again",
                self._mark,
            )
            return None
        return marked

    async def _keep_saving(self, link: Link, pipeline: Pipeline) -> None:
        while True:
            try:
                async with asyncio.timeout(_CHECK_SECONDS):
                    await pipeline.progress.wait()
            except TimeoutError:
                pipeline.check()
                continue
            await self._save(link, pipeline)
            await asyncio.sleep(_SAVE_SECONDS)

    async def _save(self, link: Link, pipeline: Pipeline) -> None:
        pipeline.progress.clear()
        if pipeline.settled:
            revision = pipeline.settled
            # In this order, a broker that is further than the store shows a restore.
            await self._ledger.advance(revision, self._outward)
            await link.publish(self._mark, str(revision), qos=1, retain=True)


async def _waiting(answers: asyncio.Queue[Seen | None]) -> list[Seen]:
    """What there is, at least one; nothing when the history is gone."""
    changes = []
    change = await answers.get()
    while change is not None:
        changes.append(change)
        if answers.empty():
            break
        change = answers.get_nowait()
    else:
        if changes:
            answers.put_nowait(None)
    return changes
