"""The `racos-etcd` command: a Racos node for launchers that expect a program called etcd."""

import os
import sys

from racos import __version__

from .serve import serve

# What tools compare with the versions they need (Kubernetes: 3.6.10 and above).
ETCD_VERSION = "3.6.11"


def version_text() -> str:
    """The four lines of `etcd --version`, which launchers parse by their first words."""
    system = os.uname()
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(system.machine, system.machine)
    return (
        f"etcd Version: {ETCD_VERSION}\n"
        f"Git SHA: racos-{__version__}\n"
        f"Go Version: none (Python {sys.version.split()[0]})\n"
        f"Go OS/Arch: {system.sysname.lower()}/{machine}"
    )


def main() -> int:
    return serve(sys.argv[1:], os.environ, program="racos-etcd", version=version_text())


if __name__ == "__main__":
    sys.exit(main())
