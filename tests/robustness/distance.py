"""`python -m tests.robustness.distance`: what members far from each other cost a client.

Prints how long a new cluster takes to its first write, what linearizable reads and writes take
while nothing else goes on; with --steady, what one client's reads take that follow each other on
one member, and how long another client's write takes when that member is killed; and, with
--clients, how long a cluster that was killed whole, or one whose members were cut off from each
other, takes to serve again while so many press on.
"""

import argparse
import asyncio
import statistics
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

import uvloop

from bench.frames import Outcome as Answer
from bench.h2 import Connection, Exchange, connect
from cluster.supervisor import Supervisor
from etcdshim.pb import rpc_pb2
from tests.robustness.client import Client
from tests.robustness.history import Operation, Outcome
from tests.robustness.links import DistantCluster, DistantEtcd, Links

PUT = "/etcdserverpb.KV/Put"
RETRY_SECONDS = 0.05


class Presser(Exchange):
    """A client that puts, and puts again, whatever comes of it."""

    def __init__(self, crowd: Crowd, endpoint: str, number: int) -> None:
        super().__init__()
        request = rpc_pb2.PutRequest(key=b"crowd/%d" % number, value=b"x" * crowd.size)
        body = request.SerializeToString()
        self._body = b"\0" + len(body).to_bytes(4, "big") + body
        self._crowd = crowd
        self._endpoint = endpoint

    def press(self) -> None:
        connection = self._crowd.connections.get(self._endpoint)
        if connection is None or connection.closed:
            asyncio.get_running_loop().call_later(RETRY_SECONDS, self.press)
            return
        self.started = time.monotonic()
        self.body = b""
        connection.send(self, self._body)

    def answered(self, outcome: Answer, now: float) -> None:
        if outcome.status:
            self.failed(outcome.message, now)
            return
        self._crowd.served.append((now, self._endpoint))
        self.press()

    def failed(self, reason: str, now: float) -> None:  # noqa: ARG002
        self._crowd.failed += 1
        asyncio.get_running_loop().call_later(RETRY_SECONDS, self.press)


class Crowd:
    """So many clients, evenly on all endpoints, that give up on a call after `patience`."""

    def __init__(self, endpoints: list[str], clients: int, size: int, patience: float) -> None:
        self.size = size
        self.connections: dict[str, Connection] = {}
        self.served: list[tuple[float, str]] = []  # when, and by whom
        self.failed = 0
        self._endpoints = endpoints
        self._patience = patience
        self._pressers = [
            Presser(self, endpoints[number % len(endpoints)], number) for number in range(clients)
        ]

    async def run(self) -> None:
        for presser in self._pressers:
            presser.press()
        while True:
            for endpoint in self._endpoints:
                await self._look_after(endpoint)
            await asyncio.sleep(0.01)

    async def _look_after(self, endpoint: str) -> None:
        connection = self.connections.get(endpoint)
        if connection is None or connection.closed:
            with suppress(OSError):
                self.connections[endpoint] = await connect(endpoint, (PUT,), 0.5)
        else:
            connection.expire(time.monotonic() - self._patience, "no answer in time")

    def serves_after(self, since: float) -> dict[str, float]:
        """By endpoint, how long after that moment its first put was answered."""
        return {
            endpoint: moment - since
            for moment, endpoint in reversed(self.served)
            if moment >= since
        }


async def _first_write(endpoint: str, since: float) -> float:
    async with Client("", endpoint, []) as client:
        while (await client.put("first", b"1", 30.0)).outcome is not Outcome.OK:  # noqa: ASYNC110 - time is all that is waited for
            await asyncio.sleep(0.02)
        return time.monotonic() - since


async def _alone(
    endpoints: list[str], count: int, call: Callable[[Client], Awaitable[Operation]]
) -> str:
    """Calls one after the other, each on the next member."""
    took, failed = [], []
    clients = [Client("", endpoint, []) for endpoint in endpoints]
    for client in clients:
        await client.contents()  # connected
    for number in range(count):
        done = await call(clients[number % len(clients)])
        if done.outcome is Outcome.OK:
            took.append((done.end - done.begin) / 1e6)
        else:
            failed.append(done.error)
        await asyncio.sleep(0.05)
    for client in clients:
        await client.__aexit__(None, None, None)
    if not took:
        return f"all failed: {failed[:2]}"
    text = f"median {statistics.median(took):.0f} ms, max {max(took):.0f} ms"
    return f"{text}, {len(failed)} of {count} failed {failed[:2] or ''}"


async def _steady(cluster: Supervisor, count: int) -> None:
    """Reads without a pause on the last member, which is killed under them while others write."""
    ends = cluster.endpoints()
    async with Client("", ends[-1], []) as reader, Client("", ends[0], []) as writer:
        took = []
        for _ in range(count):
            done = await reader.get("first", 10.0)
            assert done.outcome is Outcome.OK, done.error
            took.append((done.end - done.begin) / 1e6)
        took.sort()
        share = [took[int(count * part)] for part in (0.5, 0.9, 0.99)]
        print("steady reads: median {:.2f} ms, p90 {:.2f} ms, p99 {:.2f} ms".format(*share))
        reading = asyncio.create_task(_read_on(reader))
        writes = [await writer.put("first", b"3", 10.0) for _ in range(20)]
        usual = statistics.median((each.end - each.begin) / 1e6 for each in writes)
        cluster.kill(cluster.names[-1])
        writes = [await writer.put("first", b"4", 10.0) for _ in range(20)]
        assert all(each.outcome is Outcome.OK for each in writes), "a put failed"
        longest = max((each.end - each.begin) / 1e6 for each in writes)
        print(
            f"writes: median {usual:.1f} ms; longest after that member was killed {longest:.0f} ms"
        )
        reading.cancel()


async def _read_on(reader: Client) -> None:
    while True:
        await reader.get("first", 1.0)


async def _measure(arguments: argparse.Namespace) -> None:
    kind = DistantEtcd if arguments.etcd else DistantCluster
    cluster = kind(arguments.nodes, flags=arguments.flag)
    delays = tuple(each / 1000 for each in arguments.delay)
    with cluster.connect(delays, arguments.jitter / 1000) as links:
        try:
            begun = time.monotonic()
            cluster.start_all()
            ends = cluster.endpoints()
            firsts = await asyncio.gather(*(_first_write(each, begun) for each in ends))
            print(f"first write after {min(firsts):.1f} s, on all members {max(firsts):.1f} s")
            if arguments.reads:
                await asyncio.sleep(1.0)
                print("reads: ", await _alone(ends, arguments.reads, lambda c: c.get("first", 10)))
                writes = await _alone(ends, arguments.reads, lambda c: c.put("first", b"2", 10))
                print("writes:", writes)
                print("reads: ", await _alone(ends, arguments.reads, lambda c: c.get("first", 10)))
            if arguments.steady:
                await asyncio.sleep(1.0)
                await _steady(cluster, arguments.steady)
            if arguments.clients:
                await _press(arguments, cluster, links)
        finally:
            cluster.close()


async def _press(arguments: argparse.Namespace, cluster: Supervisor, links: Links) -> None:
    crowd = Crowd(cluster.endpoints(), arguments.clients, arguments.size, arguments.patience)
    running = asyncio.create_task(crowd.run())
    await asyncio.sleep(arguments.before)
    print(f"{len(crowd.served) / arguments.before:.0f} puts/s")
    for name in cluster.names:
        cluster.kill(name)
    await asyncio.sleep(0.2)  # for answers that were on their way
    since = time.monotonic()
    cluster.start_all()
    await _tell(crowd, since, "all killed", arguments.give_up)
    if arguments.cut:
        links.set_cut(set(list(links.ports)[-arguments.cut :]))
        await asyncio.sleep(arguments.before)
        since = time.monotonic()
        links.set_cut(set())
        await _tell(crowd, since, f"{arguments.cut} cut off", arguments.give_up)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def _tell(crowd: Crowd, since: float, what: str, give_up: float) -> None:
    """How long each member took to serve again."""
    for _ in range(int(give_up / 0.1)):
        if len(crowd.serves_after(since)) == len(crowd.connections):
            break
        await asyncio.sleep(0.1)
    found = crowd.serves_after(since)
    times = [f"{found[each]:.1f}" if each in found else "never" for each in crowd.connections]
    print(f"{what}: members serve again after {', '.join(times)} s")
    crowd.served.clear()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--delay", type=float, nargs="+", default=[100.0], help="ms each way")
    parser.add_argument("--jitter", type=float, default=0.0, help="ms")
    parser.add_argument("--reads", type=int, default=50)
    parser.add_argument("--steady", type=int, default=0, help="reads of one client")
    parser.add_argument("--clients", type=int, default=0)
    parser.add_argument("--size", type=int, default=256, help="bytes of a value")
    parser.add_argument("--patience", type=float, default=5.0, help="seconds, of a client")
    parser.add_argument("--before", type=float, default=5.0, help="seconds under load, or cut off")
    parser.add_argument("--cut", type=int, default=0, help="members cut off in turn (not etcd's)")
    parser.add_argument("--give-up", type=float, default=60.0, help="seconds")
    parser.add_argument("--flag", action="append", default=[], help="of all nodes")
    parser.add_argument("--etcd", action="store_true", help="stock etcd instead")
    uvloop.run(_measure(parser.parse_args()))


if __name__ == "__main__":
    main()
