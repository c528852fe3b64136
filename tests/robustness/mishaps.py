"""What befalls the members of a cluster on small disks, drawn at random."""

import asyncio
import random
import shutil
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import grpc.aio

from cluster.supervisor import State
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from tests.robustness.faults import freeze, kill, wait_gone
from tests.robustness.members import bad_lines
from tests.robustness.small_disk import SmallDiskCluster

MIB = 1 << 20
DISK_BYTES = 96 * MIB
FRAIL = "n2"  # the one that loses data: three members outlast that on one
WHOLE_SECONDS = 70.0
_BLOCK_BYTES = 4096


class Mishaps:
    def __init__(self, cluster: SmallDiskCluster, draw: random.Random, members_max: int) -> None:
        self.counts: Counter[str] = Counter()  # of those that took place
        self._cluster = cluster
        self._draw = draw
        self._members_max = members_max

    async def happen(self) -> None:
        """One of them, after a while."""
        await asyncio.sleep(2 * self._draw.random())
        weights = {
            self._fill: 4,
            self._keep_full: 1,
            self._give_back: 8,
            self._kill: 6,
            self._start: 12,
            self._pause: 2,
            self._rot: 8,
            self._wipe: 3,
            self._add: 3,
        }
        (mishap,) = self._draw.choices(list(weights), list(weights.values()))
        await mishap(self._draw.choice(self._cluster.names))

    async def end(self) -> None:
        """All get their disks back, and are started as a service manager would, until they are
        whole."""
        await self._give_back("")
        deadline = time.monotonic() + WHOLE_SECONDS
        while wanting := await asyncio.to_thread(self._wanting, "racos_alarms"):
            assert time.monotonic() < deadline, f"not whole: {wanting}"
            await self._start("")
            await asyncio.sleep(1)

    async def start_again(self, name: str) -> None:
        """One that is about to end by itself."""
        await asyncio.to_thread(wait_gone, self._cluster, [name])
        await self.end()

    def findings(self) -> Iterator[str]:
        """Errors in the logs, but for those that name the damage of the frail member."""
        for name in self._cluster.names:
            for line in bad_lines(self._cluster.log_path(name).read_text(errors="replace")):
                is_of_damage = name == FRAIL or "value.bad_fragment" in line
                if not is_of_damage or "Traceback" in line or "CRITICAL" in line:
                    yield f"{name} logged: {line}"

    # -- disks -------------------------------------------------------------------------------------

    async def _fill(self, name: str) -> None:
        left = self._draw.choice((0, self._draw.randrange(30)))
        self._say("fill", f"{name} but for {left} MiB")
        self._cluster.disk(name).fill(left * MIB)

    async def _keep_full(self, name: str) -> None:
        """What the member sets free is taken, too."""
        self._say("keep full", name)
        for _ in range(self._draw.randrange(5, 40)):
            self._cluster.disk(name).fill()
            await asyncio.sleep(0.05)

    async def _give_back(self, name: str) -> None:
        names = [name] if name and self._draw.random() < 0.5 else self._cluster.names
        self._say("give back", " ".join(names))
        for each in names:
            with suppress(FileNotFoundError):
                self._cluster.disk(each).give_back()

    async def _rot(self, _name: str) -> None:
        inside = self._cluster.disk(FRAIL).inside
        patterns = ("log/*.log", "index*/*.sst", "index*/*.blob", "index*/MANIFEST-*")
        files = sorted(path for pattern in patterns for path in inside.glob(pattern))
        if not files:
            return
        path = self._draw.choice(files)
        harm = self._draw.choice((self._draw.randbytes(2), bytes(_BLOCK_BYTES)))
        # The member may have removed it by now; a hole cannot be written to on a full disk.
        with suppress(OSError):
            offset = overwrite(path, self._draw.random(), harm)
            self._say("rot", f"{len(harm)} bytes at {offset} of {path.relative_to(inside)}")

    async def _wipe(self, _name: str) -> None:
        """And there may be too little room for the state that it has to take."""
        if await asyncio.to_thread(self._wanting):
            return
        self._say("wipe", FRAIL)
        await kill(self._cluster, [FRAIL])
        disk = self._cluster.disk(FRAIL)
        for entry in disk.inside.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        self._cluster.start(FRAIL)
        await asyncio.sleep(1.5 * self._draw.random())
        disk.fill(self._draw.randrange(12) * MIB)

    # -- members -----------------------------------------------------------------------------------

    async def _kill(self, name: str) -> None:
        if not self._gone():
            self._say("kill", name)
            await kill(self._cluster, [name])

    async def _start(self, _name: str) -> None:
        for name in self._gone():
            self._say("start", f"{name}, behind {self._cluster.last_log_line(name)}")
            self._cluster.start(name)

    async def _pause(self, name: str) -> None:
        if not self._gone():
            self._say("pause", name)
            await freeze(self._cluster, name, 3 * self._draw.random())

    async def _add(self, asked: str) -> None:
        cluster = self._cluster
        if len(cluster.names) >= self._members_max or await asyncio.to_thread(self._wanting):
            return
        name = cluster.add()
        self._say("add", name)
        request = pb.MemberAddRequest(peerURLs=[cluster.peer_url(name)])
        async with grpc.aio.insecure_channel(cluster.endpoint(asked)) as channel:
            try:
                await rpc_pb2_grpc.ClusterStub(channel).MemberAdd(request, timeout=8)
            except grpc.aio.AioRpcError as error:
                self._say("not added", error.details())
                cluster.forget(name)
                return
        cluster.give_disk(name, DISK_BYTES)
        cluster.start(name)
        await asyncio.sleep(self._draw.random())
        await self._fill(self._draw.choice(cluster.names))

    def _gone(self) -> list[str]:
        return [name for name in self._cluster.names if self._cluster.state(name) is State.GONE]

    def _wanting(self, *more: str) -> list[str]:
        """Why the cluster is not whole; `more` figures that have to be 0."""
        cluster = self._cluster
        found = [f"{name} is not ready" for name in cluster.names if not cluster.is_ready(name)]
        return found or [
            f"{name}: {metric} {figure}"
            for name in cluster.names
            for metric in ("racos_fragments_missing", "racos_silent", *more)
            if (figure := cluster.figure(name, metric)) != 0
        ]

    def _say(self, kind: str, detail: str) -> None:
        self.counts[kind] += 1
        print(f"{time.strftime('%X')} {kind}: {detail}")


def overwrite(path: Path, share: float, harm: bytes) -> int:
    """From that share of the file's length on, which stays; at which offset."""
    with open(path, "r+b", buffering=0) as file:
        size = path.stat().st_size
        offset = file.seek(int(share * size))
        file.write(harm[: size - offset])
    return offset
