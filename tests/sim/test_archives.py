"""Slow backups and lists in simulated worlds: they hold, and a broken rule is noticed."""

from dataclasses import replace

import pytest

from racos.mvcc import view
from racos.node.log import long_reads
from racos.node.log.long_reads import LongReads
from racos.sim import settling
from racos.sim.campaign import Failure, run_one
from racos.sim.options import Options
from racos.sim.world import Outcomes

pytestmark = pytest.mark.slow

WORLD = Options(
    0, archivists=3, large=0.8, compactions=0.1, think=0.04, grace_seconds=0.4, cache_bytes=0
)


def failure(options):
    """The first of some seeds."""
    results = (run_one(replace(options, seed=seed)) for seed in range(8))
    return next(result.text for result in results if isinstance(result, Failure))


@pytest.mark.parametrize("faults", [(), ("loss", "partition"), ("kill", "pause")])
def test_they_end_whole(faults):
    result = run_one(replace(WORLD, faults=faults, fault_every=2.0, seconds=6.0, defrag_every=1.0))
    assert isinstance(result, Outcomes), result.report()
    assert result.counts["backups"] > 0
    assert result.counts["long lists"] > 0


def test_a_backup_that_lacks_a_version_is_noticed(monkeypatch):
    monkeypatch.setattr(view, "_is_kept", lambda span, compacted: span[0] >= compacted)
    assert failure(WORLD).startswith("archives: the backup of")


def test_so_are_nodes_that_do_not_listen(monkeypatch):
    monkeypatch.setattr(LongReads, "hear", lambda *_: None)
    assert "has missed values, though nothing failed" in failure(WORLD)


def test_nodes_that_listen_and_keep_nothing(monkeypatch):
    monkeypatch.setattr(long_reads, "BATCHES_MAX", 0)
    assert "does not end" in failure(replace(WORLD, faults=("duplicate",), live_within=3.0))


def test_and_nodes_that_keep_values_for_ever(monkeypatch):
    hear = LongReads.hear
    monkeypatch.setattr(LongReads, "hear", lambda self, peer, _, now: hear(self, peer, 1, now))
    monkeypatch.setattr(settling, "SILENT_SECONDS", 0.0)
    assert "keeps values for a read that has ended" in failure(replace(WORLD, live_within=3.0))
