"""A member ends while it sends a batch: whatever got out, the others do not wait long for it."""

from itertools import combinations_with_replacement

import pytest

from racos.core.quorum import Quorum
from racos.mvcc.command import Put
from tests.node.cluster import Cluster

SUSPECT_SECONDS = 0.25
STALL_SECONDS_MAX = 0.06  # once they know: one question, and its answer
NOTHING, BATCH, BATCH_AND_PROMISE = 0, 1, 2  # frames
CASES = [
    frames
    for total in (3, 5)
    for frames in combinations_with_replacement((NOTHING, BATCH, BATCH_AND_PROMISE), total - 1)
]


def send_in_part(cluster, value, frames):
    """Node 0 proposes and syncs; of what it sends, each of the others gets so many frames."""
    owner, port = cluster.driver(0), cluster.ports[0]
    outcome = cluster.submit(0, Put(b"half", value))
    owner.turn()
    commit, port.batch = port.batch, None
    commit.run()
    owner.flushed(commit)
    owner.turn()
    cluster.now += 0.03  # promises that nobody waits for are held so long
    owner.turn()
    mail, cluster.flight = cluster.flight, []
    for peer, count in enumerate(frames, 1):
        for _, _, header, blobs in [each for each in mail if each[1] == peer][:count]:
            cluster.driver(peer).on_frame(0, header, blobs)
    return outcome


@pytest.mark.parametrize("is_killed", [True, False], ids=["killed", "silent"])
@pytest.mark.parametrize("size", [10, 1000], ids=["inline", "coded"])
@pytest.mark.parametrize("frames", CASES, ids=lambda frames: "".join(map(str, frames)))
def test_the_others_go_on_as_soon_as_they_know(frames, size, is_killed):
    for earlier in (1, 3):  # rounds, for other coins
        cluster = Cluster(*Quorum.of(len(frames) + 1).constants)
        for _ in range(earlier):
            cluster.do(1, Put(b"earlier", b""))
        send_in_part(cluster, b"h" * size, frames)
        (cluster.crash if is_killed else cluster.pause)(0)
        later = cluster.submit(1, Put(b"later", b"l" * size))
        cluster.run(STALL_SECONDS_MAX + SUSPECT_SECONDS * (not is_killed), later.done)
        later.get()
        cluster.run(0.1)
        found = {cluster.value(lane, b"half") for lane in range(1, len(frames) + 1)}
        assert found == {b"h" * size} or (found == {None} and NOTHING in frames)


def test_one_that_was_only_cut_off_proposes_it_again():
    cluster, value = Cluster(5, 2, 3), b"h" * 1000
    cluster.do(1, Put(b"earlier", b""))
    half = send_in_part(cluster, value, (NOTHING, BATCH, BATCH, BATCH))
    for peer in range(1, 5):
        cluster.split(0, peer)
    later = cluster.do(1, Put(b"later", b""))
    cluster.heal()
    cluster.run(1.0, half.done)
    assert half.get().revision == later.revision + 1
    cluster.run(0.1)
    assert {cluster.value(lane, b"half") for lane in range(5)} == {value}
