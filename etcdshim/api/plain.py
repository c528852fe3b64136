"""Plain calls: answered without coroutines and futures, and most without message objects.

A put of a key and a value, maybe with a lease, a read, and a transaction about a few single keys
are nearly all that clients ask for. `plain_reads` and `plain_writes` take such calls, with the
checks of `kv`. Whatever else a request says, and one that may be too large or find no room, is left
to the ordinary code there: then nothing was done here. A read that takes steps goes on there.

Each route says whether the call, or all of a burst, is plain, and was taken. Nobody is refused here
for who it is, as this member may not know all yet.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from etcdshim.accounts.access import Access
from etcdshim.accounts.tokens import SimpleTokens
from etcdshim.api.header import Headers
from etcdshim.api.kv import KvService
from etcdshim.api.plain_reads import PlainReads
from etcdshim.api.plain_writes import PlainWrites
from etcdshim.backend import Backend
from etcdshim.limits import Limits
from etcdshim.rpc.burst import Burst
from etcdshim.rpc.unary import UnaryCall


class PlainRoute(NamedTuple):
    """What `Unary.plain` and `Unary.burst` are."""

    call: Callable[[UnaryCall], bool] | None = None
    burst: Callable[[Burst], bool] | None = None


def plain_routes(
    backend: Backend,
    limits: Limits,
    headers: Headers,
    access: Access | None = None,
    kv: KvService | None = None,
) -> Mapping[str, PlainRoute]:
    """By path. A backend that was written for an earlier version has no bursts, or none of it."""
    if not (hasattr(backend, "submit") and hasattr(backend, "read")):
        return {}
    access = access or Access(backend, SimpleTokens(backend))
    kv = kv or KvService(backend, limits, headers, access)
    reads = PlainReads(backend, limits, headers, access, kv)
    writes = PlainWrites(backend, limits, headers, access, kv)
    bursts = hasattr(backend, "submit_all") and hasattr(backend, "read_all")
    return {
        "/etcdserverpb.KV/Put": PlainRoute(writes.put, writes.puts if bursts else None),
        "/etcdserverpb.KV/Range": PlainRoute(reads.range, reads.ranges if bursts else None),
        "/etcdserverpb.KV/Txn": PlainRoute(partial(writes.txn, reads.txn)),
    }
