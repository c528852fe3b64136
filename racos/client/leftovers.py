"""Removes pieces of values that no key refers to any more.

An upload that broke off takes its pieces along by its lease. Left are those of one that died after
they were freed from the lease, and of values that others have deleted or replaced: etcdctl, say.

Nothing that is used, or ever will be, goes: whoever uploads demands, in the transaction that writes
the manifest, that the claim which it made before the first piece is still there. Here a group goes
in a transaction that demands that there is no claim, and that the user's key is as it was when it
did not refer to the group. So if the manifest was first, that key has another revision, and nothing
happens. If this was first, or the claim had ended before, the manifest is never written, as nobody
makes a claim twice.
"""

from etcdshim.pb import rpc_pb2 as pb
from racos.client.changes import Change, Delete, Unchanged, end_of
from racos.client.manifest import VALUES, Group, Manifest, group_of, is_manifest
from racos.client.outcomes import Conflict
from racos.client.reader import KeyValue, Reader
from racos.client.writer import Writer


class Leftovers:
    __slots__ = ("_reader", "_seconds", "_writer")

    def __init__(self, reader: Reader, writer: Writer, seconds: float) -> None:
        self._reader = reader
        self._writer = writer
        self._seconds = seconds  # for each request

    async def remove_of(self, key: bytes) -> int:
        """Those of one key, as `remove`."""
        return await self._remove(key + b"#", only=key)

    async def remove(self, prefix: bytes) -> int:
        """Those of all keys that begin so; of how many values they were. Raises what reads and
        writes raise."""
        return await self._remove(prefix, only=None)

    async def _remove(self, prefix: bytes, only: bytes | None) -> int:
        removed = 0
        start, end = VALUES + prefix, end_of(VALUES + prefix)
        while True:
            request = pb.RangeRequest(key=start, range_end=end, limit=1, keys_only=True)
            found = await self._reader.range(request, self._seconds)
            if not found.items:
                return removed
            name = found.items[0].key
            group = group_of(name)
            if group is None:
                start = name + b"\0"
                continue
            if only is None or group.key == only:
                removed += await self.remove_group(group)
            start = end_of(group.prefix)

    async def remove_group(self, group: Group) -> bool:
        """Unless it is used, or somebody is at work on it."""
        _, kv = await self._reader.one(group.key, self._seconds)
        if kv is not None and refers_to(kv, group):
            return False
        demands = [Unchanged(group.key, kv.revision if kv else 0), Unchanged(group.claim, 0)]
        try:
            await self._writer.write(
                Change([Delete(group.prefix, prefix=True)], demands), self._seconds
            )
        except Conflict:
            return False
        return True


def refers_to(kv: KeyValue, group: Group) -> bool:
    """Of a manifest that cannot be read nobody knows, so it refers to all."""
    if not is_manifest(kv.value):
        return False
    try:
        return Manifest.parse(kv.value).id == group.id
    except ValueError:
        return True
