"""A hash over everything that a read at one revision shows: HashKV.

So it is the same before and after any compaction that leaves the revision readable. Each version is
hashed by itself and the hashes are added up, so the work can be done in small steps while writes go
on. Sums of 64-bit hashes find what goes wrong by accident; they do not resist somebody who looks
for a collision. A coded value counts with its length and digest: its bytes were checked against
those when it was coded, and are whenever it is read.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct

from blake3 import blake3

from racos.mvcc.command import KeyValue
from racos.mvcc.view import View

__all__ = ["Fingerprint"]

_FIELDS = Struct("<QqqqqBQ")  # key length, create, mod, version, lease, coded, value length
_SUM = Struct("<QQq")  # sum, keys, revision
_HASH_BYTES = 8
_SUM_MASK = (1 << 64) - 1


class Fingerprint:
    """The hash of a view at one of its revisions. `step` until it says True, then `value`."""

    __slots__ = ("_keys", "_open", "_steps", "_sum", "_view", "compact_revision", "revision")

    def __init__(self, view: View, revision: int) -> None:
        assert view.compact_revision <= revision <= view.revision
        self.revision = revision
        self.compact_revision = view.compact_revision
        self._view = view
        self._steps: Iterator[list[KeyValue]] | None = None
        self._open: dict[bytes, KeyValue] = {}  # the last key so far: it may have newer versions
        self._sum = 0
        self._keys = 0

    def step(self, keys_max: int) -> bool:
        """Take in some more versions, as many as the first call says; whether that were all. Raises
        Corrupt."""
        self._steps = self._steps or self._view.steps(keys_max)
        versions = next(self._steps, None)
        newest = self._open | {
            kv.key: kv for kv in versions or () if kv.mod_revision <= self.revision
        }
        self._open = {} if versions is None or not newest else dict([newest.popitem()])
        for kv in newest.values():
            if kv.version:
                self._add(kv)
        return versions is None

    @property
    def value(self) -> int:
        """32 bits."""
        total = _SUM.pack(self._sum, self._keys, self.revision)
        return int.from_bytes(blake3(total).digest(4), "little")

    def _add(self, kv: KeyValue) -> None:
        value = kv.value
        if isinstance(value, bytes):
            is_coded, length, data = 0, len(value), value
        else:
            is_coded, length, data = 1, value.length, value.digest
        fields = _FIELDS.pack(
            len(kv.key),
            kv.create_revision,
            kv.mod_revision,
            kv.version,
            kv.lease,
            is_coded,
            length,
        )
        hashed = blake3(fields + kv.key + data).digest(_HASH_BYTES)
        self._sum = self._sum + int.from_bytes(hashed, "little") & _SUM_MASK
        self._keys += 1
