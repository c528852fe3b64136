"""The whole of docs/tutorial.md in one shell, as somebody types it who followed the README."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.find import find_program
from cluster.supervisor import LocalCluster
from tests.cluster.standin import free_base_port
from tests.e2e.serving import CLEAN

pytestmark = [pytest.mark.process, pytest.mark.slow]

TEXT = (Path(__file__).parents[2] / "docs" / "tutorial.md").read_text()
TIMEOUT = 120.0  # seconds for all of it


def test_it_goes_as_written(tmp_path: Path) -> None:
    base = free_base_port(3)
    script = "".join(re.findall(r"```sh\n(.*?)```", TEXT, flags=re.DOTALL))
    for number in range(3):
        script = script.replace(str(2379 + 10 * number), str(base + 10 * number))
    path = [Path(sys.executable).parent, Path(find_program("etcdctl")).parent]
    serve = f"http://127.0.0.1:{base}"
    peer = f"http://127.0.0.1:{base + 1}"
    environ = {  # of the single server in the end: the manual's is on the usual ports
        **CLEAN,
        "PATH": os.pathsep.join([*map(str, path), os.environ["PATH"]]),
        "ETCD_LISTEN_CLIENT_URLS": serve,
        "ETCD_ADVERTISE_CLIENT_URLS": serve,
        "ETCD_LISTEN_PEER_URLS": peer,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
        "ETCD_INITIAL_CLUSTER": f"default={peer}",
    }
    try:
        done = subprocess.run(
            ["bash", "-e", "-c", script],
            cwd=tmp_path,
            env=environ,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
            check=False,
        )
    finally:
        if (tmp_path / "shop").exists():
            LocalCluster.open(tmp_path / "shop").stop_all()
    assert done.returncode == 0, done.stdout + done.stderr
    shown = done.stdout
    assert "PUT\nshop/settings/open\nyes\nPUT\nshop/settings/currency\nEUR\n" in shown
    assert re.findall(r"^(SUCCESS|FAILURE)$", shown, re.M) == ["SUCCESS", "FAILURE"]
    assert shown.count("shop/tills/1\nopen\n") == 1
    assert "shop/orders/cleo\npen\n" in shown
    assert shown.endswith("shop/orders/ann\nbook\nshop/orders/cleo\npen\n")
