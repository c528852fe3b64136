"""Every command of docs/lost-quorum.md runs as it stands there, after two of three members died."""

import re
import shutil
import sys
from pathlib import Path
from textwrap import dedent

import pytest

from cluster.supervisor import LocalCluster
from tests.docs.test_backup_commands import run
from tests.e2e.backups import etcdctl

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "lost-quorum.md").read_text()
BLOCKS = re.findall(r"^( *)```sh\n(.*?)^\1```", PAGE, re.DOTALL | re.MULTILINE)


@pytest.mark.process
@pytest.mark.slow
def test_all_commands_in_order(tmp_path: Path) -> None:
    with LocalCluster(3, data_dir=tmp_path / "cluster") as cluster:
        etcdctl(f"--endpoints={cluster.endpoint('n1')}", "put", "greeting", "hello")
        for name in cluster.names:
            cluster.kill(name)
        for name in ("n2", "n3"):
            shutil.copytree(cluster.data_path(name), tmp_path / f"{name}.data")
    script = "\n".join([dedent(block) for _, block in BLOCKS]).replace(
        "racos serve", "\n racos serve"
    )
    script = re.sub(r"^( racos serve .*)$", r"\1\netcdctl get greeting", script, flags=re.MULTILINE)
    printed = run(script, tmp_path, [Path(sys.executable).parent])
    assert printed.count("greeting\nhello\n") == PAGE.count("\nracos serve") + 1 == 2
    assert (tmp_path / "n2.data" / "before-new-cluster-1" / "log").is_dir()
