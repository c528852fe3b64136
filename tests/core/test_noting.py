"""When the log is told which batches were applied."""

import pytest

from racos.core.messages import AppliedRecord
from racos.core.noting import COMMON_SECONDS, NOTE_BATCHES, NOTE_SECONDS, Noting


def test_one_record_speaks_of_all_slots_of_some_time() -> None:
    noting = Noting(6, 0.0)
    noting.add(7)
    assert noting.due(9, NOTE_SECONDS / 2) is None
    noting.add(10)
    assert noting.due(12, NOTE_SECONDS) == AppliedRecord(6, 12, (7, 10))
    assert noting.due(12, 1.0) is None  # nothing new
    noting.add(13)
    assert noting.due(15, 1.0) == AppliedRecord(12, 15, (13,))
    assert noting.due(18, 1.0 + NOTE_SECONDS) == AppliedRecord(15, 18, ())


def test_records_that_nothing_waits_for_are_further_apart():
    noting = Noting(0, 0.0)
    noting.add(0)
    assert noting.due(3, 2 * NOTE_SECONDS, often=False) is None
    assert noting.due(3, COMMON_SECONDS, often=False) == AppliedRecord(0, 3, (0,))


def test_many_batches_do_not_wait() -> None:
    noting = Noting(0, 0.0)
    for position in range(NOTE_BATCHES):
        assert noting.due(position, 0.0) is None
        noting.add(position)
    assert noting.due(NOTE_BATCHES, 0.0) == AppliedRecord(0, NOTE_BATCHES, (*range(NOTE_BATCHES),))


def rounds_noted(start, sizes):
    """By a member whose last record ended at that position; a size for each lane's batches."""
    noting, rounds = Noting(start, 0.0, len(sizes)), []
    for position in range(start, 24 * len(sizes)):
        if size := sizes[position % len(sizes)]:
            noting.add(position, size)
        if record := noting.due(position + 1, 0.0):
            rounds.append(record.end / len(sizes))
    return rounds


@pytest.mark.parametrize(
    ("sizes", "stride"),
    [
        ((3000, 3000, 3000), 8),
        ((5000,) * 5, 4),
        ((0, 9000, 3000), 2),
        ((10, 1 << 20, 0), 1),
    ],
)
def test_large_batches_are_noted_after_the_same_rounds_wherever_a_member_began(sizes, stride):
    for first in range(stride):
        assert rounds_noted(first * len(sizes), sizes) == [*range(stride, 25, stride)]


def test_a_common_record_is_waited_for_longer_but_not_for_ever():
    noting = Noting(0, 0.0, 3)
    noting.add(0, 3000)
    assert noting.due(3, 2 * NOTE_SECONDS) is None
    assert noting.due(3, COMMON_SECONDS) == AppliedRecord(0, 3, (0,))
    noting.add(3, 1000)
    assert noting.due(6, COMMON_SECONDS + 1.1 * NOTE_SECONDS) == AppliedRecord(3, 6, (3,))
