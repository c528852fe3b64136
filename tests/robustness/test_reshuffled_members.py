"""Members are added, promoted, removed, stopped and wiped at random; writes go on, and none is
lost."""

import pytest

from cluster.supervisor import LocalCluster
from tests.robustness.campaign import SEED, amount
from tests.robustness.reshuffle import Operator

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.mark.parametrize("founders", amount((3,), (1, 3, 5)))
def test_an_operator_changes_the_members_at_random(founders: int) -> None:
    with LocalCluster(founders) as cluster:
        operator = Operator(cluster, 10 * SEED + founders)
        for _ in range(amount(15, 40)):
            operator.act()
        operator.finish()


@pytest.mark.parametrize("founders", amount((3,), (3, 5)))
def test_one_that_was_down_all_the_while_is_needed_in_the_end(founders: int) -> None:
    with LocalCluster(founders) as cluster:
        operator = Operator(cluster, 10 * SEED + founders + 10)
        operator.forget_one()
        for _ in range(amount(12, 30)):
            operator.act()
        operator.depend_on_it()
        operator.finish()
