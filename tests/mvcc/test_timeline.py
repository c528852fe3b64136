"""Which revision was current when: never wrong, however few moments are left."""

import random
from bisect import bisect_right

import pytest

from racos.mvcc.timeline import AGE_SHARE, UNKNOWN, Moment, Timeline, TooEarly, TooLate


def noted(*moments: tuple[float, int]) -> Timeline:
    timeline = Timeline()
    for at, revision in moments:
        timeline.note(Moment(at, revision, 0.0))
    return timeline


class History:
    """A store whose revision grows at random, and a clock that may be wrong."""

    def __init__(self, seed: int, seconds: int) -> None:
        chance = random.Random(seed)
        self.ahead = self.was_ahead = 0.0  # of the clock
        self.writes: list[float] = []
        now = 0.0
        while now < seconds:
            now += chance.choice((0.01, 0.3, 5, 50)) * chance.random()
            self.writes.append(now)

    def revision(self, now: float) -> int:
        return bisect_right(self.writes, now)

    def look(self, timeline: Timeline, now: float) -> None:
        last, at, step = timeline.last, now + self.ahead, abs(self.ahead - self.was_ahead)
        self.was_ahead = self.ahead
        stands = last is not None and last.revision == self.revision(now) and timeline.stands(at)
        if step or not stands:
            timeline.note(Moment(at, self.revision(now), 0.0), step)


@pytest.mark.parametrize("seed", range(10))
def test_the_truth_is_between_low_and_high(seed: int) -> None:
    history, timeline, chance = History(seed, 3000), Timeline(), random.Random(seed)
    for second in range(3000):
        history.look(timeline, second)
        if chance.random() < 0.01:
            timeline.thin(30_000, 0)  # as if it were old
    for _ in range(500):
        at = chance.uniform(0, 2999)
        found = timeline.find(at)
        assert found.low.revision <= found.best <= found.high.revision
        assert found.low.revision <= history.revision(at) <= found.high.revision
        assert found.low.at <= at <= found.high.at
        assert found.high.at - found.low.at <= max(2.0, 30_000 * AGE_SHARE + 60)


@pytest.mark.parametrize("seed", range(10))
def test_a_clock_that_is_set_widens_what_it_noted(seed: int) -> None:
    history, timeline, chance = History(seed, 3000), Timeline(), random.Random(seed)
    history.ahead = history.was_ahead = chance.uniform(-500, 500)
    for second in range(3000):
        if second == 1000:
            history.ahead /= 2
        if second == 1500:
            history.ahead = 0.0
        history.look(timeline, second)
    for _ in range(500):
        at = chance.uniform(1001, 2999)  # before, nothing is sure
        found = timeline.find(at)
        assert found.low.revision <= history.revision(at) <= found.high.revision


def test_where_nothing_changed_it_is_exact() -> None:
    timeline = noted((10, 5))
    assert timeline.stands(90)
    timeline.note(Moment(91, 6, 0.0))
    found = timeline.find(50)
    assert (found.low, found.high) == (Moment(10, 5, 0), Moment(90, 5, 0))
    found = timeline.find(90.5)
    assert (found.best, found.low.revision, found.high.revision) == (5, 5, 6)
    assert timeline.find(91).best == 6


def test_times_that_are_not_known() -> None:
    timeline = noted((10, 5), (20, 6))
    with pytest.raises(TooEarly):
        timeline.find(9.9)
    with pytest.raises(TooLate):
        timeline.find(20.1)
    with pytest.raises(TooEarly):
        Timeline().find(1)


def test_an_error_counts_on_both_sides() -> None:
    timeline = Timeline()
    for second in range(100):
        timeline.note(Moment(second, second + 1, 3.0))
    found = timeline.find(50.5)
    assert (found.best, found.low.at, found.high.at, found.error) == (51, 47, 54, 3.0)
    timeline.note(Moment(100, 101, UNKNOWN))
    assert timeline.find(99.5).error == UNKNOWN


def test_what_is_compacted_is_forgotten() -> None:
    timeline = noted(*((second, second) for second in range(1, 100)))
    timeline.thin(100, 50)
    assert next(iter(timeline)) == timeline.first_from(0) == Moment(50, 50, 0)
    assert timeline.first_from(70) == Moment(70, 70, 0)
    assert timeline.first_from(1000) is None
    timeline.thin(100, 1000)
    assert (len(timeline), timeline.last) == (0, None)
    assert timeline.note(Moment(101, 1000, 0)) == [Moment(101, 1000, 0)]


def test_a_year_takes_as_much_as_some_hours() -> None:
    timeline = Timeline()
    now, step = 0.0, 600.0
    while now < 365 * 86400:
        now += step
        timeline.add(Moment(now, int(now), 0.0))
    timeline.thin(now, 0)
    assert len(timeline) < 30_000
    assert timeline.find(now - 86400).high.at - timeline.find(now - 86400).low.at <= 2 * step


def test_what_cannot_follow_is_not_taken() -> None:
    timeline = noted((10, 5))
    assert not timeline.add(Moment(9, 6, 0))
    assert not timeline.add(Moment(11, 4, 0))
    assert timeline.add(Moment(11, 5, 0))
