"""What a member says of where a value's fragments are, while one is away and when it is back."""

from racos.mvcc.command import CodedValue, Put, Range
from racos.node.fragments.placement import placement
from tests.node.cluster import Cluster

Row = tuple[tuple[int, ...], str, bool]


def rows(cluster: Cluster, lane: int, key: bytes = b"k") -> list[Row]:
    """By one member: fragments, state and whether it answers, of each."""
    driver = cluster.driver(lane)
    (kv,) = driver.store.range(Range(key)).kvs
    assert isinstance(kv.value, CodedValue)
    found = placement(driver, kv.value, cluster.now)
    assert found.needed == 2
    assert [holder.lane for holder in found.holders] == [0, 1, 2]
    return [holder[1:] for holder in found.holders]


def test_each_member_knows_its_own_and_hears_of_the_others() -> None:
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"k", bytes(5000)))
    early = rows(cluster, 0)
    assert early[0] == ((0,), "here", True)
    assert {state for _, state, _ in early[1:]} == {"unsaid"}  # no beat has come since
    cluster.run(1.0)
    for me in range(3):
        states = ["here" if lane == me else "said" for lane in range(3)]
        assert rows(cluster, me) == [((lane,), states[lane], True) for lane in range(3)]


def test_what_a_member_missed_is_missing_until_it_is_healed() -> None:
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"first", bytes(5000)))
    cluster.run(1.0)
    cluster.crash(1)
    cluster.run(1.0)
    cluster.do(0, Put(b"k", bytes(5000)))
    cluster.run(1.0)
    assert rows(cluster, 0, b"first")[1] == ((1,), "said", False)  # when it last spoke
    own, away, other = rows(cluster, 0)
    assert own[0] == (0, 1)  # written wide, as one was away
    assert away == ((1,), "unsaid", False)
    assert other == ((2,), "said", True)
    cluster.start(1)
    seen = set()

    def is_healed() -> bool:
        if cluster.driver(1).store.range(Range(b"k")).kvs:
            seen.add(rows(cluster, 1)[1])
        return ((1,), "here", True) in seen

    cluster.run(3.0, is_healed)
    assert {state for _, state, _ in seen} >= {"fetched", "here"}
    cluster.run(1.0)
    assert rows(cluster, 0) == [((0,), "here", True), ((1,), "said", True), ((2,), "said", True)]
