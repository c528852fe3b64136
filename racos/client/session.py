"""Optimistic sessions: read, stage, commit, or learn what conflicted."""

from collections.abc import Sequence

from etcdshim.pb import rpc_pb2 as pb
from racos.client.changes import Change, Condition, Delete, Operation, Put, Text, Unchanged, encoded
from racos.client.manifest import is_manifest
from racos.client.outcomes import Committed
from racos.client.reader import KeyValue, Reader
from racos.client.writer import Writer


def check_plain(operations: Sequence[Operation]) -> None:
    """Raise ValueError for values that would be taken for manifests when they are read."""
    for each in operations:
        if isinstance(each, Put) and is_manifest(encoded(each.value)):
            raise ValueError(
                f"{each.key!r}: only Client.put can put a value that begins as manifests of large "
                "values do"
            )


class Session:
    """Reads show the store at one revision, that of the first read, and what is staged here.

    `commit` writes all that is staged, at once, if none of the keys that were read has changed.
    """

    def __init__(self, reader: Reader, writer: Writer, seconds: float) -> None:
        self._reader = reader
        self._writer = writer
        self._seconds = seconds
        self._revision = 0
        self._read: dict[bytes, KeyValue | None] = {}
        self._staged: dict[bytes, Operation] = {}
        self._demands: list[Condition] = []

    async def get(self, key: Text) -> bytes | None:
        """The value; None if there is none. Raises Compacted if the session is too old."""
        name = encoded(key)
        staged = self._staged.get(name)
        if staged is not None:
            return encoded(staged.value) if isinstance(staged, Put) else None
        while name not in self._read:
            request = pb.RangeRequest(key=name, revision=self._revision)
            found = await self._reader.range(request, self._seconds)
            self._revision = self._revision or found.revision
            if found.revision == self._revision:  # else another first read was answered before
                self._read[name] = found.items[0] if found.items else None
        known = self._read[name]
        return None if known is None else known.value

    def put(self, key: Text, value: Text, lease: int = 0) -> None:
        put = Put(key, value, lease)
        check_plain([put])
        self._staged[encoded(key)] = put

    def delete(self, key: Text) -> None:
        self._staged[encoded(key)] = Delete(key)

    def demand(self, condition: Condition) -> None:
        """Commit only if this holds, too: that a lock is still held, say."""
        self._demands.append(condition)

    async def commit(self) -> Committed:
        """As a write of the client; Conflict names the keys that have changed. If nothing is
        staged, nothing is sent: what was read is one state of the store anyway."""
        if not self._staged and not self._demands:
            return Committed(self._revision)
        unchanged = [Unchanged(key, kv.revision if kv else 0) for key, kv in self._read.items()]
        change = Change(list(self._staged.values()), [*unchanged, *self._demands])
        return await self._writer.write(change, self._seconds)
