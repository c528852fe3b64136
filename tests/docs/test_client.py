"""The examples of docs/client.md and the programs in docs/examples run as they stand there."""

import ast
import asyncio
import inspect
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

import pytest

from racos.client import Client, Settings
from tests.compat.endpoints import memory_server

DOCS = Path(__file__).parents[2] / "docs"
TEXT = (DOCS / "client.md").read_text()
BLOCKS = re.findall(r"```python\n(.*?)```", TEXT, re.DOTALL)
PROGRAMS = {  # and what they say, among other things
    "leader.py": "cleo leads no more",
    "live_config.py": "color is green\ncolor is blue",
    "work_queue.py": "20 jobs done\n20 results",
}

pytestmark = pytest.mark.process


@pytest.fixture
def address() -> Iterator[str]:
    with memory_server() as bound:
        yield bound


def compiled(block: str) -> CodeType:
    return compile(block, "client.md", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


async def test_the_examples_of_the_manual(address: str) -> None:
    names: dict[str, object] = {}
    async with Client(address) as client:
        for block in BLOCKS:
            running = eval(
                compiled(re.sub(r'Client\(".*?"\)', f'Client("{address}")', block)), names
            )
            if inspect.isawaitable(running):
                await asyncio.wait_for(running, 10)
            names["client"] = client  # the first one closes its own
        left, paid = await client.get("left"), await client.get("paid/17")
    assert left is not None
    assert left.value == b"9"
    assert paid is not None
    assert paid.revision == paid.created  # written once, though sent twice


def test_all_programs_are_known() -> None:
    assert {path.name for path in (DOCS / "examples").iterdir()} == PROGRAMS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program(name: str, address: str) -> None:
    done = subprocess.run(
        [sys.executable, "-W", "error", DOCS / "examples" / name],
        env={**os.environ, "ETCDCTL_ENDPOINTS": address},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""
    assert PROGRAMS[name] in done.stdout


def test_the_settings_are_as_told() -> None:
    told = dict(re.findall(r"^\| `(\w+)` \| `?([^|`]+?)`? \|", TEXT, re.MULTILINE))
    assert told == {name: f"{value:g}" if isinstance(value, float) else str(value)
                    for name, value in Settings()._asdict().items()}  # fmt: skip
