"""Long work over the store in steps, between which everything else goes on."""

import asyncio
from collections import deque
from weakref import WeakKeyDictionary

from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate
from racos.mvcc.fingerprint import Fingerprint
from racos.mvcc.steps import Steps
from racos.mvcc.view import View

KEYS_PER_STEP = 256  # about a millisecond


_waiting: WeakKeyDictionary[asyncio.AbstractEventLoop, deque[asyncio.Future[None]]] = (
    WeakKeyDictionary()
)


async def others_first() -> None:
    """Let everything else go on. Of all who do long work, one at a time goes on in a turn of the
    loop: so many of them hold up others no more than one does."""
    loop = asyncio.get_running_loop()
    waiting = _waiting.setdefault(loop, deque())
    own: asyncio.Future[None] = loop.create_future()
    waiting.append(own)
    if len(waiting) == 1:
        loop.call_soon(_next, loop, waiting)
    await own


def _next(loop: asyncio.AbstractEventLoop, waiting: deque[asyncio.Future[None]]) -> None:
    first = waiting.popleft()
    if not first.done():  # else its call was cancelled
        first.set_result(None)
    if waiting:
        loop.call_soon(_next, loop, waiting)


async def finish[T](steps: Steps[T]) -> T:
    """The result of work that is done in steps."""
    try:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            await others_first()
    finally:
        steps.close()


def view_of(backend: Backend) -> View:
    """The store as it is now. Raises GrpcError if it cannot be shown."""
    try:
        return backend.view()
    except BackendFailure as failure:
        raise translate(failure) from None


async def fingerprint(backend: Backend, revision: int) -> tuple[Fingerprint, int]:
    """The finished hash at a revision (the current one if it is not above 0), and the store's
    revision. Raises GrpcError for one that is compacted or in the future."""
    view = view_of(backend)
    try:
        wanted = revision if revision > 0 else view.revision
        if wanted < view.compact_revision:
            raise Refusal.COMPACTED.error()
        if wanted > view.revision:
            raise Refusal.FUTURE_REVISION.error()
        work = Fingerprint(view, wanted)
        while not work.step(KEYS_PER_STEP):
            await others_first()
        return work, view.revision
    except BackendFailure as failure:
        raise translate(failure) from None
    finally:
        view.close()
