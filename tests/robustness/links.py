"""Links between members that take time: a TCP proxy before each member's peer port.

Members are told the proxies' ports as those of their peers. What comes is passed on later, in
order, whatever its size; a new connection takes a round trip more, as it would on such a network.
"""

import asyncio
import random
import struct
import threading
from collections.abc import Mapping
from functools import partial
from types import TracebackType
from typing import Any, Self

import uvloop

from cluster.spec import ClusterSpec, NodeSpec, free_ports
from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster, Supervisor

_HELLO = struct.Struct("<4sIQQQ")  # kind, version, cluster, sender, receiver


class Links:
    """Proxies on loopback, run by a thread of their own. As a context manager.

    `delays`: seconds each way, by the peer port that they lead to; a little over each time, up to
    `jitter`.
    """

    def __init__(self, delays: Mapping[int, float], jitter: float = 0.0) -> None:
        self.ports = dict(zip(delays, free_ports(len(delays)), strict=True))  # of the proxies
        self._delays = delays
        self._jitter = jitter
        self._loop: asyncio.AbstractEventLoop
        self._ended: asyncio.Event
        self._listens = threading.Event()
        self._thread = threading.Thread(target=self._run, name="links", daemon=True)
        self._ends: set[_End] = set()
        self.cut: set[int] = set()  # peer ports of members that are cut off from the others
        self.members: dict[int, int] = {}  # peer port by member id, as Racos' hellos tell

    def __enter__(self) -> Self:
        self._thread.start()
        assert self._listens.wait(10.0), "the proxies do not listen"
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._loop.call_soon_threadsafe(self._ended.set)
        self._thread.join(10.0)

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._ended = asyncio.Event()
        servers = [
            await self._loop.create_server(partial(_End, self, port), "127.0.0.1", proxy)
            for port, proxy in self.ports.items()
        ]
        self._listens.set()
        await self._ended.wait()
        for server in servers:
            server.close()
        for end in self._ends:
            end.transport.abort()
        await asyncio.sleep(0.05)  # these are told so

    def arrival(self, port: int) -> float:
        """When what is sent now over the link to this port arrives."""
        return self._loop.time() + self._delays[port] + self._jitter * random.random()

    async def dial(self, near: _End) -> None:
        """The far end of a connection that a member began."""
        await asyncio.sleep(2 * self._delays[near.port])
        try:
            if self.is_cut(near):
                raise ConnectionRefusedError
            _, far = await self._loop.create_connection(
                lambda: _End(self, near.port, near), "127.0.0.1", near.port
            )
        except OSError:
            near.transport.abort()
            return
        near.join(far)

    def note(self, end: _End, there: bool) -> None:
        (self._ends.add if there else self._ends.discard)(end)

    def set_cut(self, ports: set[int]) -> None:
        """These are cut off from all others from now on; what there was breaks."""
        self.cut = ports
        self._loop.call_soon_threadsafe(self._break)

    def _break(self) -> None:
        for end in list(self._ends):
            if self.is_cut(end):
                end.transport.abort()

    def is_cut(self, end: _End) -> bool:
        return end.port in self.cut or self.members.get(end.sender) in self.cut


class _End(asyncio.Protocol):
    """One end of a connection that takes time."""

    transport: asyncio.Transport

    def __init__(self, links: Links, port: int, other: _End | None = None) -> None:
        self.port = port
        self._links = links
        self._other = other
        self.sender: int = 0 if other is None else other.sender  # the member that began it
        self._early: list[bytes] = []
        self._last = 0.0  # when what was sent last arrives
        self._dialling: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport  # type: ignore[assignment]
        self._links.note(self, True)

    def join(self, other: _End) -> None:
        self._other = other
        for data in self._early:
            self.data_received(data)
        if self.transport.is_closing():
            other.transport.abort()

    def data_received(self, data: bytes) -> None:
        if not self.sender and (place := data.find(b"HELO")) >= 0:
            _, _, _, self.sender, receiver = _HELLO.unpack_from(data, place)
            self._links.members[receiver] = self.port
        if self._other is None:
            self._early.append(data)
            if self._dialling is None:  # only now is it known who calls
                self._dialling = asyncio.get_running_loop().create_task(self._links.dial(self))
        else:
            self._later(self._other.write, data)

    def write(self, data: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(data)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        self._links.note(self, False)
        if self._other is not None:
            self._later(self._other.transport.close)

    def _later(self, act: Any, *arguments: Any) -> None:
        self._last = max(self._last, self._links.arrival(self.port))
        asyncio.get_running_loop().call_at(self._last, act, *arguments)


def _flags(spec: ClusterSpec, flags: list[str], links: Links) -> list[str]:
    """The same flags with the proxies' ports for those of the peers, but where they are listened
    on."""
    changed = []
    for flag in flags:
        if flag.startswith(("--initial-cluster=", "--initial-advertise-peer-urls=")):
            for node in spec.nodes:
                proxy = f"http://127.0.0.1:{links.ports[node.peer_port]}"
                flag = flag.replace(node.peer_url, proxy)
        changed.append(flag)
    return changed


class _Distant(Supervisor):
    links: Links

    def connect(self, delays: tuple[float, ...], jitter: float = 0.0) -> Links:
        """Links that take so long to each member, in the order of names (the last one's goes for
        the rest). To be had, and entered, before the start."""
        last = delays[-1:] * len(self.names)
        ports = (node.peer_port for node in self.spec.nodes)
        self.links = Links(dict(zip(ports, delays + last, strict=False)), jitter)
        return self.links

    def command(self, node: NodeSpec) -> list[str]:
        return _flags(self.spec, super().command(node), self.links)


class DistantCluster(_Distant, LocalCluster):
    """Racos with members far from each other."""


class DistantEtcd(_Distant, EtcdCluster):
    """etcd likewise."""
