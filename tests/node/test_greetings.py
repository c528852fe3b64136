"""What a member tells of itself reaches the others, though a frame is lost on the way."""

from contextlib import ExitStack, contextmanager
from unittest.mock import patch

import pytest

from racos.mvcc.command import Put
from racos.node.driver import GREET_SECONDS
from racos.node.log.cleaner import Space
from tests.node.batches import put_together, stored, without_caches
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_long_reads import drop_all, filled, kept
from tests.node.test_parcels import load

pytestmark = pytest.mark.slow

SOON = GREET_SECONDS + 0.3


@contextmanager
def full_queues(cluster, link):
    """For a moment the mesh takes no frames, while its connections stay."""
    with patch.object(link, "send", return_value=False):
        yield
        cluster.run(0.15)


def test_that_a_backup_has_begun():
    cluster = Cluster(3, 1, 2, space=Space(grace_seconds=SOON))
    cluster.run()
    values = put_together(cluster, 20)
    kvs = stored(cluster)
    without_caches(cluster)
    with ExitStack() as backup:
        with full_queues(cluster, cluster.ports[1]):
            backup.enter_context(cluster.driver(1).keeping_values())
        drop_all(cluster)
        cluster.run(SOON)
        assert kept(cluster) == [1, 1, 1]
        assert load(cluster, kvs) == values


def test_that_a_backup_has_ended():
    cluster, _ = filled()
    with ExitStack() as backup:
        backup.enter_context(cluster.driver(1).keeping_values())
        drop_all(cluster)
        with full_queues(cluster, cluster.ports[1]):
            backup.close()
    cluster.run(SOON)
    assert kept(cluster) == [0, 0, 0]


def test_also_from_a_member_without_a_vote():
    cluster = Growing(3)
    fourth = cluster.add(1, wants_vote=False)
    cluster.run(2.0)
    with full_queues(cluster, cluster.members[fourth]):
        cluster.driver(fourth).listen(True)
    cluster.run(SOON)
    assert cluster.driver(1).hellos[3].listens


def test_that_it_has_watchers_when_only_the_peer_saw_a_connection_end():
    """As when a machine is back before the others know that their old connections are dead."""
    cluster = Cluster(3, 1, 2)
    cluster.driver(1).listen(True)
    cluster.run()
    cluster.driver(2).on_down(1)
    cluster.driver(2).on_up(1)
    cluster.run(SOON)
    for _ in range(5):
        put = cluster.submit(0, Put(b"k"))
        cluster.run(1.0, put.done)
        assert cluster.driver(1).store.revision == put.get().revision


def test_greetings_are_rare():
    cluster = Cluster(3, 1, 2)
    cluster.run()
    with patch.object(cluster, "post", wraps=cluster.post) as post:
        cluster.run(3 * GREET_SECONDS)
    frames = [call.args[0] for call in post.call_args_list]
    assert sum(to == 0 and b"http://1" in header for _, to, header, _ in frames) in (2, 3)


def test_only_one_with_news_wakes_a_member_that_rests():
    cluster = Cluster(3, 1, 2)
    cluster.run()
    driver = cluster.driver(0)
    news = driver.hellos[1]._replace(listens=True)
    assert [driver.on_messages(1, [news]) for _ in range(2)] == [True, False]
