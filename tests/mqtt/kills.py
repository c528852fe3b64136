"""Changes without pause while the broker, the bridge and members are killed.

`python -m tests.mqtt.kills --changes 100000` does it at length, and prints what was lost.
"""

import argparse
import asyncio
import itertools
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import grpc.aio

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2, rpc_pb2_grpc

from .listener import Heard, Listener, retained
from .processes import KINDS, Bridge, Broker, wait_until

WRITERS = 40
KEYS = 200


class Outcome(NamedTuple):
    changes: int
    seconds: float  # until the broker had the last one
    lost: int  # keys whose last value is not with the broker
    out_of_order: int  # steps back that no interruption explains
    missing: int  # values that were left out while the listener was connected
    kills: int


async def _write(endpoint: str, changes: int, done: list[int]) -> None:
    """Counts up the values of keys, each by one writer, one after the other."""
    async with grpc.aio.insecure_channel(endpoint) as channel:
        kv = rpc_pb2_grpc.KVStub(channel)  # type: ignore[no-untyped-call]

        async def writer(own: int) -> None:
            for number in range(own, changes, WRITERS):
                # KEYS is a multiple of WRITERS: a key has one writer.
                key = b"/load/%d" % (number % KEYS)
                await kv.Put(rpc_pb2.PutRequest(key=key, value=b"%d" % (number // KEYS)))
                done[0] += 1

        await asyncio.gather(*(writer(own) for own in range(WRITERS)))


def steps_back(heard: Sequence[Heard]) -> int:
    """How often a smaller value came after a larger one."""
    values = [int(each.payload) for each in heard if not each.retained]
    return sum(later < earlier for earlier, later in itertools.pairwise(values))


def gaps(heard: Sequence[Heard]) -> int:
    """How often values are missing, although the listener was connected all the time."""
    live = [each for each in heard if not each.retained]
    return sum(
        int(later.payload) > int(earlier.payload) + 1 and earlier.connection == later.connection
        for earlier, later in itertools.pairwise(live)
    )


def campaign(
    directory: Path, cluster: LocalCluster, changes: int, *, kind: str, kills: int = 3
) -> Outcome:
    """Kills the bridge, the broker and, if there are three, a member, in turn."""
    endpoints = cluster.endpoints()
    done = [0]
    broker = Broker(directory / "broker", kind)
    bridge = Bridge(directory / "bridge.log", broker, endpoints, "--prefix=/load/", "--topic={key}")

    def restart_member() -> None:
        cluster.kill(cluster.names[-1])
        cluster.start(cluster.names[-1])

    def restart(process: Bridge | Broker) -> Callable[[], None]:
        return lambda: (process.end(), process.start())[1]

    faults = [restart(bridge), restart(broker)]
    if len(cluster.names) > 1:
        faults.append(restart_member)
    plan = faults * kills
    with broker, bridge, Listener(broker.port, "/load/#") as listener:
        writing = threading.Thread(target=lambda: asyncio.run(_write(endpoints[0], changes, done)))
        began = time.monotonic()
        writing.start()
        for number, fault in enumerate(plan, start=1):
            due = changes * number // (len(plan) + 1)
            wait_until(lambda due=due: done[0] >= due, f"{due} changes", 600)
            fault()
        writing.join()
        wanted = {f"/load/{key}": b"%d" % ((changes - 1 - key) // KEYS) for key in range(KEYS)}
        wait_until(lambda: listener.last() == wanted, f"last values; {bridge.log.read_text()}", 120)
        seconds = time.monotonic() - began
        found = retained(broker.port, "/load/#")
    lost = sum(found.get(topic) != value for topic, value in wanted.items())
    interruptions = 2 * kills  # those of bridge and broker: then a change may come twice
    wrong = sum(max(0, steps_back(heard) - interruptions) for heard in listener.heard.values())
    missing = sum(gaps(heard) for heard in listener.heard.values())
    return Outcome(changes, seconds, lost, wrong, missing, len(plan))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--changes", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--kills", type=int, default=3, help="of each")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, LocalCluster(given.nodes) as cluster:
        outcome = campaign(
            Path(directory), cluster, given.changes, kind=KINDS[0], kills=given.kills
        )
        print((Path(directory) / "bridge.log").read_text())
    print(f"{outcome}, {outcome.changes / outcome.seconds:.0f} changes/s")


if __name__ == "__main__":
    main()
