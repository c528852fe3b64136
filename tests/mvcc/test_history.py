"""A history that does not fit its versions is named, and never served in part."""

from __future__ import annotations

import pytest

from racos.mvcc.command import DeleteRange, Put, Range, Txn
from racos.mvcc.encoding import CHANGES, LIVE, PAST, after
from racos.mvcc.errors import Inconsistent
from racos.mvcc.store import Store


def reopened_without(kind: bytes) -> Store:
    """A store that finds one kind of its entries gone."""
    store = Store()
    for command in (Put(b"k", b"1"), Put(b"k", b"2"), DeleteRange(b"k"), Put(b"k", b"3")):
        store.apply(command)
    store.commit()
    store.shelf.delete_range(kind, after(kind))
    return Store(store.shelf)


@pytest.mark.parametrize(
    ("missing", "revision", "complaint"),
    [
        (CHANGES, 3, "history of revision 3: nothing says what changed"),
        (PAST, 3, "history of revision 3: b'k' has 0 of its 1 versions"),
        (LIVE, 5, "history of revision 5: b'k' has 0 of its 1 versions"),
    ],
)
def test_a_history_with_holes_is_an_error_that_says_where(
    missing: bytes, revision: int, complaint: str
) -> None:
    store = reopened_without(missing)
    with pytest.raises(Inconsistent) as caught:
        list(store.history(revision, revision))
    assert str(caught.value) == complaint


def test_so_it_is_for_a_list_at_an_old_revision() -> None:
    with pytest.raises(Inconsistent, match="history of revision 3: nothing says what changed"):
        reopened_without(CHANGES).range(Range(b"a", b"z", revision=2))


@pytest.mark.parametrize("recent_bytes", [1 << 20, 0])
def test_who_wants_some_keys_only_gets_the_revisions_that_changed_one(recent_bytes: int) -> None:
    store = Store(recent_bytes=recent_bytes)
    for command in (
        Put(b"a"),
        Put(b"b"),
        Txn((), (Put(b"a"), Put(b"c"))),
        Put(b"a"),
        DeleteRange(b"b"),
        DeleteRange(b"a", b"c"),
    ):
        store.apply(command)
        store.commit()
    for start, end, expected in (
        (b"b", b"b\0", [3, 6]),
        (b"b", b"", [3, 4, 6]),
        (b"\0", b"b", [2, 4, 5, 7]),
        (b"d", b"", []),
        (b"\0", b"", [2, 3, 4, 5, 6, 7]),
    ):
        assert [revision for revision, _ in store.history(1, 99, (start, end))] == expected
    everything = dict(store.history(1, 99))
    assert dict(store.history(3, 6, (b"b", b"b\0"))) == {each: everything[each] for each in (3, 6)}
