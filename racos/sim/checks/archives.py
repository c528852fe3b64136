"""What backups and long lists hold."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import zip_longest

from racos.mvcc.command import KeyValue, Range
from racos.sim.model import Model
from racos.sim.violation import Violation

EVERYTHING = Range(b"\0", b"\0")


@dataclass(slots=True)
class Archive:
    """A backup, or a list of all keys, as far as it has come."""

    lane: int
    is_backup: bool
    revision: int
    compacted: int
    versions: list[KeyValue] = field(default_factory=list)  # with the bytes of their values
    failures: int = 0  # of loads, which were tried again
    is_whole: bool = False

    def __str__(self) -> str:
        kind = "backup" if self.is_backup else "list"
        return f"the {kind} of n{self.lane} at revision {self.revision}"


class Archives:
    """A list has the keys of its revision. A backup has all versions that no compaction had dropped
    when it began, in the order in which they were made. One that broke off has the first of these.
    Where nothing fails (`calm`), every value comes at the first attempt.

    Not verified: the file that is made of the versions, and a backup's leases and users. That reads
    end, and leave nothing behind, is up to `racos.sim.settling`.
    """

    def __init__(self, model: Model) -> None:
        self._model = model

    def check(self, archive: Archive, *, calm: bool) -> None:
        right = self._versions(archive)
        if not archive.is_whole:
            right = right[: len(archive.versions)]
        for found, wanted in zip_longest(archive.versions, right):
            if found != wanted:
                raise Violation("archives", f"{archive} has {found}, not {wanted}")
        if calm and archive.failures:
            raise Violation("archives", f"{archive} has missed values, though nothing failed")

    def _versions(self, archive: Archive) -> Sequence[KeyValue]:
        model, compacted = self._model, archive.compacted
        if not archive.is_backup:
            return model.range(EVERYTHING, archive.revision)
        older = [kv for kv in model.range(EVERYTHING, compacted) if kv.mod_revision < compacted]
        older.sort(key=lambda kv: kv.mod_revision)
        since = range(compacted, archive.revision + 1)
        return older + [event.kv for revision in since for event in model.events.get(revision, ())]
