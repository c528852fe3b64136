"""Random calls about thousands of keys, large values among them, that may be sent all at once.

None is refused for what another one does meanwhile, but for a compaction.
"""

import random
from itertools import count

from google.protobuf.message import Message

from etcdshim.pb import rpc_pb2 as pb
from tests.compat.requests import KV, delete_op, put_op, range_op, txn_op

KEYS = 2600
# On both sides of each number of keys at which the code takes another way.
WIDTHS = (1, 2, 3, 9, 16, 17, 33, 70, 130, 520, 1100, KEYS)
SIZES = {8: 40, 300: 20, 2048: 1, 2049: 20, 4200: 4, 17_000: 1}  # and how often


def key(number: int) -> bytes:
    return b"k%04d" % number + (b"\0" if number % 50 == 7 else b"")


class Crowd:
    """The caller says which `leases` there are, and which `revisions` can be read."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.leases: list[int] = []
        self.revisions = range(1, 2)
        self.modified: dict[bytes, int] = {}
        self._values = count()
        self._focus = 0

    def calls(self, how_many: int) -> list[tuple[str, Message]]:
        """Most are about keys near each other, and of few kinds, so that they meet."""
        self._focus = self.rng.randrange(KEYS)
        kinds = [self._put, self._swap, self._fill, self._delete, self._range, self._txn]
        weights = [weight * self.rng.choice((0.1, 1, 1, 5)) for weight in (5, 3, 1, 1, 4, 4)]
        requests = [make() for make in self.rng.choices(kinds, weights, k=how_many)]
        return [(KV + type(each).__name__.removesuffix("Request"), each) for each in requests]

    def span(self, widths: int = len(WIDTHS)) -> tuple[bytes, bytes]:
        width = self.rng.choice(WIDTHS[:widths])
        start = max(0, self._number() - self.rng.randrange(width))
        return key(start), key(start + width)

    def _number(self) -> int:
        if self._flag(0.2):
            return self.rng.randrange(KEYS)
        return (self._focus + self.rng.randrange(self.rng.choice((3, 30)))) % KEYS

    def _flag(self, chance: float = 0.3) -> bool:
        return self.rng.random() < chance

    def _value(self, size: int = 0) -> bytes:
        """No two are equal: etcd leaves the order of equals to chance."""
        size = size or self.rng.choices(list(SIZES), list(SIZES.values()))[0]
        return (b"%c%07d" % (self.rng.choice(b"bcd"), next(self._values))).ljust(size, b"-")

    def _lease(self) -> int:
        return self.rng.choice(self.leases) if self.leases and self._flag() else 0

    def _put(self) -> pb.PutRequest:
        return pb.PutRequest(
            key=key(self._number()), value=self._value(), lease=self._lease(), prev_kv=self._flag()
        )

    def _swap(self) -> pb.TxnRequest:
        """As an API server of Kubernetes writes."""
        name = key(self._number())
        seen = self.modified.get(name, 0)
        is_delete = seen and self._flag()
        change = delete_op(name) if is_delete else put_op(name, self._value(), lease=self._lease())
        return pb.TxnRequest(
            compare=[pb.Compare(key=name, target=pb.Compare.MOD, mod_revision=seen)],
            success=[change],
            failure=[range_op(name)] if seen else [],
        )

    def _fill(self) -> pb.TxnRequest:
        start, lease = self.rng.randrange(KEYS), self._lease()
        size = self.rng.choice((8, 8, 0, 2049))
        numbers = range(start, min(KEYS, start + self.rng.choice((5, 128, 128))))
        puts = [put_op(key(n), self._value(size), lease=lease) for n in numbers]
        return pb.TxnRequest(success=puts)

    def _delete(self) -> pb.DeleteRangeRequest:
        start, end = self.span(len(WIDTHS) if self._flag(0.15) else 7)
        end = b"" if self._flag() else end
        return pb.DeleteRangeRequest(key=start, range_end=end, prev_kv=self._flag())

    def _range(self) -> pb.RangeRequest:
        start, end = self.span()
        request = pb.RangeRequest(
            key=start,
            range_end=b"" if self._flag(0.2) else end,
            limit=self.rng.choice((0, 0, 1, 16, 17, 100, 600)),
            revision=self._revision() if self._flag(0.4) else 0,
            count_only=self._flag(0.1),
        )
        if self._flag():
            request.sort_order = self.rng.choice((request.ASCEND, request.DESCEND))
            request.sort_target = self.rng.choice((request.KEY, request.VALUE))
        request.keys_only = request.sort_target == request.KEY and self._flag(0.2)
        if self._flag(0.15):
            name = self.rng.choice(("min_mod", "max_mod", "min_create", "max_create"))
            setattr(request, f"{name}_revision", self._revision())
        return request

    def _revision(self) -> int:
        return self.rng.choice(self.revisions[-self.rng.choice((3, 50, 10_000)) :])

    def _txn(self, depth: int = 0) -> pb.TxnRequest:
        """Some of its operations may clash; then both servers refuse it."""
        compares = [self._compare() for _ in range(self.rng.randrange(3))]
        reads_only = self._flag()
        success, failure = (
            [self._operation(depth, reads_only) for _ in range(self.rng.randrange(4))] for _ in "sf"
        )
        return pb.TxnRequest(compare=compares, success=success, failure=failure)

    def _operation(self, depth: int, reads_only: bool) -> pb.RequestOp:
        kind = self.rng.random()
        if reads_only or kind < 0.35:
            return pb.RequestOp(request_range=self._range())
        if kind < 0.5:
            return pb.RequestOp(request_delete_range=self._delete())
        if kind < 0.6:
            name = key(self._number())
            exists = pb.Compare(key=name, result=pb.Compare.GREATER, version=0)
            keeps = put_op(name, ignore_value=True, lease=self._lease(), prev_kv=self._flag())
            return txn_op(compare=[exists], success=[keeps])
        if kind < 0.9 or depth == 2:
            return pb.RequestOp(request_put=self._put())
        return pb.RequestOp(request_txn=self._txn(depth + 1))

    def _compare(self) -> pb.Compare:
        """Most of those about values hold, so that all of the values are needed."""
        start, end = self.span()
        compare = pb.Compare(key=start, range_end=b"" if self._flag() else end)
        compare.result = self.rng.choice((compare.GREATER, compare.LESS, compare.NOT_EQUAL))
        if self._flag(0.6):
            compare.target = compare.VALUE
            usual = b"a" if compare.result == compare.GREATER else b"e"
            compare.value = self._value() if self._flag() else usual
        elif self._flag(0.8):
            compare.target, compare.mod_revision = compare.MOD, self._revision()
        else:
            compare.target, compare.lease = compare.LEASE, self._lease()
        return compare
