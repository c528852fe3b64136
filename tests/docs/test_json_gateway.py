"""Every line of docs/json-gateway.md that is to be typed has an answer."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.supervisor import LocalCluster
from tests.e2e.backups import etcdctl

ROOT = Path(__file__).parents[2]
BLOCKS = re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / "json-gateway.md").read_text(), re.DOTALL)
USERS = re.findall(
    r"^etcdctl (user .*|role .*|auth .*)$", (ROOT / "docs/auth.md").read_text(), re.M
)
PRELUDE = "set -eu; trap 'kill $(jobs -p) 2>&- || true' EXIT\n"


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="needs curl")
def test_the_lines_of_the_manual(tmp_path: Path) -> None:
    curl = tmp_path / "curl"  # fails when the server refuses
    curl.write_text(f'#!/bin/sh\nexec {shutil.which("curl")} -sS --fail-with-body "$@"')
    curl.chmod(0o755)
    environ = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    *open_to_all, with_users = BLOCKS
    with LocalCluster(1) as cluster:
        (endpoint,) = cluster.endpoints()

        def run(script: str) -> list[dict[str, object]]:
            """What is answered; a watch writes whenever it likes."""
            done = subprocess.run(
                ["bash", "-c", PRELUDE + script.replace("127.0.0.1:2379", endpoint)],
                env=environ, capture_output=True, text=True, timeout=30, check=False,
            )  # fmt: skip
            assert done.returncode == 0, done.stdout + done.stderr
            separated = re.sub(r"}\s*{", "},{", done.stdout)
            found: list[dict[str, object]] = json.loads(f"[{separated}]")
            return found

        answers = run("".join(open_to_all) + "sleep 0.5\n")
        assert all({"header", "result"} & answer.keys() for answer in answers)
        # A watch says that it was made and, if that was before the put, what it has seen.
        assert len(answers) >= sum(block.count("curl ") for block in open_to_all)
        etcdctl(f"--endpoints={endpoint}", "put", "app/color", "blue")
        for line in USERS:
            etcdctl(f"--endpoints={endpoint}", *line.split())
        (answer,) = run(BLOCKS[0].splitlines()[0] + "\n" + with_users)
        assert answer["count"] == "1"
