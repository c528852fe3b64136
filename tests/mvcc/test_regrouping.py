"""Who has a vote in the next generation, and how members come to that and leave."""

import pytest

from racos.mvcc.members.commands import (
    Follower,
    MemberAdd,
    MemberCommand,
    MemberJoin,
    MemberLeave,
    MemberPromote,
    MemberRemove,
    MembersSettled,
    Occupant,
)
from racos.mvcc.members.errors import HasVote, MemberNotFound, TooFewMembers, TooManyFollowers
from racos.mvcc.members.regrouping import changes_voters, regrouped
from racos.mvcc.members.table import FOLLOWERS_MAX, Members, changed, decode, encode


def member(id_: int) -> Occupant:
    return Occupant(id_, f"n{id_}", (f"http://{id_}",))


def table(
    *voters: int | None, waiting: tuple[int, ...] = (), leaving: tuple[int, ...] = ()
) -> Members:
    followers = tuple([Follower(member(id_), wants_vote=True) for id_ in waiting])
    positions = tuple([None if id_ is None else member(id_) for id_ in voters])
    return Members(7, positions, (), followers, leaving)


def ids(members: Members) -> list[int | None]:
    return [None if each is None else each.id for each in members.positions]


@pytest.mark.parametrize(
    ("before", "after", "without"),
    [
        (table(1, waiting=(2,)), [1], [2]),  # as in the logs of earlier versions
        (table(1, waiting=(2, 3)), [1, 2, 3], []),
        (table(1, waiting=(2, 3, 4)), [1, 2, 3], [4]),
        (table(1, 2, 3, waiting=(4, 5)), [1, 2, 3, 4, 5], []),
        (table(1, None, 3, waiting=(4,)), [1, 4, 3], []),  # a place is free
        (table(1, None, 3, leaving=(1,)), [3], [1]),
        (table(1, None, 3, None, 5), [1, 5, 3], []),  # two of five have left
        (table(1, 2, 3, None, 5, leaving=(2,)), [1, 5, 3], [2]),
        (table(1, 2, 3, 4, 5, leaving=(5,)), [1, 2, 3, 4, None], [5]),
    ],
)
def test_votes_are_odd_and_members_keep_their_places(
    before: Members, after: list[int], without: list[int]
) -> None:
    found = regrouped(before, {2, 3, 4, 5}, {1, 2, 3, 4, 5})
    assert ids(found) == after
    assert [each.occupant.id for each in found.followers] == without
    assert found.recoding == found.changes == before.changes + 1
    assert not found.leaving


@pytest.mark.parametrize(
    ("before", "after", "without"),
    [
        (table(1, waiting=(2,)), [1, 2], []),
        (table(1, waiting=(2, 3)), [1, 2, 3], []),
        (table(1, 2, waiting=(3,)), [1, 2, 3], []),
        (table(1, 2, waiting=(3, 4)), [1, 2, 3], [4]),
        (table(1, 2, 3, waiting=(4,)), [1, 2, 3], [4]),
        (table(1, 2, leaving=(1,)), [2], [1]),
        (table(1, 2, waiting=(3,), leaving=(1,)), [3, 2], [1]),
        (table(1, None, 3), [1, None, 3], []),  # for the one that replaces the second
        (table(1, 2, 3, None), [1, 2, 3], []),
    ],
)
def test_two_members_have_two_votes(before, after, without):
    found = regrouped(before, {2, 3, 4}, {1, 2, 3, 4}, pairs=True)
    assert ids(found) == after
    assert [each.occupant.id for each in found.followers] == without


def test_one_of_two_stays_until_the_other_can_decide_alone():
    after = changed(table(1, 2), MemberLeave(2))
    assert (ids(after), after.leaving) == ([1, 2], (2,))
    with pytest.raises(TooFewMembers):
        changed(after, MemberLeave(1))


def test_only_members_that_are_ready_get_a_vote() -> None:
    waiting = table(1, waiting=(2, 3))
    assert changes_voters(waiting, {2, 3}, {1, 2, 3})
    assert not changes_voters(waiting, {2}, {1, 2})
    assert ids(regrouped(waiting, {3}, {1, 3})) == [1]


def test_a_voter_that_is_needed_waits_and_leaves_when_all_is_coded_anew() -> None:
    members = changed(table(1, 2, None), MemberLeave(2))
    assert ids(members) == [1, 2, None]
    members = regrouped(members, (), {1, 2})
    assert ids(members) == [1]
    (follower,) = members.followers
    assert follower.leaves
    assert changed(members, MemberLeave(2)).followers  # asked again: it still holds something
    assert changed(members, MembersSettled(members.recoding - 1)).followers  # of an earlier time
    settled = changed(members, MembersSettled(members.recoding))
    assert not settled.followers
    assert settled.removed == (2,)
    assert not settled.recoding


def test_all_votes_stay_when_most_of_the_new_voters_would_be_without_memory() -> None:
    """The one that was added after the change had been proposed has to ask the one that leaves."""
    before = changed(table(1, None, 3, leaving=(3,)), MemberAdd(4, ("http://4",)))
    assert ids(regrouped(before, (), {1, 3, 4})) == [1, 4, None]
    for informed in ({1}, {1, 3}):
        after = regrouped(before, (), informed)
        assert after.positions == before.positions
        assert after.leaving == (3,)
        assert after.changes == before.changes + 1


@pytest.mark.parametrize("command", [MemberLeave(2), MemberRemove(2)])
def test_nobody_leaves_at_once_while_values_are_coded_anew(command: MemberCommand) -> None:
    assert ids(changed(table(1, 2, 3), command)) == [1, None, 3]
    coding = table(1, 2, 3)._replace(recoding=5)
    assert ids(changed(coding, command)) == [1, 2, 3]
    assert changed(coding, command).leaving == (2,)


@pytest.mark.parametrize("command", [MemberLeave(2), MemberRemove(2)])
def test_who_has_left_is_not_leaving_any_more(command: MemberCommand) -> None:
    """It was asked for while values were coded anew, and again afterwards."""
    after = changed(table(1, 2, 3, leaving=(2, 3)), command)
    assert ids(after) == [1, None, 3]
    assert after.leaving == (3,)


@pytest.mark.parametrize(
    ("members", "command", "refused"),
    [
        (table(1), MemberLeave(1), TooFewMembers),
        (table(1, 2, None, leaving=(1,)), MemberLeave(2), TooFewMembers),
        (table(1), MemberPromote(1), HasVote),
        (table(1), MemberPromote(9), MemberNotFound),
        (table(1, waiting=(2, 3, 4, 5)), MemberJoin(6, ("http://6",), True), TooManyFollowers),
    ],
)
def test_what_is_refused(
    members: Members, command: MemberCommand, refused: type[Exception]
) -> None:
    assert FOLLOWERS_MAX == 4
    with pytest.raises(refused):
        changed(members, command)


def test_the_table_is_read_as_it_was_written() -> None:
    for members in (table(1, None, 3), table(1, waiting=(2, 3), leaving=(1,))._replace(recoding=4)):
        assert decode(encode(members)) == members
