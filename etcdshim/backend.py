"""What the etcd services need of a store: the one seam between the API and the replicated system.

The services speak the vocabulary of `racos.mvcc.command` and this Protocol; a node implements it,
and so does the single-process memory backend (`etcdshim.memory_backend`).
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, Protocol

from racos.errors import (
    Corrupt,
    RequestTimedOut,
    ServerStopped,
    TooManyRequests,
    Unavailable,
)
from racos.mvcc.auth.guard import Gate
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
from racos.mvcc.lease import LeaseInfo, LeaseTable
from racos.mvcc.steps import Steps
from racos.mvcc.view import View

__all__ = [
    "Backend",
    "BackendStatus",
    "Corrupt",
    "MemberInfo",
    "RequestTimedOut",
    "ServerStopped",
    "TooManyRequests",
    "Unavailable",
    "Waiting",
    "WaitingTogether",
]


class MemberInfo(NamedTuple):
    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


class BackendStatus(NamedTuple):
    db_size: int  # bytes on disk
    db_size_in_use: int  # bytes still referenced, <= db_size
    db_size_quota: int  # bytes
    leader: (
        int  # member id that tools may treat as leader (nominal: Racos has none); 0 without quorum
    )
    applied_index: int  # count of slots applied here, > 0
    committed_index: int  # count of slots known decided here, >= applied_index
    errors: tuple[str, ...]


class Waiting(Protocol):
    """Who waits for an outcome, told at once; an asyncio future is one, too. One that knows when
    its caller gives up has `seconds_left()` and `transit_seconds` as well, like a `Call`."""

    def done(self) -> bool:
        """Whether nobody waits any more."""

    def set_result(self, result: Any, /) -> None: ...

    def set_exception(self, error: Exception, /) -> None: ...


class WaitingTogether(Waiting, Protocol):
    """Several who wait as one. Of puts, the result is that of the first: the others have the
    revisions that follow."""

    @property
    def is_whole(self) -> bool:
        """Whether all of them wait, and nobody has asked for them `apart`."""

    def apart(self) -> Sequence[Waiting]:
        """Each by itself, in their order."""


class Backend(Protocol):
    """A store as one member sees it. Futures fail with StoreError or the errors of this module.

    One whose values may be far away has a `read_ahead`, too (`racos.read_ahead.ReadAhead`).
    One that frees values has `keeping_values`, as `racos.node.node.Node` does; one that may lose
    some has its `values_needed`.
    """

    cluster_id: int  # u64, constant
    member_id: int  # u64, constant
    gate: Gate  # the users and roles here, to ask before anything is done or shown
    has_fixed_members: bool  # nobody can be added or removed

    @property
    def term(self) -> int:
        """Above 0, never decreasing (Racos: the configuration epoch)."""

    @property
    def revision(self) -> int:
        """Revision of the newest applied write here."""

    @property
    def compact_revision(self) -> int:
        """Lowest readable revision; -1 before the first compaction."""

    @property
    def dropped_revision(self) -> int:
        """What compactions up to there took out of sight takes no space here any more."""

    def propose(self, command: Command) -> asyncio.Future[Result]:
        """Order and apply a command; resolves when it is applied here, with this node's result.

        The backend bounds the wait itself (RequestTimedOut). Not a coroutine: no task per request.
        """

    def submit(self, command: Command, waiting: Waiting) -> None:
        """As `propose`, for whoever needs no future."""

    def submit_all(self, puts: list[Put] | list[ByUser], waiting: WaitingTogether) -> None:
        """As `submit`, of puts that are a key and a value each, and nothing else; all may be
        signed by one caller that `Access.vouch` gave."""

    def barrier(self) -> asyncio.Future[None]:
        """Resolves when every write acknowledged anywhere before this call is applied here."""

    def read(self, waiting: Waiting) -> None:
        """As `barrier`, for whoever needs no future."""

    def read_all(self, count: int, waiting: Waiting) -> None:
        """As `read`, for so many that wait as one."""

    def keep_alive(self, id_: int) -> asyncio.Future[int]:
        """Renew a lease; resolves with its TTL in seconds, 0 if there is no such lease (or it is
        over, once it has ended). Counted from this call the lease has its whole TTL."""

    def lease(self, id_: int, with_keys: bool = True) -> LeaseInfo | None:
        """A lease as it stands here, at once; None if there is none."""

    @property
    def lease_table(self) -> LeaseTable:
        """The leases here, to be read only. After a wait, ask for it again."""

    def lease_deadlines(self) -> Iterable[tuple[float, int]]:
        """Deadline and id of each lease that there is now; they may be read in steps."""

    def new_lease_id(self) -> int:
        """A random positive id that no lease has here."""

    def range(self, request: Range) -> RangeResult:
        """Local read at once. Raises Compacted or FutureRevision."""

    def present(self, keys: Sequence[bytes]) -> Sequence[bytes | None]:
        """The record (`racos.mvcc.encoding`) of each key at `revision`; None if it is not there."""

    def is_long(self, request: Range) -> bool:
        """Whether `range` would hold up others, and `range_in_steps` is to be used."""

    def range_in_steps(self, request: Range) -> Steps[RangeResult]:
        """As `range`, in steps between which others go on. Close it if it is not gone through."""

    async def read_txn(self, request: Txn) -> Steps[TxnResult]:
        """Local evaluation of a transaction that only reads, as `range_in_steps`; begin at once.
        Raises as load when a guard orders a coded value against a literal."""

    def cached(self, value: CodedValue) -> bytes | None:
        """The value's bytes if they are in memory."""

    async def load(self, values: Sequence[CodedValue], *, background: bool = False) -> list[bytes]:
        """The values' bytes, in order, rebuilt from fragments and verified. Raises Corrupt,
        Unavailable. What is loaded in the background does not crowd out what clients read.
        """

    def fetch(self, value: CodedValue, done: Callable[[bytes | Exception], None], /) -> None:
        """As `load`, of one value: `done` is called once, and not before this has returned."""

    def view(self) -> View:
        """Everything as it is here now, to be read while writes go on. Close it."""

    def alarms(self) -> Sequence[Alarm]:
        """The alarms raised as this member knows them."""

    def without_accounts(self) -> Sequence[str]:
        """The names of members that are not known to understand users and roles: as long as there
        are some, none must be made."""

    def without_members(self, leaving: int) -> Sequence[str]:
        """Likewise of changes of the members, but for the one that is to leave."""

    def without_growth(self, leaving: int) -> Sequence[str]:
        """Likewise of changes of the number of members with a vote."""

    def without_pairs(self) -> Sequence[str]:
        """Of two members that both answer, the other if it does not know how two become one."""

    def may_vote(self, id_: int) -> bool:
        """Whether a member without a vote has caught up with the others."""

    def is_under_way(self) -> bool:
        """Whether the number of members with a vote is about to change."""

    def may_leave(self, id_: int) -> bool:
        """Whether enough others answer to go on without that member."""

    def has_successor(self, id_: int) -> bool:
        """Whether that member has the only vote, and one that has caught up waits for it."""

    def new_member_id(self, peer_urls: Iterable[str]) -> int:
        """For a member that is added now; no other has it."""

    def has_room(self, cost: int) -> bool:
        """Whether so many bytes more fit here, and, as far as this member knows, nobody is out of
        space (NOSPACE)."""

    def fits(self, cost: int) -> bool:
        """Whether this member's quota and disk allow so many bytes more."""

    def defragment(self) -> None:
        """Begin to give back space that nothing needs; returns at once."""

    def history(
        self, start: int, end: int, keys: Bounds = EVERY_KEY, prev_kv: bool = True
    ) -> Iterable[tuple[int, Sequence[Event]]]:
        """(revision, events in order) for each revision in [start, end] that changed keys within
        `keys`, of those keys alone. One without events is a place to pause. Compacted if start is
        too old, or if a compaction comes while they are gone through.

        start == compact_revision is allowed and yields a tombstone kept there (etcd #19179).
        Without `prev_kv`, events may lack the previous versions. Those of a long revision may be
        `Deferred`.
        """

    def subscribe(self, listener: Callable[[int, int], None]) -> Callable[[], None]:
        """Call `listener(first, last)` after revisions first..last were applied (and compactions:
        an empty interval first > last). `listener(0, 0)`: what was told may have been wrong, and
        is to be forgotten. Returns the function that ends the subscription."""

    def leader(self) -> int:
        """`BackendStatus.leader`, at once: many clients want to know it with every call."""

    def status(self) -> BackendStatus: ...

    def members(self) -> Sequence[MemberInfo]: ...
