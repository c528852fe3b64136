"""Which batches count as written in slots that none of the surviving logs knows as decided.

A batch that was acknowledged had been decided 1: all replicas with a veto had said 1, or f+1 had
voted 1 in one phase (docs/protocol.md, one slot). So with the logs of n-f members this is exact. If
a batch was decided by votes, one of its voters is here, and nobody voted otherwise in that phase or
in a later one: the newest vote tells the decision. Without a vote it can only have been decided by
all those saying 1, and one of them is here.

With fewer logs some votes are unknown. Then a batch is taken unless it was voted down here, as it
may have been acknowledged. But its slot may have become null all the same, and then its owner has
proposed the same writes once more. So a write that the lane has again further up counts only there.
(Somebody may have sent the same write twice. Then one of the two is missing, the one that the other
has replaced.)
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from racos.core.messages import UNSURE, VoteRecord
from racos.pb import batch_pb2 as pb

__all__ = ["Slot", "Taken", "taken"]

type Slot = tuple[int, int]  # round and lane


class Taken(NamedTuple):
    """A batch that counts as written, but for some of its commands."""

    slot: Slot
    but: Collection[int] = ()  # indexes


def taken(
    batches: Mapping[Slot, bytes], votes: Sequence[VoteRecord], *, is_complete: bool
) -> list[Taken]:
    """Which of these batches (descriptors) count as written, in their order. `is_complete`: the
    votes are those of n-f members or more."""
    found: list[Taken] = []
    later: dict[int, set[bytes]] = {}  # by lane, the writes that were taken further up
    for slot in sorted(batches, reverse=True):
        if _newest_vote(votes, slot) == 0:
            continue
        again = later.setdefault(slot[1], set())
        writes = [] if is_complete else _writes(batches[slot])
        found.append(Taken(slot, [at for at, write in enumerate(writes) if write in again]))
        again.update(writes)
    return found[::-1]


def _newest_vote(votes: Sequence[VoteRecord], slot: Slot) -> int | None:
    """0 or 1 as somebody voted in the highest phase with such a vote; all others agree there."""
    round_, lane = slot
    sure = [
        (vote.phase, vote.value)
        for vote in votes
        if vote.lane == lane and vote.first <= round_ <= vote.last and vote.value != UNSURE
    ]
    return max(sure)[1] if sure else None


def _writes(descriptor: bytes) -> list[bytes]:
    return [each.SerializeToString() for each in pb.Batch.FromString(descriptor).commands]
