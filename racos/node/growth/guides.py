"""Members that were added while this one was away, and call it.

Usually it hears of them from those whom it knows. But those may be down or gone, and the majority
may need this member. So one that goes on calling is asked who the members are. If it knows more, it
is a guide: a guest behind all members (racos.node.growth.guests), which tells what was decided and
has no say. Who the members are still changes only by what is applied here.

Ids do not show that it is of this cluster: the same flags found one with the same ids again, and a
member of the former one may still run. Its history must not be laid over this one. So it has to
know the number of this member's directory, which members note of each other and tell new ones.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final, NamedTuple

from racos.node.growth.guests import PEERS_MAX
from racos.node.settings.identity import Identity, Member
from racos.rarely import RareLog
from racos.storage import identity as stored

__all__ = ["Guides", "Own", "objection"]

PATIENCE_SECONDS: Final = 1.0  # for the addition to be applied here; and between two questions
AWAY_SECONDS: Final = 10.0  # without a call or a connection: it is forgotten

log = logging.getLogger(__name__)


class Own(NamedTuple):
    """What a caller's answer is compared with."""

    identity: Identity
    directory: int  # its number
    is_empty: bool  # nothing is applied here


class _Caller(NamedTuple):
    member: Member
    seen_at: float
    due_at: float  # to be asked
    changes: int = 0  # of the members, as it knows them; 0: it is no guide


def objection(own: Own, caller: int, told: stored.Identity) -> str:
    """Why the member that has told this is no guide; "" if it is one."""
    identity = own.identity
    known = {member.id: member for member in told.members}
    theirs = told.cluster_id, told.member_id, told.origin
    if theirs != (identity.cluster_id, identity.member_id, identity.origin) or caller not in known:
        return "it is of another cluster"
    if told.changes <= identity.changes:
        return "it knows of no later change of the members"
    noted = known[told.member_id].directory
    was_just_added = own.is_empty and identity.changes and not noted  # nobody has met it yet
    if noted != own.directory and not was_just_added:
        return "it does not know this data directory: see docs/members.md"
    return ""


class Guides:
    """One process's callers. `ask(urls)` gives what is told there, or why nothing is."""

    def __init__(
        self,
        own: Callable[[], Own],
        ask: Callable[[Sequence[str]], Awaitable[stored.Identity | str]],
    ) -> None:
        self._own = own
        self._ask = ask
        self._asking: asyncio.Task[None] | None = None  # one at a time
        self._notices = RareLog(log)
        self.callers: dict[int, _Caller] = {}  # by id

    def called(self, member_id: int, urls: tuple[str, ...], now: float) -> None:
        """One that is no peer here was refused, and says that it is reached there."""
        known = self.callers.get(member_id)
        if known is None and len(self.callers) < PEERS_MAX:
            known = _Caller(Member(member_id, "", urls), now, now + PATIENCE_SECONDS)
        if known is None or known.changes:
            return
        caller = known._replace(member=known.member._replace(peer_urls=urls), seen_at=now)
        if now >= caller.due_at and self._asking is None:
            self._asking = asyncio.get_running_loop().create_task(self._question(caller.member))
        self.callers[member_id] = caller

    async def _question(self, member: Member) -> None:
        try:
            told = await self._ask(member.peer_urls)
        finally:
            self._asking = None
        caller = self.callers.get(member.id)
        if caller is None:
            return
        due_at = asyncio.get_running_loop().time() + PATIENCE_SECONDS
        self.callers[member.id] = caller._replace(due_at=due_at)
        why = told if isinstance(told, str) else objection(self._own(), member.id, told)
        if why or isinstance(told, str):
            line = f"member.unknown id={member.id:x} calls, and is not listened to: {why}"
            self._notices.tell(logging.WARNING, f"{member.id:x}", line)
            return
        log.warning("member.missed id=%x was added meanwhile: catching up from there", member.id)
        self.callers[member.id] = caller._replace(member=member, changes=told.changes)

    def wanted(
        self, removed: Collection[int], connected: Collection[int], now: float
    ) -> list[Member]:
        """Those to talk to beside the members. Both collections are of ids."""
        identity = self._own().identity
        known = {*removed, *[member.id for member in identity.members]}
        for id_, caller in list(self.callers.items()):
            seen_at = now if id_ in connected else caller.seen_at
            is_caught_up = id_ in known or 0 < caller.changes <= identity.changes
            if is_caught_up or now - seen_at > AWAY_SECONDS:
                del self.callers[id_]
            else:
                self.callers[id_] = caller._replace(seen_at=seen_at)
        guides = [caller.member for caller in self.callers.values() if caller.changes]
        return guides[: PEERS_MAX - len(identity.members)]

    def close(self) -> None:
        if self._asking is not None:
            self._asking.cancel()
