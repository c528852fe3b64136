"""When members under load write to their indexes: everybody waits for each of them meanwhile."""

from itertools import pairwise
from statistics import median

import pytest

from racos.node.log.keeper import Keeper
from tests.sim.test_regulars import Pools

pytestmark = pytest.mark.slow


def steps_of(pools):
    """For each member, when its steps were made, by their positions."""
    steps = [{} for _ in pools.world.machines]
    pools.run(0.1)
    for _ in range(400):
        pools.run(0.001)
        for machine, made in zip(pools.world.machines, steps, strict=True):
            made.setdefault(machine.driver.checkpoint.position, pools.events.now)
    return steps


@pytest.mark.parametrize(("has_work", "seconds"), [(True, 0.045), (False, 0.085)])
def test_a_busy_member_leaves_out_no_step(monkeypatch, has_work, seconds):
    if has_work:
        monkeypatch.setattr(Keeper, "active", True)
    pools = Pools()
    pools.client(0, rest=0.002)
    made = steps_of(pools)[0].values()
    assert max(later - earlier for earlier, later in pairwise(made)) < seconds


@pytest.mark.parametrize("nodes", [3, 5])
def test_all_members_make_large_steps_at_the_same_positions(nodes):
    pools = Pools(nodes, inline_limit=2048)
    for lane in [*range(nodes)] * 3:
        pools.client(lane, size=1500)
    steps = [set(made) for made in steps_of(pools)]
    assert len(set.intersection(*steps)) > 0.85 * len(set.union(*steps)) > 10
    assert median(later - earlier for earlier, later in pairwise(sorted(steps[0]))) == 4 * nodes
