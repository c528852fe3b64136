"""For calls that need no majority, and yet should know of a write that was just acknowledged.

A member that nobody waits at hears of writes late (`racos.node.peers.outbound`). One of etcd hears
of them as soon as the client does, so programs rely on it, though nothing promises it.
"""

import asyncio
from collections.abc import Iterable

from etcdshim.backend import Backend
from racos.mvcc.command import Operation, Range

WAIT_SECONDS = 1.0  # well below the 5 s after which etcdctl gives up


async def catch_up(backend: Backend) -> bool:
    """Apply all that was acknowledged anywhere, if that can be done soon; whether it was."""
    if not backend.leader():
        return False
    barrier = backend.barrier()
    try:
        await asyncio.wait([barrier], timeout=WAIT_SECONDS)  # `asyncio.timeout` needs a task
    finally:
        is_late = barrier.cancel()
    return not is_late and barrier.exception() is None


def is_ahead(reads: Iterable[Operation], backend: Backend) -> bool:
    """Whether one of them names a revision that is not applied here: another member may have told
    the client of it."""
    return any(isinstance(read, Range) and read.revision > backend.revision for read in reads)
