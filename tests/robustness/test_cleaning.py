"""What clients notice of compaction, scrubbing and rewriting: two clusters, one of which does all
of it at once, measured in turns; the other one sleeps meanwhile."""

import asyncio
import random
import statistics
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from itertools import chain
from typing import NamedTuple

import grpc.aio
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from tests.robustness.campaign import amount
from tests.robustness.client import Client
from tests.robustness.faults import kill, restart
from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE
from tests.robustness.verify import endpoints

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(amount(True, False), reason="a measurement: RACOS_CAMPAIGN=1"),
]


class Puts(NamedTuple):
    """What is written: sizes in bytes, and the seconds from one put of a client to its next."""

    sizes: tuple[int, ...]
    pace: float


MIB = 1 << 20
FILL = 240  # values of a MiB: what the scrubber works on all the time
TURNS = 10
TURN_SECONDS = 3.0
SETTLE_SECONDS = 0.6  # after waking up, not measured
WORKERS = 6
KEYS = 60
SMALL = Puts((256, 4096, 64 << 10), 0.04)
LARGE = Puts((MIB,), 0.2)
COMPACT_SECONDS = 0.25
CALM = ("--scrub-rate=0", "--history-bytes=4194304", "--segment-bytes=4194304")
BUSY = CALM[1:]


class Side:
    """One of the clusters: puts at a steady pace, and what they took in milliseconds."""

    def __init__(self, name: str, cluster: LocalCluster, puts: Puts, *, compacts: bool) -> None:
        self.name = name
        self.cluster = cluster
        self.took: dict[int, list[float]] = {size: [] for size in puts.sizes}
        self._puts = puts
        self._compacts = compacts
        self._draw = random.Random(name)
        self._clients: list[Client] = []

    async def open(self) -> None:
        ends = list(endpoints(self.cluster).items())
        self._clients = [Client(*ends[number % len(ends)], []) for number in range(WORKERS)]
        for number in range(0, FILL, WORKERS):
            fills = [
                client.put(f"fill{number + i}", self._draw.randbytes(MIB), PATIENCE)
                for i, client in enumerate(self._clients)
            ]
            assert all(op.outcome is Outcome.OK for op in await asyncio.gather(*fills))
        await kill(self.cluster, self.cluster.names)
        await restart(self.cluster, self.cluster.names)  # a pass of the scrubber begins
        for client in self._clients:
            await client.revision(PATIENCE)

    async def close(self) -> None:
        for client in self._clients:
            await client.__aexit__(None, None, None)

    async def turn(self) -> None:
        self.signal(sleep=False)
        begun = time.monotonic()
        work = [self._write(client, begun) for client in self._clients]
        await asyncio.gather(*work, self._compact(begun))
        self.signal(sleep=True)

    def signal(self, *, sleep: bool) -> None:
        for name in self.cluster.names:
            (self.cluster.pause if sleep else self.cluster.resume)(name)

    async def _write(self, client: Client, since: float) -> None:
        while (now := time.monotonic()) < since + TURN_SECONDS:
            size = self._draw.choice(self._puts.sizes)
            value = self._draw.randbytes(size)
            begun = time.perf_counter()
            operation = await client.put(f"k{self._draw.randrange(KEYS)}", value, PATIENCE)
            assert operation.outcome is Outcome.OK, operation.error
            if now > since + SETTLE_SECONDS:
                self.took[size].append(1000 * (time.perf_counter() - begun))
            await asyncio.sleep(max(0.0, self._puts.pace - (time.monotonic() - now)))

    async def _compact(self, since: float) -> None:
        client = self._clients[0]
        while self._compacts and time.monotonic() < since + TURN_SECONDS:
            revision = await client.revision(PATIENCE)
            with suppress(grpc.aio.AioRpcError):  # nothing was written since the last time
                await client.kv.Compact(pb.CompactionRequest(revision=revision), timeout=PATIENCE)
            await asyncio.sleep(COMPACT_SECONDS)

    def figures(self) -> dict[str, float | None]:
        names = ("scrub_read_bytes_total", "log_moved_bytes_total", "log_removed_bytes_total")
        return {each: self.cluster.figure("n1", f"racos_{each}") for each in names}


def quantile(took: Sequence[float], percent: int) -> float:
    return statistics.quantiles(took, n=100)[percent - 1]


def row(name: str, took: Sequence[float]) -> str:
    figures = [f"p{percent} {quantile(took, percent):.1f}" for percent in (50, 90, 99)]
    return f"{name}: {len(took)} puts, {', '.join(figures)} ms"


@pytest.mark.parametrize("puts", [SMALL, LARGE], ids=["small", "large"])
async def test_puts_beside_compaction_scrubbing_and_rewriting(puts: Puts) -> None:
    with ExitStack() as stack:
        calm = Side("calm", stack.enter_context(LocalCluster(3, flags=CALM)), puts, compacts=False)
        await calm.open()
        calm.signal(sleep=True)
        busy = Side("busy", stack.enter_context(LocalCluster(3, flags=BUSY)), puts, compacts=True)
        await busy.open()
        busy.signal(sleep=True)
        for _ in range(TURNS):
            await calm.turn()
            await busy.turn()
        for side in (calm, busy):
            side.signal(sleep=False)
            await side.close()
        print(busy.figures())
        for size in puts.sizes:
            print(size, row("calm", calm.took[size]), "|", row("busy", busy.took[size]))
        all_calm, all_busy = (list(chain(*side.took.values())) for side in (calm, busy))
        print(row("calm", all_calm), "|", row("busy", all_busy))
        ratio = quantile(all_busy, 99) / quantile(all_calm, 99)
        print(f"p99 while cleaning: {ratio:.2f} times that without")
        assert ratio < 2  # the aim is 1.5; a busy machine adds to either side
