"""Fresh replicas that find out together that their cluster is new, in any order of events.

Only the vows are real here. Messages take any time; replicas start when they like, and lose their
disks as long as no more than f are without memory in a cluster that has begun.
"""

import random
from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count

import pytest

from racos.core.messages import VowReply, VowRequest
from racos.core.vow import ASK_SECONDS, NOTHING, Memory, Vow

ROUNDS_MAX = 8
SECONDS = 60.0  # by then everybody speaks


class Birth:
    """One run of a cluster's first minute."""

    def __init__(self, total: int, faults: int, seed: int, *, loses: bool) -> None:
        self.faults = faults
        self.random = random.Random(seed)
        self.loses = loses
        self.now = 0.0
        self.events: list[tuple[float, int, Callable[[], None]]] = []
        self.numbers = count()
        self.nonces = count(1)
        self.replicas: list[Vow | None] = [None] * total
        self.has_spoken = [False] * total  # in any of its lives
        self.round = 0
        for each in range(total):
            self.after(self.random.choice((0.01, 1.0, 5.0)), self.starter(each))
        if loses:
            self.after(self.random.choice((0.1, 10.0)), self.lose)

    def after(self, seconds_max: float, event: Callable[[], None]) -> None:
        at = self.now + self.random.uniform(0.0, seconds_max)
        heappush(self.events, (at, next(self.numbers), event))

    def starter(self, each: int) -> Callable[[], None]:
        def start() -> None:
            fresh = Memory(next(self.nonces), fresh=True, kept=False)
            vow = self.replicas[each] = Vow(self.faults, ROUNDS_MAX, fresh)
            self.ask(each, vow)

        return start

    def ask(self, each: int, vow: Vow) -> None:
        if self.replicas[each] is not vow or not vow.silent:
            return
        request = vow.question(self.now)
        if request is not None:
            for other in range(len(self.replicas)):
                if other != each:
                    self.after(self.delay(), lambda other=other: self.answer(other, each, request))  # type: ignore[misc]
        self.after(ASK_SECONDS / 10, lambda: self.ask(each, vow))

    def delay(self) -> float:
        return self.random.choice((0.001, 0.01, 0.3, 2.0))

    def answer(self, each: int, asker: int, request: VowRequest) -> None:
        vow = self.replicas[each]
        if vow is not None:
            reply = vow.answer(request, lambda: self.round)
            self.after(self.delay(), lambda: self.hear(asker, each, reply))

    def hear(self, each: int, sender: int, reply: VowReply) -> None:
        vow = self.replicas[each]
        if vow is None or not vow.silent or vow.upto is not None:
            return
        vow.heard(sender, reply)
        self.after(self.delay(), lambda: self.speak(each, vow))

    def speak(self, each: int, vow: Vow) -> None:
        if self.replicas[each] is not vow or not vow.silent or vow.upto is None:
            return
        vow.keep(vow.kept())
        assert not (self.has_spoken[each] and vow.silent_upto == NOTHING), "it forgot what it said"
        self.has_spoken[each] = True

    def speaking(self) -> int:
        return sum(vow is not None and not vow.silent for vow in self.replicas)

    def lose(self) -> None:
        """Somebody's disk, if the others can bear it."""
        if self.speaking() > len(self.replicas) - self.faults:
            spoke = [i for i, vow in enumerate(self.replicas) if vow is not None and not vow.silent]
            each = self.random.choice(spoke)
            self.replicas[each] = None
            self.after(0.1, self.starter(each))
        self.after(1.0, self.lose)

    def run(self) -> None:
        while self.events and self.now < SECONDS:
            self.now, _, event = heappop(self.events)
            if self.speaking() >= len(self.replicas) - self.faults:
                self.round += 1  # a quorum decides
            event()


@pytest.mark.parametrize(("total", "faults"), [(3, 1), (4, 1), (5, 2), (7, 3)])
def test_whoever_starts_when_all_speak_in_the_end(total: int, faults: int) -> None:
    for seed in range(300):
        birth = Birth(total, faults, seed, loses=False)
        birth.run()
        assert birth.speaking() == total, f"seed {seed}"


@pytest.mark.parametrize(("total", "faults"), [(3, 1), (5, 2)])
def test_nobody_who_spoke_takes_the_cluster_for_new(total: int, faults: int) -> None:
    for seed in range(300):
        Birth(total, faults, seed, loses=True).run()
