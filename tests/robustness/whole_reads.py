"""`python -m tests.robustness.whole_reads --etcd FILE`: how long it takes to read all versions.

Racos and that etcd run side by side with the same history: 50,000 keys, each put three times. Each
of their members is asked in turn for a hash, a backup, and all events; these must be equal.
"""

import time
from collections.abc import Callable
from functools import partial
from statistics import median

import grpc

from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import MaintenanceStub, WatchStub
from tests.robustness.old_lists import PATIENCE_SECONDS, print_row, side_by_side

KEYS, TIMES = 50_000, 3


def hash_kv(member: grpc.Channel) -> None:
    MaintenanceStub(member).HashKV(pb.HashKVRequest(), timeout=PATIENCE_SECONDS)


def backup(member: grpc.Channel) -> None:
    for _ in MaintenanceStub(member).Snapshot(pb.SnapshotRequest(), timeout=PATIENCE_SECONDS):
        pass


def watch(member: grpc.Channel, prev_kv: bool) -> list[object]:
    create = {"key": b"/", "range_end": b"0", "start_revision": 1, "prev_kv": prev_kv}
    requests = iter([pb.WatchRequest(create_request=create)])
    answers, events = WatchStub(member).Watch(requests, timeout=PATIENCE_SECONDS), []
    while len(events) < KEYS * TIMES:
        events += next(answers).events
    answers.cancel()
    return events


READS: dict[str, Callable[[grpc.Channel], object]] = {
    "a hash": hash_kv,
    "a backup": backup,
    "a watch from the first revision": partial(watch, prev_kv=False),
    "the same with previous values": partial(watch, prev_kv=True),
}


def timed(name: str, member: grpc.Channel) -> tuple[float, object]:
    begun = time.perf_counter()
    found = READS[name](member)
    return time.perf_counter() - begun, found


def main() -> None:
    with side_by_side(__doc__) as clients:
        for client in clients:
            client.put(KEYS, TIMES)
        for name in READS:
            seconds = []
            for members in zip(*[client.channels for client in clients], strict=True):
                taken, found = zip(*[timed(name, member) for member in members], strict=True)
                if found[0] != found[1]:
                    raise SystemExit(f"{name}: the answers differ")
                seconds.append(taken)
            print_row(name, *map(median, zip(*seconds, strict=True)))


if __name__ == "__main__":
    main()
