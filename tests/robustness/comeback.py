"""`python -m tests.robustness.comeback`: how soon a crowd of watchers is up to date again.

While puts go on at a steady rate, many streams come to one member and ask for what they have
missed. Prints the seconds until that member counts no slow watcher.
"""

import argparse
import asyncio
import time
from itertools import count
from typing import NamedTuple

from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from etcdshim.http2 import frames
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from etcdshim.rpc.wire import frame as message
from tests.compat.endpoints import channel
from tests.etcdshim.http2.peer import RawPeer

STREAMS_PER_CONNECTION = 50
PATIENCE_SECONDS = 30.0


class Case(NamedTuple):
    streams: int
    watchers: int  # of each
    prefixes: int  # that are written in turn, and watched
    rate: int  # puts per second
    missed_seconds: int


CASES = {
    "1,000 streams, one prefix": Case(1000, 1, 1, 500, 1),
    "1,000 streams, each the same three": Case(1000, 3, 3, 200, 1),
    "1,000 streams, each 20 of 1,000": Case(1000, 20, 1000, 1000, 5),
    "5,000 streams, each its own": Case(5000, 1, 5000, 1000, 10),
}


async def write(endpoint: str, case: Case) -> None:
    begun = time.monotonic()
    with channel(endpoint) as connection:
        put = KVStub(connection).Put
        for number in count():
            await asyncio.sleep(begun + number / case.rate - time.monotonic())
            request = pb.PutRequest(key=b"%d/key" % (number % case.prefixes), value=bytes(100))
            put.future(request).add_done_callback(lambda _: None)  # or it would be cancelled


async def watch(endpoint: str, case: Case, first: int) -> None:
    """One connection. It takes all that comes and looks at nothing, so as not to be the limit."""
    peer = await RawPeer.connect(endpoint, {frames.INITIAL_WINDOW_SIZE: frames.WINDOW_MAX})
    more = frames.WINDOW_MAX - frames.WINDOW_DEFAULT
    peer.send(frames.frame(frames.WINDOW_UPDATE, 0, 0, more.to_bytes(4)))
    for place in range(STREAMS_PER_CONNECTION):
        block = peer.encoder.encode(peer.head("/etcdserverpb.Watch/Watch"))
        peer.send(frames.frame(frames.HEADERS, frames.END_HEADERS, 2 * place + 1, block))
        body = b""
        for each in range(case.watchers):
            prefix = b"%d" % (((first + place) * case.watchers + each) % case.prefixes)
            wanted = {"key": prefix + b"/", "range_end": prefix + b"0", "start_revision": 2}
            body += message(pb.WatchRequest(create_request=wanted).SerializeToString())
        peer.send(frames.frame(frames.DATA, 0, 2 * place + 1, body))
    try:
        while await peer.reader.read(1 << 20):
            pass
    finally:
        await peer.close()


async def seconds_behind(cluster: LocalCluster | EtcdCluster, case: Case) -> float | None:
    """None if some are still behind when patience ends."""

    def watchers(kind: str) -> float:
        return cluster.figure(cluster.names[-1], f"etcd_debugging_mvcc_{kind}_total")

    def is_done() -> bool:
        return watchers("watcher") >= case.streams * case.watchers and not watchers("slow_watcher")

    tasks = [asyncio.create_task(write(cluster.endpoints()[0], case))]
    try:
        await asyncio.sleep(case.missed_seconds)
        begun = time.monotonic()
        tasks += [
            asyncio.create_task(watch(cluster.endpoints()[-1], case, first))
            for first in range(0, case.streams, STREAMS_PER_CONNECTION)
        ]
        while (seconds := time.monotonic() - begun) < PATIENCE_SECONDS:
            if await asyncio.to_thread(is_done):
                return seconds
            await asyncio.sleep(0.2)
        return None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--etcd", metavar="FILE", help="that stock etcd instead")
    options = parser.parse_args()
    for name, case in CASES.items():
        with EtcdCluster(etcd=options.etcd) if options.etcd else LocalCluster() as cluster:
            seconds = asyncio.run(seconds_behind(cluster, case))
        found = f"not in {PATIENCE_SECONDS:.0f}" if seconds is None else f"{seconds:.1f}"
        print(f"{name:36}{found:>10} s", flush=True)


if __name__ == "__main__":
    main()
