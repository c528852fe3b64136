"""Members on machines of their own, with one network or two between them: network namespaces, and a
bridge for each network that can be cut.

A cut is silent, as on a switch that fails: nothing comes, and nobody is told. Clients use the
members' Unix sockets, which every namespace sees.
"""

import http.client
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.spec import NodeSpec
from cluster.supervisor import LocalCluster, Supervisor
from tests.robustness.long_wire import LongWire, plug

_HOLD = "ip link set lo up && echo ready && exec sleep infinity"


class Namespace:
    """A machine of its own, as far as the network goes; gone when closed."""

    def __init__(self) -> None:
        """Raises OSError where it is not permitted."""
        nsenter = shutil.which("nsenter")
        if nsenter is None or not all(map(shutil.which, ("unshare", "ip"))):
            raise OSError("no unshare, nsenter or ip")
        words = ["unshare", "--net", "sh", "-c", _HOLD]
        self._holder = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert self._holder.stdout is not None
        if self._holder.stdout.readline() != b"ready\n":
            self.close()
            raise OSError("network namespaces are not permitted")
        self.pid = self._holder.pid
        self.prefix = [nsenter, f"--net=/proc/{self.pid}/ns/net"]

    def ip(self, words: str) -> None:
        subprocess.run([*self.prefix, "ip", *words.split()], check=True, timeout=10)

    def within[T](self, call: Callable[[], T]) -> T:
        """Sockets that it makes are of this machine, wherever they are used afterwards."""

        def entered() -> T:
            with open(f"/proc/{self.pid}/ns/net") as network:
                os.setns(network, os.CLONE_NEWNET)
            return call()

        with ThreadPoolExecutor(1) as own:
            return own.submit(entered).result()

    def close(self) -> None:
        self._holder.kill()
        self._holder.wait(10)
        assert self._holder.stdout is not None
        self._holder.stdout.close()


class Networked(Supervisor):
    """Members that reach each other by so many networks. A test that makes one is skipped where
    namespaces are not permitted."""

    def __init__(self, n: int, networks: int, flags: Sequence[str] = (), **options) -> None:
        super().__init__(n, flags=flags, **options)
        self._networks = range(networks)
        self._machines: dict[str, Namespace] = {}
        self._switch: Namespace | None = None
        self._wires: list[LongWire] = []
        try:
            self._switch = Namespace()
            for place, node in enumerate(self.spec.nodes, 1):
                self._machines[node.name] = Namespace()
                self._plug_in(self._switch, self._machines[node.name], place)
        except OSError as error:
            self.close()
            pytest.skip(str(error))

    def _plug_in(self, switch: Namespace, machine: Namespace, place: int) -> None:
        for network in self._networks:
            if place == 1:
                switch.ip(f"link add br{network} type bridge")
                switch.ip(f"link set br{network} up")
            port = f"p{network}x{place}"
            switch.ip(f"link add {port} type veth peer name e{network} netns {machine.pid}")
            switch.ip(f"link set {port} master br{network} up")
            machine.ip(f"addr add 10.{network}.0.{place}/24 dev e{network}")
            machine.ip(f"link set e{network} up")

    def cut(self, network: int) -> None:
        """No member reaches another one by it any more."""
        self._set_ports(network, "nomaster")

    def mend(self, network: int) -> None:
        self._set_ports(network, f"master br{network}")

    def separate(self, *names: str) -> None:
        """These do not reach each other by the first network, but all others. Any that were named
        before do again."""
        assert self._switch is not None
        for place, name in enumerate(self.names, 1):
            state = "on" if name in names else "off"
            self._switch.ip(f"link set p0x{place} type bridge_slave isolated {state}")

    def interrupt(self, name: str, seconds: float) -> None:
        """Its frames in the first network are lost for so long, and nobody is told."""
        assert self._switch is not None
        port = f"p0x{self.names.index(name) + 1}"
        self._switch.ip(f"link set {port} nomaster")
        time.sleep(seconds)
        self._switch.ip(f"link set {port} master br0")

    def move_away(self, name: str, seconds: float) -> LongWire:
        """Its frames in the first network take so long, each way."""
        assert self._switch is not None
        port = f"p0x{self.names.index(name) + 1}"
        self._switch.ip(f"link set {port} nomaster")
        self._switch.ip(f"link add {port}a type veth peer name {port}b")
        self._switch.ip(f"link set {port}a master br0 up")
        self._switch.ip(f"link set {port}b up")
        try:
            ends = self._switch.within(lambda: (plug(port), plug(f"{port}b")))
        except OSError as error:
            self.close()
            pytest.skip(f"no sockets for whole frames: {error}")
        self._wires.append(LongWire(*ends, seconds))
        return self._wires[-1]

    def narrow(self, megabits: int) -> None:
        """Each member sends no more than that in a second, and gets no more."""
        assert self._switch is not None
        for place, name in enumerate(self.names, 1):
            for where, device in ((self._machines[name], "e0"), (self._switch, f"p0x{place}")):
                words = (
                    f"tc qdisc add dev {device} root tbf rate {megabits}mbit burst 64k limit 128k"
                )
                if subprocess.run(
                    [*where.prefix, *words.split()], timeout=10, check=False
                ).returncode:
                    pytest.skip("no tc, or the kernel cannot limit a rate")

    def _set_ports(self, network: int, words: str) -> None:
        assert self._switch is not None
        for place in range(1, len(self.names) + 1):
            self._switch.ip(f"link set p{network}x{place} {words}")

    def endpoint(self, name: str) -> str:
        return f"unix:{self._socket(name)}"

    def _client_url(self, node: NodeSpec) -> str:
        return f"unix://{self._socket(node.name)}"

    def _socket(self, name: str) -> str:
        return str(self.directory / f"{name}.sock")

    def _connect(self, node: NodeSpec) -> http.client.HTTPConnection:
        return _ByFile(self._socket(node.name))

    def _place(self, node: NodeSpec) -> int:
        return self.spec.nodes.index(node) + 1

    def _urls(self, node: NodeSpec) -> list[str]:
        place = self._place(node)
        return [f"http://10.{network}.0.{place}:{node.peer_port}" for network in self._networks]

    def command(self, node: NodeSpec) -> list[str]:
        """As usual, on its machine, with its URLs in all networks."""
        changed = []
        for word in super().command(node):
            flag = word.partition("=")[0]
            if flag in ("--listen-peer-urls", "--initial-advertise-peer-urls"):
                word = f"{flag}={','.join(self._urls(node))}"
            elif flag == "--initial-cluster":
                members = [f"{each.name}={u}" for each in self.spec.nodes for u in self._urls(each)]
                word = f"{flag}={','.join(members)}"
            elif flag in ("--listen-client-urls", "--advertise-client-urls"):
                word = f"{flag}={self._client_url(node)}"
            changed.append(word)
        return [*self._machines[node.name].prefix, *changed]

    def close(self) -> None:
        super().close()
        while self._wires:
            self._wires.pop().close()
        for machine in (*self._machines.values(), *([self._switch] if self._switch else [])):
            machine.close()
        self._machines.clear()
        self._switch = None


class NetworkedCluster(Networked, LocalCluster):
    pass


class _ByFile(http.client.HTTPConnection):
    """To the file of a Unix socket."""

    def __init__(self, path: str) -> None:
        super().__init__("localhost", timeout=2.0)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)
