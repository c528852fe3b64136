"""Who proposes that the number of voters changes, and when.

A member that wants a vote gets one when it has the state of the others, but for what is under way,
and when the number of voters is two or odd by it. One that gives its vote back has gone for good
when the others have all that they need of it. The first member that answers proposes it, and after
a while the next one. None of this matters to safety.
"""

from collections.abc import Collection
from math import inf
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from racos.core.generations import Regroup
from racos.core.settings import Settings
from racos.mvcc.members.commands import MembersSettled
from racos.mvcc.members.regrouping import changes_voters
from racos.mvcc.members.table import Members
from racos.node.peers.versions import all_know
from racos.node.requests import batch_codec
from racos.node.requests.batcher import Proposal, Unheard

if TYPE_CHECKING:
    from racos.node.driver import Driver

LOOK_SECONDS: Final = 0.05
TAKE_OVER_SECONDS: Final = 0.5  # between the turn of one proposer and that of the next
# A member is in step if it is not further behind: under load its word of that is old when it comes,
# and so much history is told in some tens of milliseconds.
BEHIND_WINDOWS: Final = 8
AGAIN_SECONDS: Final = 5.0  # before the same member proposes it again
# For a third member that was added with the second: each change codes all large values anew.
THIRD_SECONDS: Final = 3.0
VACANCY_SECONDS: Final = 20.0  # likewise for the one that replaces one of an even number


class Planner:
    """One member's view of what is to be changed."""

    __slots__ = ("_driver", "_looked_at", "_proposed_at", "_reach", "_wanted_since", "recoded")

    def __init__(self, driver: Driver, settings: Settings) -> None:
        self._driver = driver
        self._reach = BEHIND_WINDOWS * settings.rounds_max * settings.quorum.total
        self._looked_at = -inf
        self._wanted_since: float | None = None
        # By `recoding`, so that the next change need not wait because its end was proposed.
        self._proposed_at: dict[int, float] = {}
        self.recoded = 0  # the last `recoding` whose old values not even a start needs here

    def tick(self, now: float) -> None:
        if now - self._looked_at < LOOK_SECONDS:
            return
        self._looked_at = now
        driver = self._driver
        members = driver.store.members.members
        is_whole = not (members.followers or members.leaving or members.recoding)
        if is_whole and members.positions.count(None) <= len(members.positions) % 2:
            self._wanted_since = None
            return
        if driver.succession.end or not driver.votes:
            return
        if members.recoding and not driver.healer.has_older_codes:
            self.recoded = members.recoding
        if not driver.proof.proven:
            return
        # One after the other: before all values are coded anew, they are only as safe as before.
        ready = {} if members.recoding else self.ready()
        informed = self._informed(members, ready, now)
        pairs = self.knows_pairs()
        # Two votes do not become three only because a member has not been heard.
        as_pair = pairs or len(members.positions) == 2
        is_due = (
            self._is_recoded(members)
            if members.recoding
            else changes_voters(members, ready, informed, pairs=as_pair)
        )
        if not is_due or not self._is_known_to_all():
            self._wanted_since = None
            return
        if self._wanted_since is None:
            self._wanted_since = now
        due = self._wanted_since + self._delay(members, ready, now)
        if now < max(due, self._proposed_at.get(members.recoding, -inf) + AGAIN_SECONDS):
            return
        self._proposed_at[members.recoding] = now
        if members.recoding:
            driver.submit(MembersSettled(members.recoding), Unheard())  # or else again later
            return
        named = tuple(sorted(ready.items()))
        change = Regroup(driver.generation, named, tuple(sorted(informed)), pairs)
        driver.batcher.put_back(Proposal(batch_codec.prepare_change(change), (), inf))

    def _is_recoded(self, members: Members) -> bool:
        """Here, and at f others: then every majority has a member that starts without the old
        values, and can give its state. Earlier versions do not tell, and are not waited for."""
        driver = self._driver
        others = [
            hello.recoded in (members.recoding, None)
            for lane, occupant in enumerate(members.positions)
            if occupant is not None and (hello := driver.hellos.get(lane)) is not None
        ]
        return self.recoded == members.recoding and sum(others) >= driver.quorum.faults

    def _delay(self, members: Members, ready: Collection[int], now: float) -> float:
        """Seconds for which a change has to be due before this member proposes it."""
        if len(members.positions) == 1 and not (members.recoding or members.leaving):
            waiting = [each.occupant.id in ready for each in members.followers if each.wants_vote]
            return THIRD_SECONDS if sum(waiting) == 1 < len(waiting) else 0.0
        before_me = self._driver.live(now) & (1 << self._driver.me) - 1
        is_even = len(members.positions) % 2 == 0
        is_vacancy = is_even and not (members.recoding or members.leaving or ready)
        return before_me.bit_count() * TAKE_OVER_SECONDS + is_vacancy * VACANCY_SECONDS

    def _informed(self, members: Members, ready: Collection[int], now: float) -> set[int]:
        """Members that have their memory, as far as is known here."""
        there = self._driver.taking_part(now)
        return {
            occupant.id
            for lane, occupant in enumerate(members.positions)
            if occupant is not None and there >> lane & 1
        }.union(ready)

    def _is_known_to_all(self) -> bool:
        """Whether every voter knows such changes; once there was one, all do."""
        driver = self._driver
        return driver.generation > 0 or all(
            lane == driver.me or (lane in driver.hellos and driver.hellos[lane].grows)
            for lane, occupant in enumerate(driver.store.members.members.positions)
            if occupant is not None
        )

    def knows_pairs(self) -> bool:
        """Whether all members would take a change to two votes, or from them, alike."""
        return all_know(self._driver, attrgetter("pairs"))

    @property
    def is_due(self) -> bool:
        """Whether something is to be changed, as far as is known here."""
        return self._wanted_since is not None or bool(self._driver.succession.end)

    def ready(self) -> dict[int, int]:
        """Members that could vote from now on, with the numbers of their directories."""
        driver = self._driver
        everyone = driver.store.members.members.everyone
        found = {}
        for peer in driver.guests.in_step(self._reach):
            hello = driver.hellos.get(peer)
            occupant = everyone[peer] if peer < len(everyone) else None
            if occupant is None or hello is None or hello.member_id not in (0, occupant.id):
                continue  # peers may be numbered by an older or a newer table
            if hello.grows and hello.directory:
                found[occupant.id] = hello.directory
        return found
