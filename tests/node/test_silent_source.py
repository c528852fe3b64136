"""A member that has stopped, or lost power, keeps its connections for a while. Those who are behind
do not go on asking it because it was the furthest ahead."""

import pytest

from racos.mvcc.command import Put
from tests.node.test_long_answers import is_history, learner, of_a_former_generation


def run_without(cluster, seconds, is_lost):
    """The frames that were lost meanwhile."""
    lost, end = [], cluster.now + seconds
    while cluster.now < end:
        lost += [each for each in cluster.flight if is_lost(*each)]
        cluster.flight = [each for each in cluster.flight if not is_lost(*each)]
        if not cluster.step():
            cluster.now += 0.02
    return lost


@pytest.mark.parametrize("behind", [learner, of_a_former_generation])
def test_history_comes_from_another(behind):
    cluster, id_ = behind()
    cluster.do(1, Put(b"a", b"after"))
    cluster.start(id_)
    lost = run_without(cluster, 1.0, lambda _, to, *frame: to == id_ and is_history(*frame))
    source = lost[-1][0]
    assert cluster.value(id_, b"a") != b"after"
    run_without(cluster, 3.0, lambda sender, to, *_: {sender, to} == {source, id_})
    assert cluster.value(id_, b"a") == b"after", cluster.describe()
