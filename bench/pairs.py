"""Transactions about two keys, as `concurrency.NewSTM` of etcd's Go client sends them."""

from typing import Final

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb

from .swaps import TXN_PATH
from .workload import KEYS_START, Call, Values, WrongAnswer, framed, message

_PREFIX: Final = KEYS_START + b".pairs/"


class Pairs:
    """Operation `number` gets one key of pair `number % keys`, then the other at the revision of
    that answer, and puts value `number` to both if neither has changed: three requests.

    Keys must be a multiple of the clients, so that each pair has one writer.
    """

    paths = (TXN_PATH,)

    def __init__(self, values: Values, keys: int) -> None:
        self._values = values
        self._keys = keys
        self._written: dict[int, tuple[int, int]] = {}  # by pair: the last revision, and value
        # By operation: the revision that it reads at, and the keys that it has read.
        self._read: dict[int, tuple[int, list[kv_pb2.KeyValue]]] = {}

    def request(self, number: int) -> Call:
        first, second = self._keys_of(number)
        revision, found = self._read.get(number, (0, []))
        txn = pb.TxnRequest()
        if not found:
            txn.success.add().request_range.key = first
        elif len(found) == 1:
            get = pb.RangeRequest(key=second, revision=revision, serializable=True)
            txn.success.add(request_range=get)
        else:
            value = b"".join(self._values.pieces(number))
            for key, pair in zip((first, second), found, strict=True):
                txn.compare.add(key=key, target="MOD", mod_revision=pair.mod_revision)
                txn.compare.add(key=key, target="MOD", result="LESS", mod_revision=revision + 1)
                txn.success.add(request_put=pb.PutRequest(key=key, value=value))
                txn.failure.add().request_range.key = key
        return Call(0, framed(txn.SerializeToString()))

    def check(self, number: int, body: bytes) -> int:
        response = pb.TxnResponse.FromString(message(body))
        revision, found = self._read.setdefault(number, (response.header.revision, []))
        if len(found) < 2:
            found.append(self._pair_of(number, response, found))
            return 0
        del self._read[number]
        written: int = response.header.revision
        if not response.succeeded or len(response.responses) != 2 or written <= revision:
            key = self._keys_of(number)[0]
            raise WrongAnswer(f"transaction on {key!r} not done, though nobody else writes it")
        self._written[number % self._keys] = written, number
        return written

    def _keys_of(self, number: int) -> tuple[bytes, bytes]:
        name = b"%b%08d" % (_PREFIX, number % self._keys)
        return name + b"/a", name + b"/b"

    def _pair_of(
        self, number: int, response: pb.TxnResponse, before: list[kv_pb2.KeyValue]
    ) -> kv_pb2.KeyValue:
        """What a get has found; empty if nothing. An earlier run may have written it."""
        key = self._keys_of(number)[len(before)]
        if len(response.responses) != 1:
            raise WrongAnswer(f"get of {key!r} answered with {len(response.responses)} results")
        kvs = response.responses[0].response_range.kvs
        pair = kvs[0] if kvs else kv_pb2.KeyValue(key=key)
        if pair.key != key:
            raise WrongAnswer(f"get of {key!r} answered with {pair.key!r}")
        if before and (pair.mod_revision, pair.value) != (before[0].mod_revision, before[0].value):
            raise WrongAnswer(f"{key!r} differs from the key that it was written with")
        if (last := self._written.get(number % self._keys)) and not (
            pair.mod_revision == last[0] and self._values.matches(last[1], pair.value)
        ):
            raise WrongAnswer(f"get of {key!r} misses what revision {last[0]} has put")
        return pair
