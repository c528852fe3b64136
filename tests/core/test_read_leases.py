"""Read leases: what a replica keeps to, and when it may read without a question."""

import pytest

from racos.core.messages import LeaseAsk, LeaseGrant, Message, Notice
from racos.core.outbox import ALL, Outbox
from racos.core.quorum import Quorum
from racos.core.read_leases import DRIFT_MAX, LEASE_SECONDS, RENEW_SECONDS, ReadLeases, leases_of
from racos.core.reads import Barrier
from racos.core.settings import Settings
from racos.core.slot import Slot

DRIFT = 0.1
START = 100.0
# A start keeps to what an earlier life may have granted.
FREE = START + LEASE_SECONDS * (1 + DRIFT_MAX)


class One:
    """Lane 0 of three or more, with what it sends."""

    def __init__(self, total: int = 3, drift: float = DRIFT, *, owes: bool = False) -> None:
        self.outbox, self.barrier = Outbox(), Barrier(2, 7 << 32)
        quorum = Quorum(total, (total - 1) // 2, 1)
        settings = Settings(quorum, 0, b"", 7, clock_drift=drift, owes_leases=owes)
        found = leases_of(settings, self.outbox, self.barrier)
        assert found is not None
        self.leases: ReadLeases = found
        self.leases.look(START)

    def sent(self) -> list[tuple[int, Message]]:
        return self.outbox.seal().sends

    def ask(self, now: float) -> int:
        """Two reads, of which the second asks for leases; the question's number."""
        for moment in (now - 0.01, now):
            self.leases.look(moment)
            due = self.leases.is_due()
        assert due
        self.leases.ask()
        ((whom, message),) = self.sent()
        assert whom == ALL
        assert isinstance(message, LeaseAsk)
        return message.number

    def take(self, number: int, now: float, *lanes: int) -> None:
        for lane in lanes:
            self.leases.granted(lane, LeaseGrant(number))
        self.leases.look(now)

    def send_probe(self) -> int:
        """A read asks everyone."""
        self.barrier.add(1)
        number = self.barrier.next_probe(0.0)
        assert number is not None
        return number

    def probe(self) -> None:
        """It has its answer, too."""
        self.leases.answered(self.send_probe())

    def lets_go(self, position: int, ones: int = 0b001) -> bool:
        slot = Slot(position, 3)
        slot.phases[0].ones = ones
        return self.leases.lets_go(slot, position + 4)


def test_there_are_none_unless_somebody_wants_them() -> None:
    settings = Settings(Quorum(3, 1, 2), 0, b"")
    assert leases_of(settings, Outbox(), Barrier(2)) is None


def test_who_holds_all_leases_and_has_asked_once_since_knows_all() -> None:
    one = One()
    number = one.ask(START)
    one.take(number, START + 0.02, 1)
    early = one.send_probe()
    one.take(number, START + 0.03, 2)
    one.leases.answered(early)
    assert not one.leases.all_run
    one.probe()
    assert one.leases.all_run


@pytest.mark.parametrize("total", [3, 5])
def test_one_lease_less_is_not_enough(total: int) -> None:
    one = One(total)
    number = one.ask(START)
    one.take(number, START + 0.02, *range(1, total - 1))
    one.probe()
    assert not one.leases.all_run


def test_a_lease_counts_from_the_question_by_a_clock_that_may_be_slow() -> None:
    one = One()
    one.take(one.ask(START), START + 0.2, 1, 2)
    one.probe()
    end = START + LEASE_SECONDS * (1 - DRIFT)
    one.leases.look(end - 0.001)
    assert one.leases.all_run
    one.leases.look(end)
    assert not one.leases.all_run


def test_renewed_in_time_they_go_on_and_after_a_gap_one_asks_again() -> None:
    one = One()
    one.take(one.ask(START), START + 0.01, 1, 2)
    one.probe()
    again = START + LEASE_SECONDS / 2
    one.take(one.ask(again), again + 0.01, 1, 2)
    one.leases.look(again + LEASE_SECONDS / 2)
    assert one.leases.all_run
    late = again + LEASE_SECONDS
    one.take(one.ask(late), late + 0.01, 1, 2)
    assert not one.leases.all_run
    one.probe()
    assert one.leases.all_run


def test_rare_reads_ask_for_no_lease_and_frequent_ones_now_and_then() -> None:
    one = One()
    asked = 0
    for number in range(10):
        one.leases.look(START + number)
        asked += one.leases.is_due()
    assert asked == 0
    for number in range(1, 1000):
        one.leases.look(START + 10 + number / 1000)
        if one.leases.is_due():
            one.leases.ask()
            asked += 1
    assert asked == pytest.approx(1 / RENEW_SECONDS, abs=2)


def test_a_holder_knows_a_batch_before_it_is_handed_out() -> None:
    one = One()
    one.leases.look(FREE)
    assert one.lets_go(9)
    one.leases.asked(2, LeaseAsk((5 << 32) + 1))
    assert one.lets_go(9)  # nothing is granted before the clock is read
    one.leases.look(FREE + 0.01)
    assert one.sent() == [(2, LeaseGrant((5 << 32) + 1))]
    assert one.lets_go(9, ones=0b101)  # it has said 1
    assert not one.lets_go(9, ones=0b011)
    ((whom, notice),) = one.sent()
    assert whom == 2
    assert isinstance(notice, Notice)
    one.leases.noted(2, notice.number - 1)
    assert not one.lets_go(9)
    one.leases.noted(2, notice.number)
    assert one.lets_go(9)
    assert one.lets_go(13)  # likewise noted
    assert not one.lets_go(14)
    one.leases.shown(15)
    assert one.lets_go(14)


def test_a_lease_is_kept_to_by_a_clock_that_may_be_fast() -> None:
    one = One()
    one.leases.look(FREE)
    one.leases.asked(2, LeaseAsk((5 << 32) + 1))
    one.leases.look(FREE + 1.0)  # the question may have come at any moment before
    end = FREE + 1.0 + LEASE_SECONDS * (1 + DRIFT)
    one.leases.look(end - 0.001)
    assert not one.lets_go(9)
    one.leases.look(end + 0.001)
    assert one.lets_go(9)


def test_what_a_holder_noted_is_forgotten_with_its_life() -> None:
    one = One()
    one.leases.look(FREE)
    assert one.lets_go(9)
    one.leases.asked(2, LeaseAsk((5 << 32) + 1))
    one.leases.look(FREE + 0.01)
    one.sent()
    assert not one.lets_go(9)
    ((_, notice),) = one.sent()
    assert isinstance(notice, Notice)
    one.leases.asked(2, LeaseAsk((6 << 32) + 1))
    one.leases.look(FREE + 0.02)
    one.leases.noted(2, notice.number)
    assert not one.lets_go(9)


def test_only_the_life_that_has_a_lease_gives_it_back() -> None:
    one = One()
    one.leases.look(FREE)
    one.leases.asked(2, LeaseAsk((5 << 32) + 1))
    one.leases.look(FREE + 0.01)
    one.leases.asked(2, LeaseAsk(4 << 32))
    one.leases.look(FREE + 0.02)
    assert not one.lets_go(9)
    one.leases.asked(2, LeaseAsk(5 << 32))
    one.leases.look(FREE + 0.03)
    assert one.lets_go(9)


@pytest.mark.parametrize("drift", [0.0, DRIFT])
def test_a_start_keeps_to_what_an_earlier_life_may_have_granted(drift: float) -> None:
    one = One(drift=drift, owes=True)
    assert not one.lets_go(9, ones=0b101)
    one.leases.look(FREE - 0.001)
    assert not one.lets_go(9, ones=0b101)
    assert not one.leases.is_over
    one.leases.look(FREE)
    assert one.lets_go(9)
    assert one.leases.is_over == (drift == 0)


def test_nothing_is_owed_to_a_member_that_left_nor_held_of_it() -> None:
    one = One()
    number = one.ask(START)
    one.take(number, START + 0.01, 1, 2)
    one.probe()
    assert one.leases.all_run
    one.leases.left(2)
    assert one.lets_go(9, ones=0b011)
    one.take(number, START + 0.02, 2)  # said by the former one
    one.probe()
    assert not one.leases.all_run
