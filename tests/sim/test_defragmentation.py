"""Large values are moved while clients write, compare and watch them, and while nodes fail."""

import pytest

from racos.sim.campaign import run_one
from racos.sim.options import Options, changed
from racos.sim.world import Outcomes

WORLD = (
    "defrag_every=0.3,large=0.8,keys=24,clients=12,bursts=0.7,think=0.2,compactions=0.03,"
    "segment_bytes=16384,cache_bytes=8192,fault_every=1.5"
)


@pytest.mark.slow
@pytest.mark.parametrize("faults", ["power+power_all", "rot+reorder+duplicate"])
def test_all_promises_hold(faults):
    repacked = 0
    for seed in range(3):
        result = run_one(changed(Options(seed), f"{WORLD},faults={faults}"))
        assert isinstance(result, Outcomes), result.report()
        repacked += result.counts["batches repacked"]
    assert repacked > 0


@pytest.mark.parametrize("setting", ["defrag_every=-1", "defrag_every=nan", "fault_every=-1"])
def test_a_time_below_zero_is_refused(setting):
    with pytest.raises(ValueError, match="must be 0 or more"):
        changed(Options(0), setting)
