"""`python -m tests.robustness.cold_values --size 4096`: reads of more values than a cache holds.

Racos and etcd run side by side with the same 30,000 keys. Their values differ, as a cache keeps
equal ones once, and were put in no order. Each member is asked in turn; values are checked,
but for those of a backup.
"""

import random
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle, islice
from statistics import median

import grpc

from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.kv_pb2 import Event, KeyValue
from etcdshim.pb.rpc_pb2_grpc import KVStub, WatchStub
from tests.robustness.old_lists import PAGE, PATIENCE_SECONDS, Client, print_row, side_by_side
from tests.robustness.whole_reads import timed

KEYS = 30_000
TOGETHER = 10  # puts of a transaction that fills the store
WRITERS = 12
UPDATES, RATE = 3000, 1000


class Store:
    """Of one system. The methods that take a member return seconds."""

    def __init__(self, client: Client) -> None:
        self.members = client.channels
        self._stubs = cycle(map(KVStub, client.channels))
        self._noise = random.Random(1).randbytes(client.size)
        keys = [b"/%07d" % number for number in random.Random(1).sample(range(KEYS), KEYS)]
        with ThreadPoolExecutor(WRITERS) as writers:
            list(
                writers.map(
                    self._fill, [keys[at : at + TOGETHER] for at in range(0, KEYS, TOGETHER)]
                )
            )
        self._unchanged = iter(sorted(keys))

    def pages(self, member: grpc.Channel) -> float:
        begun, stub, found = time.perf_counter(), KVStub(member), []
        for first in range(0, KEYS, PAGE):
            request = pb.RangeRequest(key=b"/%07d" % first, range_end=b"0", limit=PAGE)
            found += stub.Range(request, timeout=PATIENCE_SECONDS).kvs
        seconds = time.perf_counter() - begun
        self._check(found, KEYS)
        return seconds

    def stream(self, member: grpc.Channel) -> float:
        begun, request = time.perf_counter(), pb.RangeRequest(key=b"/", range_end=b"0")
        parts = KVStub(member).RangeStream(request, timeout=PATIENCE_SECONDS)
        found = [kv for part in parts for kv in part.range_response.kvs]
        seconds = time.perf_counter() - begun
        self._check(found, KEYS)
        return seconds

    def backup(self, member: grpc.Channel) -> float:
        return timed("a backup", member)[0]

    def history(self, member: grpc.Channel) -> float:
        begun = time.perf_counter()
        with watching(member, start_revision=1) as events:
            found = [event.kv for event in islice(events, KEYS)]
        seconds = time.perf_counter() - begun
        self._check(found, KEYS)
        return seconds

    def event(self, member: grpc.Channel) -> float:
        """From a put to its event with the previous value, as Kubernetes asks for it: the mean."""
        with watching(member, prev_kv=True) as events, ThreadPoolExecutor(1) as writer:
            sent = writer.submit(self._update)
            came = [(time.perf_counter(), event) for event in islice(events, UPDATES)]
        self._check([kv for _, event in came for kv in (event.kv, event.prev_kv)], 2 * UPDATES)
        return (sum(at for at, _ in came) - sum(sent.result())) / UPDATES

    def _fill(self, keys: list[bytes]) -> None:
        puts = [{"request_put": self._put(key, 1)} for key in keys]
        next(self._stubs).Txn(pb.TxnRequest(success=puts), timeout=PATIENCE_SECONDS)

    def _update(self) -> list[float]:
        begun, sent, calls = time.perf_counter(), [], []
        for number, key in enumerate(islice(self._unchanged, UPDATES)):
            time.sleep(max(0, begun + number / RATE - time.perf_counter()))
            sent.append(time.perf_counter())
            calls.append(next(self._stubs).Put.future(self._put(key, 2), timeout=PATIENCE_SECONDS))
        for call in calls:
            call.result()
        return sent

    def _put(self, key: bytes, version: int) -> pb.PutRequest:
        name = b"%b %d" % (key, version)
        return pb.PutRequest(key=key, value=name + self._noise[len(name) :])

    def _check(self, kvs: Iterable[KeyValue], count: int) -> None:
        right = {
            (kv.key, kv.version) for kv in kvs if kv.value == self._put(kv.key, kv.version).value
        }
        if len(right) != count:
            raise SystemExit(f"only {len(right)} of {count} values are right")


@contextmanager
def watching(member: grpc.Channel, **fields: object) -> Iterator[Iterator[Event]]:
    request = pb.WatchRequest(create_request={"key": b"/", "range_end": b"0", **fields})
    answers = WatchStub(member).Watch(iter([request]), timeout=PATIENCE_SECONDS)
    try:
        next(answers)
        yield (event for answer in answers for event in answer.events)
    finally:
        answers.cancel()


READS = {
    "a watch from the first revision": Store.history,
    "a list in pages of 500": Store.pages,
    "a list as a stream": Store.stream,
    "a backup": Store.backup,
    "an event with the previous value": Store.event,
}


def main() -> None:
    with side_by_side(__doc__) as clients:
        stores = list(map(Store, clients))
        for name, read in READS.items():
            turns = zip(*[store.members for store in stores], strict=True)
            try:
                seconds = [list(map(read, stores, members, strict=True)) for members in turns]
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNIMPLEMENTED:
                    raise
                print(f"{name}: this etcd has no such call")
                continue
            print_row(name, *map(median, zip(*seconds, strict=True)))


if __name__ == "__main__":
    main()
