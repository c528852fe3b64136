"""A transaction counts as its operations: no batch takes much longer than a thousand puts."""

import pytest

from racos.mvcc.auth.commands import Caller
from racos.mvcc.command import ByUser, Compare, DeleteRange, LeaseRenew, Put, Range, Txn
from tests.node.cluster import Outcome
from tests.node.test_puts_together import Together, batcher_with, puts

KEYS = [b"%d" % number for number in range(100)]
PUTS = tuple(Put(key, b"v") for key in KEYS)
LARGE = {
    "puts": Txn((), PUTS),
    "deletions": Txn((), tuple(map(DeleteRange, KEYS))),
    "reads if it fails": Txn((), PUTS[:1], tuple(map(Range, KEYS))),
    "guards": Txn(tuple(Compare(0, 0, key, 0) for key in KEYS), PUTS[:1]),
    "nested": Txn((), (Txn((), (Txn((), PUTS[:50]), Txn((), (), PUTS[50:]))),)),
    "signed": ByUser(Txn((), PUTS), Caller("ann", 1)),
}
SWAP = Txn((Compare(0, 2, b"k", 0),), (Put(b"k", b"v"),), (Range(b"k"),))


def waiting(commands):
    batcher = batcher_with()
    for command in commands:
        batcher.add(command, Outcome(), 0.0)
    return batcher


def batches_of(batcher):
    return [proposal.prepared.commands for proposal in iter(batcher.next, None)]


@pytest.mark.parametrize("txn", LARGE.values(), ids=LARGE)
def test_a_batch_has_about_a_thousand_operations(txn):
    assert [len(batch) for batch in batches_of(waiting([txn] * 25))] == [10, 10, 5]


@pytest.mark.parametrize("txn", [SWAP, Txn()], ids=["an API server's", "empty"])
def test_a_small_one_counts_as_a_put(txn):
    assert [len(batch) for batch in batches_of(waiting([txn] * 1200))] == [1000, 200]


def test_one_that_is_more_than_a_batch_has_its_own():
    huge = Txn((), tuple(Put(b"%d" % number) for number in range(5000)))
    assert batches_of(waiting([huge, huge, SWAP])) == [(huge,), (huge,), (SWAP,)]


def test_puts_that_came_together_take_only_the_places_that_are_left():
    batcher = waiting([LARGE["puts"]] * 9)
    batcher.add_all(puts(range(150)), Together(150), 0.0)
    assert [len(batch) for batch in batches_of(batcher)] == [9 + 100, 50]


@pytest.mark.parametrize("txn", LARGE.values(), ids=LARGE)
def test_renewals_pass_those_that_fill_a_batch(txn):
    renewal = LeaseRenew((5,))
    assert batches_of(waiting([*[txn] * 9, renewal]))[0][-1] == renewal
    assert batches_of(waiting([*[txn] * 30, renewal]))[0][0] == renewal
