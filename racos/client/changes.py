"""What a write does, and on which conditions."""

from collections.abc import Sequence
from typing import NamedTuple

from etcdshim.pb import rpc_pb2 as pb

Text = str | bytes


def encoded(text: Text) -> bytes:
    return text.encode() if isinstance(text, str) else text


def end_of(prefix: bytes) -> bytes:
    """The end of the range of all keys that begin so."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else b"\0"


class Put(NamedTuple):
    key: Text
    value: Text
    lease: int = 0

    def message(self) -> pb.RequestOp:
        key, value = encoded(self.key), encoded(self.value)
        return pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=self.lease))


class Delete(NamedTuple):
    key: Text
    prefix: bool = False  # all keys that begin so

    def message(self) -> pb.RequestOp:
        key = encoded(self.key)
        if self.prefix and not key:
            raise ValueError("all keys at once would take the markers of this client, too")
        delete = pb.DeleteRangeRequest(key=key, range_end=end_of(key) if self.prefix else b"")
        return pb.RequestOp(request_delete_range=delete)


class Attach(NamedTuple):
    """The key is to live as long as this lease (0: for good), and keeps its value."""

    key: Text
    lease: int

    def message(self) -> pb.RequestOp:
        put = pb.PutRequest(key=encoded(self.key), ignore_value=True, lease=self.lease)
        return pb.RequestOp(request_put=put)


class Unchanged(NamedTuple):
    """Only if the key was last written at this revision; 0: only if it is not there."""

    key: Text
    revision: int

    def message(self) -> pb.Compare:
        return pb.Compare(
            key=encoded(self.key),
            target=pb.Compare.MOD,
            result=pb.Compare.EQUAL,
            mod_revision=self.revision,
        )

    def holds(self, kv: pb.RangeResponse) -> bool:
        return (kv.kvs[0].mod_revision if kv.kvs else 0) == self.revision


class Held(NamedTuple):
    """Only while the key that was made at this revision is still there: that of a lock, say."""

    key: Text
    created: int

    def message(self) -> pb.Compare:
        return pb.Compare(
            key=encoded(self.key),
            target=pb.Compare.CREATE,
            result=pb.Compare.EQUAL,
            create_revision=self.created,
        )

    def holds(self, kv: pb.RangeResponse) -> bool:
        return (kv.kvs[0].create_revision if kv.kvs else 0) == self.created


Operation = Put | Delete | Attach
Condition = Unchanged | Held


class Change(NamedTuple):
    """Operations that take effect together, if all conditions hold."""

    operations: Sequence[Operation]
    conditions: Sequence[Condition] = ()
