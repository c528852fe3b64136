"""Transactions of many puts, as tools that load or copy a store send them."""

from etcdshim.pb import rpc_pb2

from .recipes import BULK_PUTS
from .swaps import TXN_PATH
from .workload import Call, Values, WrongAnswer, framed, key_of, message, varint


class Bulk:
    """Operation `number` does what so many `Puts` from `number * BULK_PUTS` on do."""

    paths = (TXN_PATH,)

    def __init__(self, values: Values, keys: int) -> None:
        self._values = values
        self._keys = max(keys, BULK_PUTS)  # a transaction may not put a key twice
        key_bytes = len(key_of(0))
        self._between = b"\x12" + varint(values.size)
        size = 2 + key_bytes + len(self._between) + values.size
        put = b"\x12" + varint(size)  # RequestOp.request_put, within TxnRequest.success
        self._start = b"\x12%b%b\x0a%c" % (varint(len(put) + size), put, key_bytes)

    def request(self, number: int) -> Call:
        parts: list[bytes] = []
        for each in range(number * BULK_PUTS, (number + 1) * BULK_PUTS):
            parts += (self._start, key_of(each % self._keys), self._between)
            parts += self._values.pieces(each)
        return Call(0, framed(b"".join(parts)))

    def check(self, number: int, body: bytes) -> int:  # noqa: ARG002 (the Workload's shape)
        response = rpc_pb2.TxnResponse.FromString(message(body))
        revision: int = response.header.revision
        done = len(response.responses)
        if not response.succeeded or revision <= 0 or done != BULK_PUTS:
            raise WrongAnswer(f"a transaction of puts answered with {done} at revision {revision}")
        return revision
