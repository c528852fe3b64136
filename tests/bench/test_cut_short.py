"""A run that does not come to its end says where and why, and shows what it has measured."""

import os
import signal

import pytest

from bench import terminal
from bench.parts import SUITES, Part
from cluster.supervisor import Supervisor
from tests.bench.test_cli import invoke

pytestmark = [pytest.mark.process, pytest.mark.slow]

BRIEF = ("--only=racos", "--seconds=0.3", "--repetitions=1")
TWO = ("compare", "--workload=put:64:2", "--workload=put:96:2", "--shared", "--warm-up=0", *BRIEF)


@pytest.fixture
def upon(monkeypatch, tmp_path):
    """Has something done to the newest cluster when the display is told a note the nth time."""
    monkeypatch.chdir(tmp_path)
    clusters, start_all = [], Supervisor.start_all
    monkeypatch.setattr(Supervisor, "start_all", lambda it: clusters.append(it) or start_all(it))

    def arrange(wanted, nth, action):
        seen = []

        def note(_display, text):
            if text.startswith(wanted):
                seen.append(text)
                if len(seen) == nth:
                    action(clusters[-1])

        monkeypatch.setattr(terminal._Display, "note", note)

    return arrange


def crash(cluster):
    name = cluster.names[-1]
    cluster.pause(name)  # or it could log another line
    os.waitid(os.P_PID, cluster.pid(name), os.WSTOPPED)
    with cluster.log_path(name).open("a") as log:
        log.write("out of [memory]\n")
    os.kill(cluster.pid(name), signal.SIGKILL)


def table_in(result):
    return result.stderr.partition("cut short")[2].partition("racos bench:")[0]


def test_a_node_that_dies_is_named_and_earlier_figures_are_shown(upon, tmp_path):
    earlier = tmp_path / "run.json"
    earlier.write_text("of a whole run")
    upon("measuring", 2, crash)
    result = invoke(*TWO, "--nodes=1", "--json", str(earlier), "-o", "json")
    assert (result.exit_code, result.stdout) == (1, "")
    last = result.stderr.splitlines()[-1]
    assert last.startswith("racos bench: racos: 127.0.0.1:")
    assert "; n1 ended by signal 9, its last log line: out of [memory]" in last
    assert last.endswith("(during put, 96 B, 2 clients)")
    assert "after 1 of 2 measurements" in table_in(result)
    assert "64 B" in table_in(result)
    assert "96 B" not in table_in(result)
    assert list(tmp_path.iterdir()) == [earlier]
    assert earlier.read_text() == "of a whole run"


def test_figures_do_not_count_if_a_node_without_clients_has_died(upon):
    upon("measuring", 1, crash)
    result = invoke("put", "--size=64", "--clients=2", "--writers=1", "--warm-up=0", *BRIEF)
    assert (result.exit_code, result.stdout, table_in(result)) == (1, "", "")
    assert "racos bench: racos: n3 ended by signal 9" in result.stderr


def test_a_node_that_sends_its_clients_away_before_it_ends_is_named(upon):
    upon("measuring", 1, lambda cluster: os.kill(cluster.pid("n1"), signal.SIGTERM))
    assert "n1 ended with exit code 0" in invoke(*TWO, "--nodes=1").stderr


def test_a_node_that_dies_under_a_full_store_is_named(upon):
    upon("waiting for space", 1, crash)
    result = invoke(
        "store", "--systems=racos", "--nodes=1", "--keys=40", "--clients=4", "--wait=0.1"
    )
    assert result.exit_code == 1
    assert "n1 ended by signal 9" in result.stderr.splitlines()[-1]


def test_ctrl_c_in_a_suite_shows_the_part_but_leaves_it_to_be_measured(upon, monkeypatch, tmp_path):
    part = Part("two", ("put:64:2", "put:96:2"), warm_up=0)
    monkeypatch.setitem(SUITES, "full", (part,))
    upon("measuring", 2, lambda _: signal.raise_signal(signal.SIGINT))
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` ignores it
    try:
        result = invoke("compare", "--suite=full", "--out=out", "--nodes=1", *BRIEF)
    finally:
        signal.signal(signal.SIGINT, before)
    assert result.exit_code != 0
    assert "64 B" in table_in(result)
    assert list((tmp_path / "out").iterdir()) == []
