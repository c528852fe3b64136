"""`python -m tests.robustness.old_lists --etcd FILE`: how long lists at an older revision take.

Racos and that etcd run side by side with the same history, and are asked in turns by one client.
A list goes through all of its pages, and asks the members in turn, as clients in Go do. Each is at
another revision, so none finds what one before has left. The answers of both must be equal.
"""

import argparse
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import cycle
from statistics import median

import grpc

from cluster.find import NotFound, find_program
from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel
from tests.robustness.links import DistantCluster, DistantEtcd

PAGE = 500
LISTS = 5
PATIENCE_SECONDS = 120.0


class Client:
    """Of one system; its keys are below `prefix`, which each history changes."""

    def __init__(self, channels: Sequence[grpc.Channel], size: int) -> None:
        self.channels = channels
        self._stubs = cycle(map(KVStub, channels))
        self.size = size
        self._value = bytes(size)
        self.prefix = b""
        self.revisions: list[int] = []

    def put(self, keys: int, times: int = 1, *, first: int = 0, elsewhere: bool = False) -> None:
        pattern = (b"other/" if elsewhere else self.prefix + b"/") + b"%07d"
        names = [pattern % number for number in range(first, first + keys)]
        for _ in range(times):
            for start in range(0, keys, 100):
                puts = [{"key": name, "value": self._value} for name in names[start : start + 100]]
                self._write([{"request_put": put} for put in puts])

    def delete(self) -> None:
        self._write([{"request_delete_range": self._bounds()}])

    def note(self) -> None:
        """The lists are going to show what there is now."""
        self.revisions = [self._write([{"request_put": {"key": b"now"}}]) for _ in range(LISTS)]

    def list(self, number: int) -> tuple[float, list[pb.RangeResponse]]:
        """Seconds, and the pages."""
        request = pb.RangeRequest(**self._bounds(), revision=self.revisions[number], limit=PAGE)
        begun, pages = time.perf_counter(), []
        while not pages or pages[-1].more:
            pages.append(next(self._stubs).Range(request, timeout=PATIENCE_SECONDS))
            request.key = pages[-1].kvs[-1].key + b"\0"
            pages[-1].ClearField("header")
        return time.perf_counter() - begun, pages

    def _bounds(self) -> dict[str, bytes]:
        return {"key": self.prefix + b"/", "range_end": self.prefix + b"0"}

    def _write(self, operations: Sequence[object]) -> int:
        request = pb.TxnRequest(success=operations)
        return next(self._stubs).Txn(request, timeout=PATIENCE_SECONDS).header.revision


def rewritten(keys: int, before: int, since: int) -> Callable[[Client], None]:
    def write(client: Client) -> None:
        client.put(keys, before)
        client.note()
        client.put(keys, since)

    return write


def untouched(keys: int, elsewhere: int, dead: int = 0) -> Callable[[Client], None]:
    def write(client: Client) -> None:
        client.put(dead, first=keys)
        client.delete()
        client.put(keys)
        client.note()
        client.put(elsewhere, elsewhere=True)

    return write


HISTORIES = {
    "10 keys of 600 versions": rewritten(10, 300, 300),
    "100 keys of 500 versions": rewritten(100, 250, 250),
    "2,000 keys of 30 versions": rewritten(2000, 15, 15),
    "20,000 keys, all put again since": rewritten(20_000, 1, 1),
    "100,000 keys, 50,000 puts elsewhere": untouched(100_000, 50_000),
    "100 keys among 20,000 dead ones": untouched(100, 2000, dead=20_000),
}


def compare(clients: Sequence[Client], name: str) -> list[float]:
    """The median seconds of each."""
    for client in clients:
        client.prefix = name.encode()
        HISTORIES[name](client)
    seconds = []
    for number in range(LISTS):
        taken, pages = zip(*[client.list(number) for client in clients], strict=True)
        if pages[0] != pages[1]:
            raise SystemExit(f"{name}: the answers differ")
        seconds.append(taken)
    return [median(each) for each in zip(*seconds, strict=True)]


@contextmanager
def side_by_side(description: str) -> Iterator[list[Client]]:
    """Clients of Racos and of etcd, as the command line says."""
    parser = argparse.ArgumentParser(description=description.partition("\n")[0])
    parser.add_argument("--etcd", metavar="FILE", help="else the first on the PATH")
    parser.add_argument("--size", type=int, default=256, help="bytes of a value")
    parser.add_argument("--delay", type=float, default=0.0, help="ms each way between members")
    options = parser.parse_args()
    try:
        find_program("etcd", options.etcd)
    except NotFound as error:
        raise SystemExit(str(error)) from None
    with ExitStack() as stack:
        clients = []
        racos, etcd = (
            (DistantCluster, DistantEtcd) if options.delay else (LocalCluster, EtcdCluster)
        )
        for make in (racos, lambda: etcd(etcd=options.etcd)):
            cluster = make()
            if options.delay:
                stack.enter_context(cluster.connect((options.delay / 1000,)))
            endpoints = stack.enter_context(cluster).endpoints()
            channels = [stack.enter_context(channel(each)) for each in endpoints]
            clients.append(Client(channels, options.size))
        print(f"{'':38}{'Racos':>12}{'etcd':>12}{'ratio':>8}")
        yield clients


def print_row(name: str, own: float, other: float) -> None:
    print(f"{name:38}{own * 1000:9.1f} ms{other * 1000:9.1f} ms{own / other:8.2f}", flush=True)


def main() -> None:
    with side_by_side(__doc__) as clients:
        for name in HISTORIES:
            print_row(name, *compare(clients, name))


if __name__ == "__main__":
    main()
