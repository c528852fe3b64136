"""Runs that once failed. Options are written out, so that they do not change with how they are
drawn.
"""

from __future__ import annotations

import pytest

from racos.sim.campaign import run_one
from racos.sim.options import Options, changed
from racos.sim.world import Outcomes

PINNED = [
    pytest.param(
        0,
        "nodes=1,faults_max=0,data=1,seconds=0.311,calls=100,faults=power,fault_every=0.3,"
        "clients=1,watchers=1,think=0.005,keys=1,reads=0,large=0.8,large_bytes=600,compactions=0,"
        "delay=0.0001,loss=0.01,duplicate=0.5,rounds_max=8",
        id="replay-of-a-guard-that-needs-a-coded-value",
    ),
    pytest.param(
        34,
        "seconds=0.582,calls=50,faults=clog+pause+reorder,fault_every=0.1,clients=4,watchers=1,"
        "think=0.005,keys=20,reads=0.2,large=0,compactions=0,loss=0.2,duplicate=0.1,"
        "segment_bytes=16384,rounds_max=128,suspect_after=0.1",
        id="chunk-made-before-the-library-knew-the-turns-batches",
    ),
    pytest.param(
        11,
        "seconds=6,calls=300,faults=duplicate+power_all+storm+slow_disk+sync_error+pause+rate+"
        "adversary,clients=6,holders=4,think=0.005,keys=5,reads=0.7,large=0.9,large_bytes=600,"
        "compactions=0.05,sync=0.0005,turn=0.0005,timer=0.02,loss=0.2,duplicate=0.1,"
        "segment_bytes=16384,rounds_max=32,suspect_after=0.1,lane_off_after=0.1,flush_seconds=0.02",
        id="index-went-beyond-a-replayed-change-of-the-configuration",
    ),
    pytest.param(
        21,
        "nodes=4,data=3,faults=wipe+damage,clients=2,watchers=1,ttl=2,think=0.1,keys=20,reads=0.7,"
        "large=0,compactions=0.05,delay=0.02,turn=0.002,loss=0.2,segment_bytes=16384,"
        "history_bytes=16384,rounds_max=128,lane_off_after=1,flush_seconds=0.3",
        id="a-state-taken-on-an-empty-log-was-never-complete",
    ),
    pytest.param(
        607353,
        "nodes=7,faults_max=3,data=1,seconds=4.2,calls=37,faults=clog+reset+power_all+slow_disk+"
        "adversary,fault_every=0.2,clients=8,watchers=1,think=0.005,keys=2,reads=0.7,large=0,"
        "large_bytes=20000,compactions=0.05,sync=0.0005,turn=0.002,loss=0.2,duplicate=0.5,"
        "segment_bytes=16384,history_bytes=0,rounds_max=8,suspect_after=0.1,flush_seconds=0.02",
        id="those-who-had-their-state-already-kept-others-from-theirs",
    ),
    pytest.param(
        711888,  # a false alarm of the checker
        "seconds=8,calls=500,messages=20000,faults=reorder+power_all+wipe,fault_every=0.2,"
        "clients=8,watchers=4,ttl=2,think=0.002,keys=20,reads=0.6,large=0.1,large_bytes=600,"
        "compactions=0.05,delay=0.005,sync=0.0001,loss=0.2,duplicate=0.1,segment_bytes=16384,"
        "history_bytes=16384,rounds_max=8,suspect_after=0.5,flush_seconds=0.02",
        id="nobody-was-left-to-say-that-a-batch-was-dead",
    ),
    pytest.param(
        1006244,  # the same, of a member that came back with its disk
        "seconds=3.24,calls=75,faults=one_way+sync_error+rate+adversary+rot,fault_every=2,"
        "watchers=1,ttl=2,think=0.005,keys=2,reads=0.2,large=0.9,compactions=0.05,sync=0.0005,"
        "turn=0.002,timer=0.04,loss=0.2,duplicate=0.01,segment_bytes=16384,history_bytes=65536,"
        "grace_seconds=0.5,rounds_max=8,suspect_after=0.1,lane_off_after=0.1,scrub_pause=0.5,"
        "flush_seconds=0.02,part_bytes=5000",
        id="what-a-dead-member-knew-to-be-dead-was-missed",
    ),
    pytest.param(
        1016694,  # a false alarm of the checker
        "calls=300,faults=reorder+partition+reset+sync_error+adversary,fault_every=1,clients=7,"
        "watchers=2,think=0.005,keys=2,reads=0.5,large=0,compactions=0.01,sync=0.0005,turn=0.002,"
        "loss=0.2,duplicate=0.1,rounds_max=128,suspect_after=0.1,lane_off_after=0.1,"
        "flush_seconds=0.3,part_bytes=5000",
        id="a-batch-that-was-to-be-proposed-again-did-not-count-as-open",
    ),
    pytest.param(
        2001823,
        "nodes=5,faults_max=2,data=3,calls=500,faults=grow+reorder+duplicate+one_way+reset+clog,"
        "fault_every=0.1,clients=2,watchers=2,holders=4,ttl=2,think=0.001,keys=20,reads=0.2,"
        "large=0.4,large_bytes=600,compactions=0.05,delay=0.0001,sync=0.003,turn=0.002,loss=0.01,"
        "duplicate=0.01,segment_bytes=16384,history_bytes=65536,grace_seconds=0.5,rounds_max=32,"
        "suspect_after=0.1,flush_seconds=0.3,part_bytes=5000",
        id="a-member-waited-for-a-value-that-the-next-generation-had-coded-anew",
    ),
    pytest.param(
        2002211,
        "nodes=5,faults_max=2,data=3,calls=500,faults=grow+power_all+sync_error+slow_disk+rate+storm,"
        "clients=8,watchers=2,holders=2,ttl=2,think=0.002,keys=5,reads=0.6,large=0.4,compactions=0,"
        "delay=0.005,sync=0.0001,timer=0.04,loss=0.01,duplicate=0.5,rounds_max=32,"
        "suspect_after=0.5,part_bytes=5000",
        id="a-new-member-that-started-again-before-it-knew-of-itself-had-no-vote",
    ),
    pytest.param(
        721129,
        "faults=duplicate+one_way+rot+full,clients=6,watchers=4,think=0.03,keys=5,reads=0.2,"
        "large=0.8,large_bytes=600,compactions=0.05,sync=0.0001,timer=0.02,duplicate=0.01,"
        "segment_bytes=16384,history_bytes=16384,rounds_max=8,suspect_after=0.5,"
        "lane_off_after=0.3,flush_seconds=0.3",
        id="a-dead-batch-was-to-be-pruned-to-a-fragment-that-had-rotted",
    ),
    pytest.param(
        742072,  # a false alarm of the checker
        "seconds=2,fault_every=2,clients=2,holders=4,think=0.01,keys=2,reads=0.7,large=0.1,"
        "large_bytes=600,compactions=0.05,delay=0.02,turn=0.002,loss=0.2,duplicate=0.01,"
        "segment_bytes=16384,history_bytes=0,rounds_max=8,suspect_after=0.1,lane_off_after=0.3,"
        "flush_seconds=0.02",
        id="one-of-two-took-three-states-while-a-lease-was-to-end",
    ),
    pytest.param(
        751268,
        "nodes=5,data=4,seconds=6,faults=loss+duplicate+slow_disk,fault_every=1,clients=7,"
        "watchers=2,holders=4,think=0.01,keys=20,reads=0.2,large=0.4,compactions=0.05,"
        "delay=0.005,sync=0.0001,loss=0.2,duplicate=0.01,segment_bytes=16384,"
        "history_bytes=16384,rounds_max=128,lane_off_after=0.3,flush_seconds=0.02",
        id="a-fetch-looked-at-its-own-log-only-once",
    ),
    pytest.param(
        814999,
        "nodes=4,data=3,seconds=6,calls=300,faults=one_way+clog+rot,clients=4,holders=4,"
        "think=0.002,keys=20,reads=0.2,large=0.8,compactions=0.05,delay=0.02,turn=0.0005,"
        "loss=0.01,duplicate=0.01,segment_bytes=16384,rounds_max=8,suspect_after=0.5,"
        "lane_off_after=0.1,flush_seconds=0.02",
        id="a-rotten-fragment-of-a-null-batch-was-missed",
    ),
    pytest.param(
        833933,
        "seconds=8,faults=one_way+storm+sync_error+wipe,fault_every=2,watchers=1,think=0.002,"
        "keys=20,reads=0.2,large=0.1,compactions=0,delay=0.005,turn=0.002,timer=0.02,loss=0.01,"
        "duplicate=0.5,segment_bytes=16384,rounds_max=8",
        id="slots-far-beyond-the-window-were-opened-at-a-restart",
    ),
    pytest.param(
        43,
        "seconds=5,calls=1250,messages=25000,faults=power+away,fault_every=2,clients=1,watchers=1,"
        "holders=1,ttl=3,controllers=10,keys=50,large=0.1,large_bytes=600,compactions=0.05,"
        "delay=0.002,sync=0.0001,timer=0.04,loss=0.2,duplicate=0.5,segment_bytes=16384,"
        "history_bytes=0,grace_seconds=0.5,rounds_max=8,suspect_after=0.1,flush_seconds=0.1,"
        "part_bytes=300",
        id="the-only-one-that-could-give-its-state-was-avoided-because-it-had-restarted",
    ),
    pytest.param(
        36,  # a limit that the manual names, with its cure
        "nodes=5,faults_max=2,data=3,seconds=6,calls=800,faults=reset+power+grow+narrow,"
        "fault_every=1,clients=3,think=0.03,keys=20,reads=0.7,swaps=0.8,large=0,large_bytes=600,"
        "compactions=0,delay=0.02,sync=0.0001,turn=0.0005,loss=0.2,duplicate=0.5,"
        "segment_bytes=16384,rounds_max=8,lane_off_after=0.3,flush_seconds=0.02,part_bytes=5000",
        id="a-member-with-a-state-was-away-while-all-others-were-replaced",
    ),
    pytest.param(
        3100578,
        "seconds=6,calls=3000,messages=30000,faults=partition+one_way+storm+rate+adversary,"
        "fault_every=0.4,clients=12,watchers=4,holders=2,think=0.01,keys=2,reads=0.3,readers=8,"
        "bursts=0.3,swaps=0.8,users=2,large=0.9,compactions=0.05,sync=0.0005,turn=0.002,"
        "timer=0.04,duplicate=0.1,rounds_max=32,suspect_after=0.1,drift=0.3,lane_off_after=0.3,"
        "flush_seconds=0.02,part_bytes=5000",
        id="two-went-on-asking-a-dead-one-that-had-been-ahead",
    ),
    pytest.param(
        3300189,  # a mistake of the simulated operator
        "nodes=5,faults_max=2,data=3,seconds=2,calls=500,faults=grow+power+pause+partition+narrow,"
        "fault_every=0.2,watchers=1,holders=2,think=0.01,keys=2,reads=0.5,bursts=0.3,users=2,"
        "large=0,compactions=0.01,delay=0.005,turn=0.0005,loss=0.2,duplicate=0.5,"
        "segment_bytes=16384,rounds_max=32,flush_seconds=0.02",
        id="a-member-whose-peers-were-only-down-was-wiped",
    ),
    pytest.param(
        207,
        "nodes=5,seconds=2,calls=500,faults=reorder+rot,fault_every=0.2,clients=8,think=0.002,"
        "keys=20,reads=0.6,large=0.8,large_bytes=600,compactions=0,delay=0.005,sync=0.0001,"
        "loss=0.2,duplicate=0.01,rounds_max=8,scrub_pause=0.1,scrub_rate=200000,"
        "flush_seconds=0.02,part_bytes=300",
        id="a-scrub-dropped-what-was-written-meanwhile",
    ),
    pytest.param(
        6100083,
        "seconds=6,calls=300,faults=duplicate+partition+clog+power_all+slow_disk+pause+adversary,"
        "fault_every=1,clients=2,watchers=1,ttl=2,think=0.005,keys=20,reads=0.2,swaps=0.8,large=0,"
        "large_bytes=600,compactions=0.05,sync=0.0005,turn=0.002,timer=0.04,duplicate=0.5,"
        "segment_bytes=16384,rounds_max=128,suspect_after=0.1,lane_off_after=0.1,"
        "flush_seconds=0.3,part_bytes=5000",
        id="a-lost-zero-about-many-rounds-was-learnt-eight-at-a-time",
    ),
    pytest.param(
        912001447,
        "data=1,seconds=2,calls=300,faults=loss+power+kill+storm+sync_error,fault_every=2,"
        "clients=8,holders=2,ttl=2,think=0.002,keys=5,reads=0.7,large=0,compactions=0.01,"
        "delay=0.0001,turn=0.002,loss=0.2,duplicate=0.5,rounds_max=8,part_bytes=300,cold=1,"
        "late_notes=25",
        id="a-holder-of-history-said-nothing-after-a-power-cut",
    ),
    pytest.param(
        912000119,  # a false alarm of the checker
        "nodes=2,faults_max=0,calls=300,fault_every=0.2,clients=2,watchers=2,holders=4,ttl=2,"
        "think=0.1,keys=2,reads=0.7,swaps=0.8,large=0,large_bytes=20000,compactions=0.05,"
        "turn=0.0005,loss=0.2,duplicate=0.5,segment_bytes=16384,history_bytes=16384,"
        "grace_seconds=0.5,rounds_max=32,suspect_after=0.5,lane_off_after=0.3,flush_seconds=0.3,"
        "cold=1",
        id="the-cut-at-the-heal-was-taken-for-calm",
    ),
    pytest.param(
        910000187,
        "seconds=6,calls=500,faults=power+slow_disk+full,fault_every=0.1,clients=4,watchers=4,"
        "think=0.001,keys=5,reads=0.2,bursts=0.3,swaps=0.8,large=0,large_bytes=20000,"
        "compactions=0.05,delay=0.0001,sync=0.003,timer=0.04,loss=0.2,duplicate=0.5,"
        "segment_bytes=262144,rounds_max=4,lane_off_after_break=0.25,flush_seconds=0.3,"
        "part_bytes=300,cold=1,late_notes=25",
        id="slots-that-a-start-replayed-were-taken-for-a-window",
    ),
    pytest.param(
        914000069,
        "nodes=4,data=3,seconds=6,"
        "faults=reorder+one_way+reset+power+slow_disk+sync_error+pause+full,clients=40,watchers=2,"
        "holders=2,think=0.002,keys=2,reads=0.2,deadline=0.004,batch=2,large=0.4,"
        "large_bytes=600,compactions=0.01,delay=0.0001,sync=0.0001,timer=0.04,loss=0.01,"
        "duplicate=0.1,segment_bytes=262144,rounds_max=32,suspect_after=0.1,lane_off_after=1,"
        "part_bytes=300,cold=1,late_notes=25",
        id="two-that-lacked-a-compared-value-asked-each-other-for-a-state",
    ),
    pytest.param(
        930000678,
        "seconds=8,calls=300,messages=20000,faults=duplicate+power_all+wipe,clients=4,watchers=2,"
        "holders=4,think=0.03,keys=20,reads=0.2,bursts=0.3,orders=0.4,large=0.6,large_bytes=20000,"
        "compactions=0.05,far=0.02,timer=0.04,loss=0.2,duplicate=0.01,segment_bytes=262144,"
        "rounds_max=8,lane_off_after=0.1,earlier=1,indexes=3,part_bytes=300,cold=1,late_notes=25",
        id="two-rebuilt-ones-replayed-a-guard-without-its-value",
    ),
    pytest.param(
        942001184,  # a false alarm of the checker
        "nodes=5,faults_max=2,data=3,seconds=2,calls=75,faults=reorder+power+rot+grow+decay,"
        "clients=7,watchers=1,archivists=2,think=0.1,keys=20,reads=0.5,large=0.4,"
        "large_bytes=20000,compactions=0.05,delay=0.02,far=0.02,sync=0.0001,timer=0.04,loss=0.2,"
        "duplicate=0.1,segment_bytes=16384,grace_seconds=0.5,rounds_max=32,"
        "lane_off_after_break=0.25,scrub_pause=0.1,flush_seconds=0.02,cache_bytes=2000",
        id="one-was-down-and-the-other-could-not-read-what-the-third-had-missed",
    ),
]


@pytest.mark.parametrize(("seed", "settings"), PINNED)
def test_pinned(seed: int, settings: str) -> None:
    result = run_one(changed(Options(seed), settings))
    assert isinstance(result, Outcomes), result.report()
