"""Stock etcd on this machine, behind the same interface as Racos: for comparisons and oracles."""

import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from . import pki
from .find import find_program
from .spec import NodeSpec
from .supervisor import Supervisor

_EXPERIMENTAL = "experimental-"  # in front of many flags up to 3.5; 3.6 takes both names
_HELP_TIMEOUT = 10.0  # seconds


class EtcdCluster(Supervisor):
    """n stock etcd processes. `etcd` names the binary; None searches. Raises NotFound."""

    system = "etcd"
    ready_path = "/health"  # /readyz came with 3.5.11; this one answers 200 from 3.0 on
    # Its orderly stop hands leadership to a peer, and waits long when the peers stop too.
    stop_timeout = 1.0
    _etcd: str | None = None

    def __init__(
        self,
        n: int = 3,
        *,
        data_dir: Path | str | None = None,
        base_port: int = 0,
        flags: Sequence[str] = (),
        detached: bool = False,
        tls: bool = False,
        etcd: str | None = None,
    ) -> None:
        self._etcd = find_program("etcd", etcd)  # early: before anything is made
        super().__init__(
            n, data_dir=data_dir, base_port=base_port, flags=flags, detached=detached, tls=tls
        )

    def command(self, node: NodeSpec) -> list[str]:
        flags = self.spec.node_flags(node, self.data_path(node.name))
        if self.spec.tls:
            flags += pki.flags(self._tls_path, node.name)  # etcd 3.5 takes one allowed name alone
        return [self._etcd or find_program("etcd"), *flags]


def named_for(etcd: str | None, flags: Sequence[str]) -> list[str]:
    """Flags, `--NAME=VALUE`, by the names that this etcd has for them. Raises NotFound."""
    if not flags:
        return []
    told = subprocess.run(
        [find_program("etcd", etcd), "--help"],
        capture_output=True, text=True, timeout=_HELP_TIMEOUT, check=False,
    )  # fmt: skip
    known = set(re.findall(r"^\s+--([a-z0-9-]+)", told.stdout + told.stderr, re.MULTILINE))
    return [_renamed(flag, known) for flag in flags]


def _renamed(flag: str, known: set[str]) -> str:
    name, equals, value = flag.lstrip("-").partition("=")
    is_old = name.startswith(_EXPERIMENTAL)
    other = name.removeprefix(_EXPERIMENTAL) if is_old else _EXPERIMENTAL + name
    return f"--{other}{equals}{value}" if name not in known and other in known else flag
