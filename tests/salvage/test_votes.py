"""Which undecided batches count as written: the rules of racos/salvage/votes.py, one by one."""

import pytest

from racos.core.messages import UNSURE, VoteRecord
from racos.erasure.codec import Codec
from racos.mvcc.command import Put
from racos.node.requests.batch_codec import BatchEncoder
from racos.salvage.votes import taken

ENCODER = BatchEncoder(Codec(2, 3), 64)


def batch(*keys: bytes) -> bytes:
    """One put is large."""
    puts = [Put(key, key * (100 if key == b"b" else 1)) for key in keys]
    return ENCODER.prepare(puts).payload.descriptor


def vote(value: int, phase: int = 0, *, lane: int = 1, first: int = 5, last: int = 5) -> VoteRecord:
    return VoteRecord(lane, first, last, phase, value)


def test_all_of_which_nobody_voted_in_order() -> None:
    batches = {(6, 0): batch(b"b"), (5, 1): batch(b"a"), (5, 0): batch(b"c")}
    found = taken(batches, [], is_complete=True)
    assert [each.slot for each in found] == [(5, 0), (5, 1), (6, 0)]


@pytest.mark.parametrize("is_complete", [True, False])
@pytest.mark.parametrize(
    ("votes", "is_taken"),
    [
        ([vote(0)], False),
        ([vote(1)], True),
        ([vote(UNSURE)], True),
        ([vote(1), vote(0, 1)], False),
        ([vote(0), vote(UNSURE, 1), vote(1, 2)], True),
        ([vote(0, first=2, last=9)], False),
        ([vote(0, first=6, last=9)], True),
        ([vote(0, lane=0)], True),
    ],
)
def test_the_newest_vote_counts(votes: list[VoteRecord], is_taken: bool, is_complete: bool) -> None:
    found = taken({(5, 1): batch(b"a")}, votes, is_complete=is_complete)
    assert [each.slot for each in found] == [(5, 1)] * is_taken


def left_out(lane: int, votes: list[VoteRecord], *, is_complete: bool = False) -> list[list[int]]:
    """Of a batch with a, b and c, and of one further up with b and d."""
    batches = {(5, 1): batch(b"a", b"b", b"c"), (7, lane): batch(b"b", b"d")}
    return [list(each.but) for each in taken(batches, votes, is_complete=is_complete)]


def test_what_the_lane_has_again_counts_once() -> None:
    assert left_out(1, []) == [[1], []]
    assert left_out(1, [], is_complete=True) == [[], []], "then it would have been voted down"
    assert left_out(0, []) == [[], []], "another's"
    assert left_out(1, [vote(0, first=7, last=7)]) == [[]], "the other one was voted down"
