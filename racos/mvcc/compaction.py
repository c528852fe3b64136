"""Dropping versions below a revision, in bounded steps beside the traffic.

The rule that reads below the compaction revision fail holds from the moment the store's
compact_revision moves. What is dropped afterwards nobody can see, so replicas may drop it at
different times, and a crash in the middle only means beginning again.

One pass goes through the superseded versions in the shelf's order. A version below the revision may
go if its successor is not above it, and a tombstone below it if nothing follows; a version exactly
at the revision is kept, since its event may still be asked for, and so is what that one replaced,
if it is little (`History.keeps_replaced`). There are only as many superseded versions as there were
changes since the pass before, so that is what a pass costs.
"""

from collections.abc import Iterable
from itertools import compress, islice

from racos.mvcc.encoding import (
    AGE_BYTES,
    CHANGES,
    FINAL_NUMBER,
    PAST,
    after,
    is_tombstone,
    key_of_past,
    record_fields,
    version_age,
)
from racos.mvcc.history import History, drop_changes
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.pace import Pieces, at_once
from racos.mvcc.shelf import Shelf

type _Version = tuple[bytes, bytes, bytes]  # key, entry of the shelf, record


class Compactor:
    """One pass for compaction to `revision`."""

    __slots__ = ("_changes", "_cursor", "_index", "_replaced_to", "_shelf", "revision")

    def __init__(self, shelf: Shelf, index: KeyIndex, history: History, revision: int) -> None:
        self._shelf = shelf
        self._index = index
        self._cursor: bytes | None = PAST  # None: all versions were looked at
        self._changes = CHANGES  # no names of changes are left below this entry
        self.revision = revision
        # Versions go that were replaced up to this revision.
        self._replaced_to = revision - history.keeps_replaced(revision)

    def step(self, versions_max: int, pieces: Pieces = at_once) -> bool:
        """Look at so many versions; whether everything is done."""
        if self._cursor is None:
            return any(map(self._drop_changes, pieces(versions_max)))
        for count in pieces(versions_max):
            self._cursor = self._drop_versions(self._cursor, count)
            if self._cursor is None:
                break
        return False

    def _drop_changes(self, entries_max: int) -> bool:
        # Not from the beginning: the shelf would pass all that the steps before have deleted.
        self._changes = next(self._shelf.keys(self._changes, after(CHANGES)), self._changes)
        return drop_changes(self._shelf, self.revision, entries_max, self._changes)

    def _drop_versions(self, cursor: bytes, versions_max: int) -> bytes | None:
        """Handle the entries from `cursor` on; where to go on, None at the end.

        Each version that is written comes by here at least once, so nothing is decoded: ages are
        compared as the bytes that they are, and the present versions are asked for together.
        """
        found = list(islice(self._shelf.scan(cursor, after(PAST)), versions_max + 1))
        nexts = [entry for entry, _ in found[1:]] + [b""]
        stays_from = version_age(self.revision, 0)
        replaced_to = version_age(self._replaced_to, FINAL_NUMBER)
        going: list[_Version] = []
        newest: list[_Version] = []  # of their keys' past ones
        prefix = key = b""
        for (entry, data), following in zip(found[:versions_max], nexts, strict=False):
            if entry[-AGE_BYTES:] >= stays_from:
                continue
            if entry[:-AGE_BYTES] != prefix:
                prefix = entry[:-AGE_BYTES]
                key = key_of_past(prefix)
            is_followed = following[:-AGE_BYTES] == prefix
            if (is_followed and following[-AGE_BYTES:] <= replaced_to) or is_tombstone(data):
                going.append((key, entry, data))
            elif not is_followed:
                newest.append((key, entry, data))
        going += self._replaced(newest)
        if going:
            self._drop(going)
        return found[versions_max][0] if len(found) > versions_max else None

    def _replaced(self, newest: list[_Version]) -> Iterable[_Version]:
        """Those whose keys have a present version that is old enough."""
        present = self._index.peek_all([key for key, _, _ in newest], apart=True)
        bound = self._replaced_to
        return compress(newest, [each and record_fields(each)[1] <= bound for each in present])

    def _drop(self, going: list[_Version]) -> None:
        keys, entries, records = zip(*going, strict=True)
        for entry in entries:
            self._shelf.delete(entry)
        self._index.dropped(keys, records)
