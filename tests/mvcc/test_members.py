"""The members as replicated state: who is at which position, and what is refused."""

import pytest

from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch, MemberResult, Put
from racos.mvcc.members import errors
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberCommand,
    MemberRemove,
    MembersFound,
    MemberUpdate,
    Occupant,
)
from racos.mvcc.members.table import REMOVED_MAX, Members
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.store import Store
from racos.mvcc.sums import read_sums


def member(id_: int, name: str | None = None) -> Occupant:
    return Occupant(id_, f"n{id_}" if name is None else name, (f"http://10.0.0.{id_}:2380",))


def store_of(count: int, *commands: MemberCommand) -> Store:
    store = Store()
    store.apply(MembersFound(tuple(member(each) for each in range(1, count + 1))))
    for command in commands:
        store.apply(command)
    return store


def ids(store: Store) -> list[int | None]:
    return [None if each is None else each.id for each in store.members.members.positions]


def test_a_member_is_replaced_at_its_position() -> None:
    store = store_of(3)
    assert store.apply(MemberRemove(2)) == MemberResult(1)
    assert ids(store) == [1, None, 3]
    store.apply(MemberAdd(9, ("http://10.0.0.9:2380",)))
    assert ids(store) == [1, 9, 3]
    assert store.members.members.positions[1] == member(9, "")._replace(since=2)
    store.apply(MemberUpdate(9, "n9"))
    newest = member(9)._replace(since=2)
    assert store.members.members == Members(3, (member(1), newest, member(3)), (2,))


def test_the_first_to_found_the_table_is_right() -> None:
    store = store_of(3, MemberRemove(1))
    store.apply(MembersFound((member(1), member(2), member(3))))
    assert ids(store) == [None, 2, 3]


@pytest.mark.parametrize(
    ("commands", "refused", "error"),
    [
        ((), MemberRemove(4), errors.MemberNotFound),
        ((), MemberUpdate(4, "x"), errors.MemberNotFound),
        ((), MemberAdd(4, member(4).peer_urls), errors.NoVacancy),
        ((MemberRemove(1),), MemberRemove(1), errors.MemberNotFound),
        ((MemberRemove(1),), MemberRemove(2), errors.TooFewMembers),
        ((MemberRemove(1),), MemberAdd(1, member(1).peer_urls), errors.MemberExists),
        ((MemberRemove(1),), MemberAdd(2, member(4).peer_urls), errors.MemberExists),
        ((MemberRemove(1),), MemberAdd(4, member(2).peer_urls), errors.PeerUrlsExist),
        ((), MemberAdd(4, member(2).peer_urls), errors.PeerUrlsExist),
        ((), MemberUpdate(1, peer_urls=member(2).peer_urls), errors.PeerUrlsExist),
    ],
)
def test_what_is_refused_changes_nothing(
    commands: tuple[MemberCommand, ...], refused: MemberCommand, error: type[Exception]
) -> None:
    store = store_of(3, *commands)
    digest = store.state_digest()
    with pytest.raises(error):
        store.apply(refused)
    assert store.state_digest() == digest


@pytest.mark.parametrize(("count", "leave"), [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (9, 4)])
def test_no_more_may_leave_than_may_fail(count: int, leave: int) -> None:
    store = store_of(count, *[MemberRemove(each) for each in range(1, leave + 1)])
    with pytest.raises(errors.TooFewMembers):
        store.apply(MemberRemove(leave + 1))


def test_a_member_keeps_the_addresses_that_it_has() -> None:
    store = store_of(3, MemberUpdate(2, peer_urls=member(2).peer_urls))
    assert store.members.members.positions[1] == member(2)._replace(since=1)
    store.apply(MemberUpdate(2, peer_urls=("http://a:1", "http://b:2")))
    assert store.members.members.positions[1] == Occupant(2, "n2", ("http://a:1", "http://b:2"), 2)


def test_only_the_last_to_leave_are_remembered() -> None:
    store = store_of(3)
    for each in range(10, 10 + REMOVED_MAX):
        store.apply(MemberRemove(1 if each == 10 else each - 1))
        store.apply(MemberAdd(each, ("http://a:1",)))
    assert len(store.members.members.removed) == REMOVED_MAX
    store.apply(MemberRemove(9 + REMOVED_MAX))
    assert store.members.members.removed == tuple(range(10, 10 + REMOVED_MAX))


def test_the_table_is_kept_and_counts_in_the_sums_and_in_the_digest() -> None:
    shelf = MemoryShelf()
    store = Store(shelf)
    empty = store.state_digest()
    store.apply(MembersFound((member(1, "ä"), member(2), member(3))))
    founded = store.state_digest(), store.mark()
    store.apply(MemberRemove(3))
    store.apply(Put(b"k", b"v"))
    store.commit()
    assert len({empty, founded[0], store.state_digest()}) == 3
    again = Store(shelf)
    assert again.members.members == store.members.members
    assert again.members.changes == 1
    assert again.state_digest() == store.state_digest()
    assert read_sums(shelf) == store.sums


def test_alarms_of_a_member_go_with_it() -> None:
    store = store_of(3)
    for id_ in (1, 2):
        store.apply(AlarmSwitch(Alarm(id_, AlarmKind.NOSPACE), on=True))
    store.apply(MemberRemove(2))
    assert list(store.alarms) == [Alarm(1, AlarmKind.NOSPACE)]
