"""The same client without async, for scripts: each call waits for its outcome.

An event loop in a thread of its own does the work, so leases renew while the script is busy.
"""

import asyncio
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator, Sequence
from concurrent.futures import CancelledError
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import datetime
from types import TracebackType
from typing import Any, Self

from racos.client import client as async_client
from racos.client.changes import Condition, Operation, Text
from racos.client.client import Settings
from racos.client.download import Download
from racos.client.job import Job
from racos.client.lease import Lease
from racos.client.locks import Turn
from racos.client.markers import WriteKey
from racos.client.outcomes import Committed
from racos.client.past import RevisionAt
from racos.client.reader import Found, KeyValue
from racos.client.session import Session
from racos.client.upload import Upload
from racos.client.watch import Event
from racos.tls.client import ClientTls

__all__ = ["Client", "PlainSession"]


_END_SECONDS = 5.0  # for what is cancelled to clear up


class PlainSession:
    """As `racos.client.Session`."""

    def __init__(self, client: Client, session: Session) -> None:
        self._client = client
        self._session = session
        self.put = session.put
        self.delete = session.delete
        self.demand = session.demand

    def get(self, key: Text) -> bytes | None:
        return self._client.run(self._session.get(key))

    def commit(self) -> Committed:
        return self._client.run(self._session.commit())


class PlainUpload:
    """As `racos.client.Upload`."""

    def __init__(self, client: Client, upload: Upload) -> None:
        self._client = client
        self._upload = upload

    @property
    def committed(self) -> Committed:
        return self._upload.committed

    @property
    def size(self) -> int:
        return self._upload.size

    def write(self, data: bytes) -> None:
        self._client.run(self._upload.write(data))


class PlainDownload:
    """As `racos.client.Download`, to be iterated over with `for`."""

    def __init__(self, client: Client, download: Download) -> None:
        self._client = client
        self._download = download
        self.key = download.key
        self.size = download.size
        self.revision = download.revision

    def __iter__(self) -> Iterator[bytes]:
        return self._client.iterate(aiter(self._download))


class Client:
    """As `racos.client.Client`, whose methods say more; use as `with`. Threads may share it."""

    def __init__(
        self,
        endpoints: str | Sequence[str] = "127.0.0.1:2379",
        *,
        tls: ClientTls | None = None,
        user: str = "",
        settings: Settings | None = None,
    ) -> None:
        self._client = async_client.Client(endpoints, tls=tls, user=user, settings=settings)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._starting = threading.RLock()  # no work begins on a loop that is being stopped
        self._sources: set[AsyncGenerator[Any]] = set()  # that are being gone through

    def __enter__(self) -> Self:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(
            target=self._loop.run_forever, name="racos-client", daemon=True
        )
        self._thread.start()
        try:
            self.run(self._client.__aenter__())
        except BaseException:
            self._stop(None)
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._stop(self._client.__aexit__(kind, error, traceback))

    def _stop(self, last: Coroutine[Any, Any, None] | None) -> None:
        loop = self._loop
        assert loop is not None
        assert self._thread is not None
        try:
            self._exclusively(setattr, self, "_loop", None)
            job = Job(_end(list(self._sources), last))
            loop.call_soon_threadsafe(job.start)
            job.result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            self._thread.join()
            loop.close()

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine of the async client. Who is interrupted cancels it."""
        job = Job(work)
        try:
            if not self._exclusively(self._schedule, job.start):
                work.close()
                raise RuntimeError("use the client inside of `with`")
            return job.result()
        except CancelledError:
            if self._loop is None:
                raise RuntimeError("the client was closed meanwhile") from None
            raise
        except BaseException:
            self._exclusively(self._schedule, job.cancel)
            raise

    def _schedule(self, step: Callable[[], None]) -> bool:
        """False if there is no loop, or none any more."""
        if self._loop is None:
            return False
        self._loop.call_soon_threadsafe(step)
        return True

    def _exclusively[T](self, action: Callable[..., T], *arguments: object) -> T:
        """Not by `with`: in Python 3.14 an interrupt can leave that lock taken (gh-148874)."""
        try:
            self._starting.acquire()
            return action(*arguments)
        finally:
            try:  # noqa: SIM105 (a call of `suppress` could be interrupted)
                self._starting.release()
            except RuntimeError:  # interrupted before it was taken
                pass

    # Writes.

    def put(
        self, key: Text, value: Text, *, lease: int = 0, only_if: Sequence[Condition] = ()
    ) -> Committed:
        return self.run(self._client.put(key, value, lease=lease, only_if=only_if))

    def delete(
        self, key: Text, *, prefix: bool = False, only_if: Sequence[Condition] = ()
    ) -> Committed:
        return self.run(self._client.delete(key, prefix=prefix, only_if=only_if))

    @contextmanager
    def upload(
        self, key: Text, *, lease: int = 0, only_if: Sequence[Condition] = ()
    ) -> Generator[PlainUpload]:
        upload = self._client.upload(key, lease=lease, only_if=only_if)
        try:
            yield PlainUpload(self, upload)
        except BaseException as error:
            self.run(upload.__aexit__(type(error), error, None))
            raise
        self.run(upload.__aexit__(None, None, None))

    def tidy(self, prefix: Text = "") -> int:
        return self.run(self._client.tidy(prefix))

    def write(
        self,
        operations: Sequence[Operation],
        *,
        only_if: Sequence[Condition] = (),
        key: WriteKey | None = None,
    ) -> Committed:
        return self.run(self._client.write(operations, only_if=only_if, key=key))

    def reserve(self) -> WriteKey:
        return self.run(self._client.reserve())

    def resolve(self, key: WriteKey) -> Committed | None:
        return self.run(self._client.resolve(key))

    # Reads and sessions.

    def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        return self.run(self._client.get(key, revision=revision))

    def download(self, key: Text, *, revision: int = 0) -> PlainDownload | None:
        download = self.run(self._client.download(key, revision=revision))
        return None if download is None else PlainDownload(self, download)

    def revision_at(self, time: datetime | str) -> RevisionAt:
        return self.run(self._client.revision_at(time))

    def list(self, prefix: Text, *, revision: int = 0, limit: int = 0) -> Found:
        return self.run(self._client.list(prefix, revision=revision, limit=limit))

    def session(self) -> PlainSession:
        return PlainSession(self, self._client.session())

    def atomically[T](self, body: Callable[[PlainSession], T], *, tries: int = 20) -> T:
        async def in_thread(session: Session) -> T:
            # Where it may wait for this loop.
            return await asyncio.to_thread(body, PlainSession(self, session))

        return self.run(self._client.atomically(in_thread, tries=tries))

    # Leases, locks, elections, watches.

    @contextmanager
    def lease(self, ttl: int = 10) -> Generator[Lease]:
        async def make() -> Lease:
            return await self._client.lease(ttl).__aenter__()

        lease = self.run(make())
        try:
            yield lease
        finally:
            self.run(lease.__aexit__(None, None, None))

    def lock(
        self, name: Text, *, ttl: int = 10, timeout: float = 60.0
    ) -> AbstractContextManager[Turn]:
        return self._enter(lambda: self._client.lock(name, ttl=ttl, timeout=timeout))

    def lead(
        self, name: Text, value: Text, *, ttl: int = 10, timeout: float = 3600.0
    ) -> AbstractContextManager[Turn]:
        return self._enter(lambda: self._client.lead(name, value, ttl=ttl, timeout=timeout))

    @contextmanager
    def _enter(self, make: Callable[[], Turn]) -> Generator[Turn]:
        async def enter() -> Turn:
            return await make().__aenter__()

        turn = self.run(enter())
        try:
            yield turn
        finally:
            self.run(turn.__aexit__(None, None, None))

    def leader(self, name: Text) -> bytes | None:
        return self.run(self._client.leader(name))

    def next_revision(self, key: Text) -> int:
        return self.run(self._client.next_revision(key))

    def watch(self, key: Text, *, prefix: bool = False, start: int = 0) -> Iterator[Event]:
        """Without `start`, from this call on."""
        start = start or self.next_revision(key)
        return self.iterate(self._client.watch(key, prefix=prefix, start=start))

    def iterate[T](self, source: AsyncGenerator[T]) -> Iterator[T]:
        """Go through what the async client gives."""

        async def following() -> T | None:
            return await anext(source, None)

        self._sources.add(source)
        try:
            while (found := self.run(following())) is not None:
                yield found
        finally:
            self._sources.discard(source)
            if self._loop is not None:  # else the client has ended it
                self.run(source.aclose())


async def _end(
    sources: Sequence[AsyncGenerator[Any]], last: Coroutine[Any, Any, None] | None
) -> None:
    """Other threads may still wait for work of theirs, which must end before the loop does."""
    if others := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in others:
            task.cancel()
        await asyncio.wait(others, timeout=_END_SECONDS)
    for source in sources:  # the loop would close the generators inside them at the same time
        with suppress(RuntimeError):  # one whose task did not end in time
            await source.aclose()
    if last is not None:
        await last
    await asyncio.get_running_loop().shutdown_asyncgens()
