"""A hash over everything that a read at one revision shows: HashKV.

So it is the same before and after any compaction that leaves the revision readable. Each version is
hashed by itself and the hashes are added up, so the work can be done in small steps while writes go
on. Sums of 64-bit hashes find what goes wrong by accident; they do not resist somebody who looks
for a collision. A coded value counts with its length and digest: its bytes were checked against
those when it was coded, and are whenever it is read.
"""

from collections.abc import Iterator
from struct import Struct, unpack

from blake3 import blake3

from racos.mvcc.encoding import CODED, CODED_DIGEST, KIND_AT, RECORD_BYTES, coded_length
from racos.mvcc.keyindex import Stored
from racos.mvcc.view import View

__all__ = ["Fingerprint"]

_LENGTH = Struct("<Q").pack
_SUM = Struct("<QQq")  # sum, keys, revision
_HASH_BYTES = 8
_SUM_MASK = (1 << 64) - 1


class Fingerprint:
    """The hash of a view at one of its revisions. `step` until it says True, then `value`."""

    __slots__ = ("_keys", "_steps", "_sum", "_view", "compact_revision", "revision")

    def __init__(self, view: View, revision: int) -> None:
        assert view.compact_revision <= revision <= view.revision
        self.revision = revision
        self.compact_revision = view.compact_revision
        self._view = view
        self._steps: Iterator[Stored] | None = None
        self._sum = 0
        self._keys = 0

    def step(self, keys_max: int) -> bool:
        """Take in some more versions, as many as the first call says; whether that were all. Raises
        Corrupt."""
        self._steps = self._steps or self._view.live_steps(keys_max, self.revision)
        part = next(self._steps, None)
        if part is None:
            return True
        texts = map(_text, part.keys, part.records, strict=True)
        hashes = [blake3(text).digest(_HASH_BYTES) for text in texts]
        self._sum = self._sum + sum(unpack(f"<{len(hashes)}Q", b"".join(hashes))) & _SUM_MASK
        self._keys += len(hashes)
        return False

    @property
    def value(self) -> int:
        """32 bits."""
        total = _SUM.pack(self._sum, self._keys, self.revision)
        return int.from_bytes(blake3(total).digest(4), "little")


def _text(key: bytes, record: bytes) -> bytes:
    """What is hashed of a version; members of all releases must agree on it. The record's head has
    create, mod, version, lease, and whether the value is coded."""
    if record[KIND_AT] == CODED:
        length, data = coded_length(record), record[CODED_DIGEST]
    else:
        length = len(data := record[RECORD_BYTES:])
    return b"".join((_LENGTH(len(key)), record[:RECORD_BYTES], _LENGTH(length), key, data))
