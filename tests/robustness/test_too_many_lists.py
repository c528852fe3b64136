"""Clients ask for more lists than a member can make, and give up after a second."""

import pytest

from cluster.supervisor import LocalCluster
from tests.robustness.conftest import assert_healthy
from tests.robustness.overload import CASES, answered
from tests.timing import TooLong

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_it_goes_on_answering_and_is_well_afterwards():
    case = CASES["lists of 20,000 keys"]._replace(rate=150)
    with LocalCluster(1) as cluster:
        [endpoint] = cluster.endpoints()
        case.prepare(endpoint)
        rate = answered(endpoint, case, seconds=4.5, timeout=1)
        assert answered(endpoint, case._replace(rate=4), seconds=1.5, timeout=5) > 0
        assert_healthy(cluster)
    if rate <= 1:
        raise TooLong(f"{rate:.1f} lists a second are answered in time")
