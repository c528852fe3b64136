"""Values that the guards of a write order against a literal are loaded before it is proposed.

Once it is decided all later writes wait for them, on every member; for one that is lost, for ever.
"""

import asyncio
import time
from collections.abc import Sequence
from math import inf
from typing import Final

from etcdshim.accounts.access import Access
from etcdshim.api import values
from etcdshim.backend import Backend
from etcdshim.rpc.call import Call
from racos.mvcc.command import CodedValue, Txn
from racos.mvcc.compared import groups
from racos.mvcc.txn import ordering_guards

# So far this member may be behind the others when it looks: a barrier for each transaction would
# cost a third of them. A newer value is as unlikely to be lost as one that has just been loaded.
CURRENT_SECONDS: Final = 1.0


class ComparedValues:
    __slots__ = ("_access", "_backend", "_current_until")

    def __init__(self, backend: Backend, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._current_until = -inf

    def are_at_hand(self, txn: Txn) -> bool:
        """Whether there is nothing to `load`. For transactions about a few keys."""
        if time.monotonic() > self._current_until:
            return False
        return all(map(self._backend.cached, self._needed(txn)))

    async def load(self, txn: Txn, call: Call) -> None:
        """Raises as `Backend.load`, and an AuthError."""
        backend, now = self._backend, time.monotonic()
        if now > self._current_until:
            await backend.barrier()
            self._current_until = max(self._current_until, now + CURRENT_SECONDS)
        await self._access.admit(txn, call)
        with values.keeping(backend):
            for group in groups(self._needed(txn)):
                await values.load(backend, group)
                await asyncio.sleep(0)  # these may have been in memory

    def _needed(self, txn: Txn) -> Sequence[CodedValue]:
        """Each guard is asked by itself: one that fails before it now may hold by then."""
        if not hasattr(self._backend, "values_needed"):
            return ()
        apart = tuple([Txn((guard,), (), ()) for guard in ordering_guards(txn)])
        needed: Sequence[CodedValue] = self._backend.values_needed(Txn((), apart, ()))
        return needed
