"""Decided batches in order: who waits for a command gets what came of that command."""

from collections.abc import Callable, Sequence

import pytest

from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    AlarmSwitch,
    CodedValue,
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    DeleteResult,
    Put,
    PutResult,
    Puts,
    Result,
    Swaps,
    Txn,
    TxnResult,
)
from racos.mvcc.errors import LeaseNotFound, SpaceExceeded
from racos.mvcc.store import Store
from racos.node.fragments.values import Loaded
from racos.node.requests.applier import Applier

LARGE = CodedValue(5, bytes(32), (bytes(16),) * 3, 0, 0, 0)


class Waiting:
    def __init__(self, *, gone: bool = False) -> None:
        self.gone = gone
        self.found: list[Result | Exception] = []

    def done(self) -> bool:
        return self.gone

    def set_result(self, result: Result) -> None:
        self.found.append(result)

    def set_exception(self, error: BaseException) -> None:
        assert isinstance(error, Exception)
        self.found.append(error)


@pytest.fixture
def loads() -> list[Callable[[Loaded | Exception], None]]:
    return []


@pytest.fixture
def applier(loads: list[Callable[[Loaded | Exception], None]]) -> Applier:
    def load(_values: Sequence[CodedValue], done: Callable[[Loaded | Exception], None]) -> None:
        loads.append(done)

    return Applier(Store(), load, lambda _first, _last: None)


def test_each_put_of_many_has_its_own_answer(applier: Applier) -> None:
    replies = [Waiting(), Waiting(gone=True), Waiting()]
    applier.add(0, [Puts([b"a", b"b", b"a"], [b"1", b"2", b"3"])], replies)
    applier.run()
    assert [reply.found for reply in replies] == [[PutResult(2, None)], [], [PutResult(4, None)]]
    assert applier.commands == 3


def test_what_is_refused_is_refused_to_all_who_wait(applier: Applier) -> None:
    applier.store.apply(AlarmSwitch(Alarm(1, AlarmKind.NOSPACE), on=True))
    replies = [Waiting(), Waiting(gone=True), Waiting()]
    applier.add(0, [Puts([b"a", b"b", b"c"], [b"1", b"2", b"3"])], replies)
    applier.run()
    assert [len(reply.found) for reply in replies] == [1, 0, 1]
    assert all(isinstance(reply.found[0], SpaceExceeded) for reply in (replies[0], replies[2]))


def test_each_swap_of_many_has_its_own_answer(applier: Applier) -> None:
    """One of them names a lease that does not exist, and one caller has gone."""
    replies = [Waiting(), Waiting(), Waiting(gone=True), Waiting()]
    keys, values = [b"a", b"b", b"c", b"a"], [b"1", b"2", b"3", None]
    swaps = Swaps(keys, [0, 0, 0, 2], values, [0, 9, 0, 0], [True] * 4)
    applier.add(0, [swaps, Put(b"d", b"4")], [*replies, last := Waiting()])
    applier.run()
    put, refused, gone, deleted = (reply.found for reply in replies)
    assert put == [TxnResult(2, True, (PutResult(2, None),))]
    assert isinstance(refused[0], LeaseNotFound)
    assert not gone
    assert deleted == [TxnResult(4, True, (DeleteResult(4, 1, ()),))]
    assert last.found == [PutResult(5, None)]
    assert applier.commands == 5


def test_each_short_command_of_a_run_has_its_own_answer(applier):
    """One caller has gone, and a put names a lease that does not exist."""
    replies = [Waiting(gone=number == 2) for number in range(6)]
    both = Txn((), (Put(b"b"), Put(b"c")))
    batch = [Puts([b"a"], [b"1"]), both, DeleteRange(b"b"), Put(b"d", lease=9), both]
    applier.add(0, [*batch, DeleteRange(b"a")], replies)
    applier.run()
    found = [reply.found for reply in replies]
    assert isinstance(found.pop(3)[0], LeaseNotFound)
    first, second = (TxnResult(n, True, (PutResult(n, None),) * 2) for n in (3, 5))
    assert found == [[PutResult(2, None)], [first], [], [second], [DeleteResult(6, 1, ())]]
    assert applier.commands == 6


def test_answers_stay_in_line_when_a_command_has_to_wait(
    applier: Applier, loads: list[Callable[[Loaded | Exception], None]]
) -> None:
    applier.store.apply(Put(b"large", LARGE))
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"large", b"a")
    replies = [Waiting() for _ in range(4)]
    batch = [Puts([b"a", b"b"], [b"1", b"2"]), Txn((guard,), (Put(b"c"),), ()), Put(b"d", b"4")]
    applier.add(0, batch, replies)
    applier.run()
    assert [len(reply.found) for reply in replies] == [1, 1, 0, 0]
    assert (applier.waiting, applier.between_batches) == (1, False)
    loads[0]({LARGE: b"value"})
    applier.run()
    assert (applier.waiting, applier.between_batches) == (0, True)
    txn = TxnResult(5, True, (PutResult(5, None),))
    answers = [PutResult(3, None), PutResult(4, None), txn, PutResult(6, None)]
    assert [reply.found for reply in replies] == [[answer] for answer in answers]


def test_watchers_hear_of_revisions_before_a_compaction_takes_their_history() -> None:
    store, told = Store(), []
    applier = Applier(store, None, lambda *span: told.append((*span, store.compact_revision)))
    applier.add(0, [Put(b"a", b"1"), Put(b"a", b"2"), Compact(3)], None)
    applier.run()
    applier.run()
    assert told == [(2, 3, -1), (4, 3, 3)]
