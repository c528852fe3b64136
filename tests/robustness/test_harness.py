"""What the tests of faults rely on: forked nodes, and checks that tell slow from wrong."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from cluster.process import State
from cluster.supervisor import LocalCluster
from tests import forks
from tests.mqtt.processes import wait_until
from tests.processes import running
from tests.robustness.history import Found, Kind, Operation, Outcome
from tests.robustness.load import PUTS, Load
from tests.robustness.test_filled_disks import unexplained
from tests.robustness.test_leases_through_kills import TTL, Life
from tests.robustness.verify import endpoints
from tests.timing import TooLong, assert_count

_OWNER = """
import sys
from cluster.supervisor import LocalCluster
from tests import forks
forks.use(forks=True)
with LocalCluster(1, data_dir=sys.argv[1]) as cluster:
    print(flush=True)
    sys.stdin.read()
"""


def parent_of(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


@pytest.mark.process
def test_forked_members_have_different_parents_and_tell_how_they_ended():
    forks.use(forks=True)
    with LocalCluster(3) as cluster:
        assert len(set(map(parent_of, cluster.pids()))) == 3
        assert cluster.stop("n1") == 0
        assert "server.stopped" in cluster.last_log_line("n1")
        killed = cluster._processes["n2"]
        cluster.kill("n2")
        assert killed.exit_code == -signal.SIGKILL


@pytest.mark.process
def test_forked_nodes_do_not_outlive_tests_that_are_killed(tmp_path):
    words, root = [sys.executable, "-c", _OWNER, tmp_path], Path(__file__).parents[2]
    with running(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=root) as owner:
        owner.stdout.readline()
        cluster = LocalCluster.open(tmp_path)
        assert cluster.state("n1") is State.RUNNING
        owner.kill()
        wait_until(lambda: cluster.state("n1") is State.GONE, "the node ends")


@pytest.mark.process
async def test_a_load_that_is_too_slow_is_a_matter_of_time():
    async def wait_for_too_many(cluster):
        async with Load(endpoints(cluster), mix=PUTS) as load:
            await load.more_puts(1, ["n1"], 20)
            await load.more_puts(100_000, ["n1"], 1.5)

    with LocalCluster(1) as cluster, pytest.raises(TooLong, match="of 100000"):
        await wait_for_too_many(cluster)


@pytest.mark.parametrize("ages", [[], [5.0, 4.0]])
def test_a_standstill_is_no_matter_of_time(ages):
    now = time.monotonic()
    with pytest.raises(AssertionError, match="n2 stands still") as failure:
        assert_count({"n1": [now], "n2": [now - age for age in ages]}, 3, "puts")
    assert failure.type is not TooLong


@pytest.mark.parametrize(("gone", "kind"), [(TTL - 0.1, AssertionError), (TTL + 0.1, TooLong)])
def test_nor_is_a_lease_that_went_early(gone, kind):
    with pytest.raises(AssertionError) as failure:
        Life(1).lapse(gone)
    assert failure.type is kind


@pytest.mark.parametrize(
    ("held", "is_wrong"),
    [("last", False), ("unknown", False), ("older", True), ("refused", True), (None, True)],
)
def test_a_lost_write_is_found_on_filled_disks(held, is_wrong):
    outcomes = {
        "older": Outcome.OK,
        "last": Outcome.OK,
        "refused": Outcome.DEFINITE,
        "unknown": Outcome.UNKNOWN,
    }
    puts = [
        Operation(Kind.PUT, "k", "n1", 0, outcome=how, tag=tag) for tag, how in outcomes.items()
    ]
    contents = {"k": Found(held, 1, 1, 1)} if held else {}
    assert unexplained(puts, contents) == ["k"] * is_wrong
