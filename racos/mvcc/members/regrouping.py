"""Who has a vote when the number of voters changes: a function of the table of members alone.

The number of voters is odd: one more than an odd number would tolerate no loss more, and need one
answer more. Members that want a vote wait until they are two, or until a vote is free. Two of five
that leave take their positions with them.

But two members have two votes, as only then each has all that is written.
"""

from collections.abc import Collection
from typing import Final

from racos.mvcc.members.commands import Follower, Occupant
from racos.mvcc.members.table import Members

VOTERS_MAX: Final = 9


def regrouped(
    members: Members, ready: Collection[int], informed: Collection[int], *, pairs: bool = False
) -> Members:
    """The table of the next generation.

    `ready`: ids of members that may get a vote. `informed`: of those that have their memory. One
    without it has to ask most of the voters, and in a new generation again: if those do not have
    theirs either, nobody ever votes. Who leaves may be needed for that, so all votes stay then.
    `pairs`: whether two members may have two votes (racos.core.generations.Regroup).
    """
    changed = _with_other_votes(members, ready, pairs=pairs)
    voting = [each for each in changed.positions if each is not None and each.id in informed]
    if len(voting) > len(changed.positions) // 2:
        return changed
    return members._replace(changes=changed.changes, recoding=changed.recoding)


def _with_other_votes(members: Members, ready: Collection[int], *, pairs: bool) -> Members:
    leaving = set(members.leaving)
    stay = [each if each and each.id not in leaving else None for each in members.positions]
    staying = sum(each is not None for each in stay)
    new = [
        each
        for each in members.followers
        if each.wants_vote and not each.leaves and each.occupant.id in ready
    ][: VOTERS_MAX - staying]
    if pairs and staying + len(new) == 2:
        total = 3 if len(members.positions) == 3 else 2  # a free one of three is kept for the next
    else:
        if new and not (staying + len(new)) % 2:
            new.pop()
        total = (staying + len(new)) // 2 * 2 + 1
    positions = _placed(stay, [each.occupant for each in new], total)
    given_back = [
        Follower(each, wants_vote=False, leaves=True)
        for each in members.positions
        if each is not None and each.id in leaving
    ]
    followers = [each for each in members.followers if each not in new]
    changes = members.changes + 1
    return Members(changes, positions, members.removed, (*followers, *given_back), recoding=changes)


def _placed(
    stay: list[Occupant | None], new: list[Occupant], total: int
) -> tuple[Occupant | None, ...]:
    """Everyone at a position below `total`, and as few as possible at another one than before."""
    positions = (stay + [None] * total)[:total]
    homeless = [each for each in stay[total:] if each is not None] + new
    for place, occupant in enumerate(positions):
        if occupant is None and homeless:
            positions[place] = homeless.pop(0)
    assert not homeless, "there is a position for everyone"
    return tuple(positions)


def changes_voters(
    members: Members, ready: Collection[int], informed: Collection[int], *, pairs: bool = False
) -> bool:
    """Whether a new generation would have other voters, or another number of them."""
    positions = regrouped(members, ready, informed, pairs=pairs).positions
    return len(positions) != len(members.positions) or _ids(positions) != _ids(members.positions)


def _ids(positions: tuple[Occupant | None, ...]) -> set[int]:
    return {each.id for each in positions if each is not None}
