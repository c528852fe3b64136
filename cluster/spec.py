"""What a local cluster consists of, and the file that remembers it: DIR/cluster.json."""

import fcntl
import json
import os
import secrets
import shlex
import socket
from collections import deque
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

from racos.whole_file import PRIVATE, whole_file

STATE_FILE = "cluster.json"
NODES_MAX = 9
_FORMAT = 1
_FORMAT_TLS = 2  # of clusters that older versions would start without their certificates
_PORTS_TRIED_MAX = 1000
_given: deque[int] = deque(maxlen=256)  # ports, by `free_ports`
PORTS_VARIABLE = "RACOS_CLUSTER_PORTS"  # FIRST-LAST: free ports are taken from these


class ClusterError(Exception):
    """A local cluster cannot do what was asked; the text is one line."""


class NoCluster(ClusterError):
    """There is none in this directory."""


@dataclass(frozen=True, slots=True)
class NodeSpec:
    name: str
    client_port: int
    peer_port: int
    joins: bool = False  # the members have changed: without its directory it has to ask who it is

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.client_port}"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"


@dataclass(frozen=True, slots=True)
class ClusterSpec:
    system: str  # "racos" or "etcd"
    nodes: tuple[NodeSpec, ...]
    token: str  # sets this cluster apart from any other on the same ports
    flags: tuple[str, ...] = ()  # further flags of every node
    tls: bool = False  # for clients and between the nodes

    def client_url(self, node: NodeSpec) -> str:
        return self._url(f"http://{node.endpoint}")

    def peer_url(self, node: NodeSpec) -> str:
        return self._url(node.peer_url)

    def _url(self, plain: str) -> str:
        return plain.replace("http://", "https://") if self.tls else plain

    def node(self, name: str) -> NodeSpec:
        """Raises ClusterError if there is none of that name."""
        for node in self.nodes:
            if node.name == name:
                return node
        names = ", ".join(node.name for node in self.nodes)
        raise ClusterError(f"no node {name}: the nodes are {names}")

    def node_flags(self, node: NodeSpec, data_dir: Path) -> list[str]:
        """The flags of one member, the same for Racos and for etcd."""
        client_url, peer_url = self.client_url(node), self._url(node.peer_url)
        members = ",".join(f"{member.name}={self._url(member.peer_url)}" for member in self.nodes)
        return [
            f"--name={node.name}",
            f"--data-dir={data_dir}",
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster={members}",
            f"--initial-cluster-token={self.token}",
            *(["--initial-cluster-state=existing"] if node.joins else []),
            *self.flags,
        ]


@dataclass(frozen=True, slots=True)
class Pid:
    """A process as the file remembers it; `boot` tells whether start_ticks still mean anything."""

    pid: int
    start_ticks: int
    boot: str
    log_start: int = 0  # byte of the node's log at which its lines begin


def lay_out(
    n: int, *, system: str, client_port: int, flags: tuple[str, ...] = (), tls: bool = False
) -> ClusterSpec:
    """Nodes n1..nN; node i (from 0) on client_port+10*i and the port after; 0 takes free ports."""
    if not 1 <= n <= NODES_MAX:
        raise ClusterError(f"{n} nodes: from 1 to {NODES_MAX} are supported")
    if client_port == 0:
        ports = free_ports(2 * n)
        pairs = list(zip(ports[::2], ports[1::2], strict=True))
    else:
        pairs = [(client_port + 10 * i, client_port + 10 * i + 1) for i in range(n)]
        if not 1 <= client_port <= 65535 or pairs[-1][1] > 65535:
            raise ClusterError(f"ports {client_port} to {pairs[-1][1]}: there are 1 to 65535")
    nodes = tuple(NodeSpec(f"n{i + 1}", *pair) for i, pair in enumerate(pairs))
    return ClusterSpec(system, nodes, secrets.token_hex(16), flags, tls)


def next_node(spec: ClusterSpec, name: str) -> NodeSpec:
    """A further node: on the ports that come next, if they are free."""
    if len(spec.nodes) >= NODES_MAX:
        raise ClusterError(f"{len(spec.nodes)} nodes: there can be no more")
    clients = max(node.client_port for node in spec.nodes) + 10
    peers = clients + 1
    if peers > 65535 or not (is_free(clients) and is_free(peers)):
        clients, peers = free_ports(2)
    return NodeSpec(name, clients, peers, joins=True)


def is_free(port: int) -> bool:
    with socket.socket() as listener:
        # As servers do: connections in TIME_WAIT do not make a port busy.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def free_ports(count: int) -> list[int]:
    """Distinct free loopback ports below the kernel's ephemeral range.

    A port of that range could be taken by any outgoing connection while its node is down; a peer
    dialling it could even connect to itself. Who starts clusters side by side gives each a range of
    its own: until its nodes listen, and while they are down, their ports look free. For the same
    reason those that this process was given lately come again only where others are hard to find.
    """
    low, high = port_range()
    found: list[int] = []
    for tried in range(2 * _PORTS_TRIED_MAX):
        port = low + secrets.randbelow(high - low)
        if port in found or (tried < _PORTS_TRIED_MAX and port in _given):
            continue
        if is_free(port):
            found.append(port)
            if len(found) == count:
                _given.extend(found)
                return found
    raise ClusterError(f"no {count} free ports from {low} to {high - 1}")


def port_range() -> tuple[int, int]:
    """From where to where, without the last, free ports are taken."""
    text = os.environ.get(PORTS_VARIABLE, "")
    if not text:
        return 10_000, _ephemeral_start()
    first, _, last = text.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 1 <= int(first) <= int(last) <= 65535):
        raise ClusterError(f"{PORTS_VARIABLE} is {text!r}: want FIRST-LAST, such as 20000-21000")
    return int(first), int(last) + 1


@contextmanager
def locked(directory: Path) -> Generator[None]:
    """No other command changes the state file meanwhile; each takes a moment for it."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def save(directory: Path, spec: ClusterSpec, pids: dict[str, Pid]) -> None:
    """Writes the state file; readers see the old one or the new one."""
    nodes = [asdict(node) | {"process": _pid_record(pids.get(node.name))} for node in spec.nodes]
    record = {
        "format": _FORMAT_TLS if spec.tls else _FORMAT,
        "system": spec.system,
        "directory": str(directory.absolute()),
        "token": spec.token,
        "flags": list(spec.flags),
        "nodes": nodes,
    }
    with whole_file(directory / STATE_FILE, PRIVATE) as file:  # the token keys the common coin
        file.write(json.dumps(record, indent=1).encode() + b"\n")


def load(directory: Path) -> tuple[ClusterSpec, dict[str, Pid]]:
    """Reads the state file. Raises ClusterError if there is none or it cannot be understood."""
    path = directory / STATE_FILE
    try:
        record = json.loads(path.read_text())
    except FileNotFoundError, NotADirectoryError:
        raise NoCluster(
            f"no cluster in {directory}: start one with "
            f"`racos cluster up --data-dir {shlex.quote(str(directory))}`"
        ) from None
    except (OSError, ValueError) as error:
        raise ClusterError(f"cannot read {path}: {error}") from None
    try:
        if record["format"] not in (_FORMAT, _FORMAT_TLS):
            raise ClusterError(f"{path} is of format {record['format']}, not {_FORMAT_TLS}")
        nodes = tuple(
            NodeSpec(
                str(node["name"]),
                int(node["client_port"]),
                int(node["peer_port"]),
                bool(node.get("joins")),
            )
            for node in record["nodes"]
        )
        flags = tuple(str(flag) for flag in record["flags"])
        tls = record["format"] == _FORMAT_TLS
        spec = ClusterSpec(str(record["system"]), nodes, str(record["token"]), flags, tls)
        pids = {
            str(node["name"]): Pid(**node["process"]) for node in record["nodes"] if node["process"]
        }
        if _is_copy(directory, record.get("directory", directory)):
            pids = {}  # they are the original's
    except (KeyError, TypeError, ValueError) as error:
        raise ClusterError(f"{path} is damaged: {type(error).__name__} {error}") from None
    return spec, pids


def _is_copy(directory: Path, original: Path | str) -> bool:
    try:
        return not directory.samefile(original)
    except OSError:
        return False  # it was moved


def boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def _pid_record(pid: Pid | None) -> dict[str, object] | None:
    return None if pid is None else asdict(pid)


def _ephemeral_start() -> int:
    text = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text()
    start = int(text.split()[0])
    return start if start > 12_000 else 65_536
