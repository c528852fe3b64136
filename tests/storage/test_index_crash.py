"""kill -9 while the index is written and flushed: what is left is the state after some step."""

import subprocess
import sys
from pathlib import Path

import pytest

from racos.mvcc.shelf import KEYS_END
from racos.storage.index import Index
from tests.e2e.serving import ROOT
from tests.processes import running

pytestmark = [pytest.mark.process, pytest.mark.slow]

# Each step says its number in every entry that it writes, and writes one entry of its own.
WRITER = """
import random, sys
from pathlib import Path
from racos.storage import index as module, longstep
from racos.storage.index import Index

longstep.ENTRIES_PER_PIECE, module.LONG_STEP_ENTRIES = 10, 50
index = Index(Path(sys.argv[1]), member_id=1, cluster_id=1)
step = int(index.get(b"step") or b"0")
rng = random.Random(step)
while True:
    step += 1
    number = b"%d" % step
    for _ in range(20):
        index.put(b"k%05d" % rng.randrange(3000), number)
    index.put(b"large%05d" % rng.randrange(20), number * 400)
    index.put(b"s%09d" % step, number)
    index.put(b"step", number)
    if step % 7 == 0:
        many = {b"many%03d" % place: number for place in range(rng.randrange(200, 400))}
        index.put_many(many, in_pieces=True)
        index.put_many(dict.fromkeys([b"s%09d" % (step - 1)]))
    index.commit(step)
    while index.durable(step - 3):
        if not index.flushing and rng.random() < 0.01:
            index.flush()
    if not index.flushing and step % 50 == 0:
        index.flush()
    if step % 400 == 0:
        print(index.flushed_sequence, flush=True)
"""


def write_until_killed(directory: Path, reports: int) -> int:
    """The step up to which a flush had ended when the writer was killed."""
    command = [sys.executable, "-c", WRITER, str(directory)]
    with running(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        lines = [process.stdout.readline() for _ in range(reports)]
        process.kill()
    return int(lines[-1])


def test_a_killed_writer_leaves_the_state_after_some_step(tmp_path: Path) -> None:
    for reports in (1, 2, 4):
        flushed = write_until_killed(tmp_path / "index", reports)
        index = Index(tmp_path / "index", member_id=1, cluster_id=1)
        last = int(index.get(b"step") or b"0")
        assert last >= flushed
        steps = [int(value) for _, value in index.scan(b"s0", b"s:")]
        assert steps == [step for step in range(1, last + 1) if step % 7 != 6 or step == last]
        assert {int(value) for _, value in index.scan(b"many", b"many2")} == {last // 7 * 7}
        for key, value in index.scan(b"", KEYS_END):
            text = value[: len(value) // 400] if key.startswith(b"large") else value
            assert int(text) <= last
        index.close()
