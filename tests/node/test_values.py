"""How a value is fetched when those who hold its fragments come and go."""

from collections.abc import Callable
from functools import partial

import pytest

from racos.erasure.verify import digest
from racos.errors import RequestTimedOut
from racos.mvcc.command import (
    CodedValue,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    Txn,
)
from racos.node.fragments.demand import Demand
from racos.node.fragments.order import ValueTimedOut
from racos.node.fragments.values import Timing, ValueCache
from racos.node.log.catalog import Catalog
from racos.node.peers.wire import FragmentReply, FragmentRequest
from tests.node.cluster import Cluster

DATA = bytes(range(250)) * 8
Message = FragmentRequest | FragmentReply
Send = Callable[[int, Message], None]


def cluster_with_a_value() -> tuple[Cluster, CodedValue]:
    """Node 2 is gone: the value takes the fragments of both others."""
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"k", DATA))
    cluster.run(1.0)
    cluster.crash(2)
    (kv,) = cluster.driver(0).store.range(Range(b"k")).kvs
    assert isinstance(kv.value, CodedValue)
    driver = cluster.driver(0)
    driver.values.cache.bytes_max = 0
    driver.values.cache._entries.clear()
    return cluster, kv.value


def test_an_own_fragment_that_comes_while_others_are_asked_is_taken(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Late Pay, or healed meanwhile: with f nodes gone it is one of the k that there are."""
    cluster, value = cluster_with_a_value()
    read: list[bytes | Exception] = []
    with monkeypatch.context() as before_it_came:
        before_it_came.setattr(Catalog, "places", lambda *_: {})
        cluster.driver(0).values.load(value, read.append)
    cluster.run(0.2)
    assert not read
    cluster.run(0.2)
    assert read == [DATA]


@pytest.mark.parametrize(("others_come", "questions"), [(False, range(15, 20)), (True, [2])])
def test_a_peer_whose_answers_queue_up_is_hardly_asked_again(others_come, questions) -> None:
    """Each question adds a copy of the answer to the queue. But it may be lost, too."""
    cluster, value = cluster_with_a_value()
    values, asked = cluster.driver(0).values, []
    values._send = lambda peer, _request: asked.append(peer)
    values.load(value, lambda _: None)
    for _ in range(45):
        if others_come:
            values.reply(1, FragmentReply(0, {}))
        cluster.run(0.1)
    assert asked.count(1) in questions


def test_a_peer_of_which_one_long_frame_is_coming_is_neither_suspected_nor_asked_again() -> None:
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    driver, asked = cluster.driver(0), []
    driver.values._send = lambda peer, _request: asked.append(peer)
    driver.values.load(value, lambda _: None)
    for _ in range(15):
        driver.on_part(1)
        cluster.run(0.1)
    assert asked.count(1) == 1
    assert driver.replica.peers.arriving(cluster.now) == 0b10


def test_who_joins_a_fetch_has_a_deadline_of_its_own() -> None:
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    values = cluster.driver(0).values
    early: list[bytes | Exception] = []
    late: list[bytes | Exception] = []
    values.load(value, early.append)
    cluster.run(3.0)
    values.load(value, late.append)
    cluster.run(2.1)
    assert [type(each) for each in early] == [ValueTimedOut]
    assert not late
    cluster.heal()
    cluster.run(0.5)
    assert late == [DATA]
    assert len(early) == 1


def test_a_fetch_that_nobody_waits_for_any_more_ends() -> None:
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    values = cluster.driver(0).values
    outcomes: list[bytes | Exception] = []
    for _ in range(3):
        values.load(value, outcomes.append)
        cluster.run(1.0)
    cluster.run(5.0)
    assert [type(each) for each in outcomes] == [ValueTimedOut] * 3
    assert not values._fetches
    assert not values.foreground


class Mail:
    """What one node asks the others for, and how many fragments each sends back."""

    def __init__(self, cluster: Cluster, reader: int) -> None:
        self.asked: list[int] = []
        self.sent: list[tuple[int, int]] = []  # from, fragments
        for lane in cluster.alive():
            values = cluster.driver(lane).values
            values._send = partial(self._note, lane, lane == reader, values._send)

    def _note(self, lane: int, reads: bool, send: Send, peer: int, message: Message) -> None:
        if isinstance(message, FragmentReply):
            self.sent.append((lane, len(message.fragments)))
        elif reads:
            self.asked.append(peer)
        send(peer, message)


@pytest.mark.parametrize("reader", [0, 2, 4])  # with a data fragment, and with a parity one
def test_a_value_is_read_from_the_memory_of_its_writer(reader: int) -> None:
    """One question, and no more fragments than are missing."""
    cluster = Cluster(5, 2, 3)
    cluster.do(1, Put(b"k", DATA))
    cluster.run(0.1)
    mail = Mail(cluster, reader)
    assert cluster.value(reader, b"k") == DATA
    assert mail.asked == [1]
    assert mail.sent == [(1, 2)]


@pytest.mark.parametrize("reader", [0, 2, 4])
def test_who_reads_what_others_write_is_sent_it_whole(reader: int) -> None:
    """From a while on, and until it reads little of it. The others get their parts, as before."""
    cluster = Cluster(5, 2, 3)

    def write(number: int) -> CodedValue:
        cluster.do(1, Put(b"k", DATA + b"%d" % number))
        cluster.run(0.05)
        (kv,) = cluster.driver(1).store.range(Range(b"k")).kvs
        assert isinstance(kv.value, CodedValue)
        return kv.value

    for number in range(20):
        write(number)
        assert cluster.value(reader, b"k") == DATA + b"%d" % number
    mail = Mail(cluster, reader)
    for number in range(20, 40):
        value = write(number)
        assert cluster.driver(reader).values.at_hand(value) == DATA + b"%d" % number
        assert cluster.driver(3).values.at_hand(value) is None
        assert cluster.value(reader, b"k") == DATA + b"%d" % number
    assert not mail.asked
    for number in range(40, 80):
        value = write(number)
    assert cluster.driver(reader).values.at_hand(value) is None
    assert cluster.value(reader, b"k") == DATA + b"79"


def test_how_much_has_to_be_read_for_that() -> None:
    demand, now = Demand(), 0.0

    def changes(came: int, read: int) -> bool:
        nonlocal now
        now += 1.0
        demand.came(came)
        for _ in range(read):
            demand.read()
        return demand.look(now)

    assert not changes(100, 74)
    assert changes(100, 75)
    assert demand.is_high
    assert not changes(100, 50)
    assert not changes(2, 0), "too few to say anything"
    assert changes(98, 49)
    assert not demand.is_high
    now -= 0.9
    assert not changes(100, 100), "too soon after the last look"
    assert changes(0, 0)


def test_whole_fragments_that_are_damaged_in_memory_are_no_value() -> None:
    cluster, value = cluster_with_a_value()
    values = cluster.driver(1).values
    position = values.position(value)
    values.cache = ValueCache(64 << 20)
    values.cache.put_fragments(position, {0: [b"x" * 1000], 1: [b"y" * 1000]})
    assert values.at_hand(value) is None
    read: list[bytes | Exception] = []
    values.load(value, read.append)
    cluster.run(0.5)
    assert read == [DATA]
    assert any("fragment=0 from_lane=1" in line for line in cluster.reports)


def test_a_writer_that_has_forgotten_is_not_asked_for_what_is_older() -> None:
    cluster = Cluster(5, 2, 3)
    for key in (b"a", b"b"):
        cluster.do(1, Put(key, DATA + key))
    cluster.run(0.1)
    cluster.driver(1).values.cache = ValueCache(64 << 20)
    cluster.do(1, Put(b"c", DATA))
    cluster.driver(0).values.timing = Timing(hedge=60.0, again=60.0)
    mail = Mail(cluster, 0)
    assert cluster.value(0, b"b") == DATA + b"b"
    assert mail.asked == [1, 2]  # one more, as the writer had its own fragment
    mail.asked.clear()
    assert cluster.value(0, b"a") == DATA + b"a"
    assert len(mail.asked) == 2
    mail.asked.clear()
    assert cluster.value(0, b"c") == DATA
    assert mail.asked == [1]


def test_who_waits_for_a_value_is_told_when_the_driver_ends() -> None:
    """As it does when its replica has taken the state of another: nothing would end the wait."""
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    outcomes: list[bytes | Exception] = []
    cluster.driver(0).values.load(value, outcomes.append)
    cluster.driver(0).stop(RequestTimedOut())
    assert [type(each) for each in outcomes] == [RequestTimedOut]


def test_who_goes_on_in_a_drivers_place_loads_what_is_waited_for() -> None:
    """The number of members changes. Healing begins anew, so nobody waits for its values."""
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    old, heir = cluster.driver(0).values, cluster.driver(1).values
    waited: list[bytes | Exception] = []
    healed: list[bytes | Exception] = []
    old.load(value, waited.append)
    old.load(value, healed.append, background=True)
    heir.inherit(old)
    old.stop(RequestTimedOut())
    assert [type(each) for each in healed] == [RequestTimedOut]
    assert not waited
    cluster.heal()
    cluster.run(0.5)
    assert waited == [DATA]


def test_a_fragment_that_no_value_has_is_left_alone() -> None:
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    values = cluster.driver(0).values
    found: list[bytes | Exception] = []
    values.load(value, found.append)
    (fetch,) = values._fetches.values()
    values.reply(1, FragmentReply(fetch.number, {7: b"x"}))
    cluster.heal()
    cluster.run(0.5)
    assert found == [DATA]


def test_fragments_of_the_newest_batches_are_kept_within_a_bound() -> None:
    cache = ValueCache(400_000)  # and a quarter more
    for position in range(5):
        cache.put_fragments(position, {0: [b"a" * 15_000], 2: [bytes([position]) * 15_000]})
    assert [cache.fragments(position, 0, -1) for position in (0, 1)] == [{}, {}]
    for position in (2, 3, 4):
        assert cache.fragments(position, 0, 1 << 2) == {2: bytes([position]) * 15_000}
    cache.forget_fragments(3)
    assert cache.fragments(3, 0, -1) == {}
    cache.put_fragments(5, {0: [b"b" * 30_000]})
    assert cache.fragments(2, 0, -1), "there was room again"
    for position in range(6, 1000):
        cache.put_fragments(position, {})  # of a chunk of history
    assert len(cache._batches) == 3


def test_what_came_with_a_batch_is_in_memory() -> None:
    cluster, value = cluster_with_a_value()
    driver = cluster.driver(1)
    position = driver.values.position(value)
    held = driver.catalog.fragments(position, 0, -1)
    assert held
    assert driver.values.cache.fragments(position, 0, -1) == held


@pytest.mark.parametrize("lane", [0, 1], ids=["of the reader", "of a peer"])
def test_a_fragment_that_is_damaged_in_memory_is_read_from_the_log(lane: int) -> None:
    """It is not dropped there: with one node gone, it is one of the two that are needed."""
    cluster, value = cluster_with_a_value()
    values = cluster.driver(lane).values
    position = values.position(value)
    held = cluster.driver(lane).catalog.fragments(position, 0, -1)
    assert list(held) == [lane]
    values.cache = ValueCache(64 << 20)
    values.cache.put_fragments(position, {lane: [b"x" * len(held[lane])]})
    read: list[bytes | Exception] = []
    cluster.driver(0).values.load(value, read.append)
    cluster.run(0.5)
    assert read == [DATA]
    assert any(f"fragment={lane} from_lane={lane}" in line for line in cluster.reports)
    assert cluster.driver(lane).catalog.fragments(position, 0, -1) == held


def test_a_damaged_fragment_that_was_not_needed_is_named_too() -> None:
    cluster, value = cluster_with_a_value()
    cluster.split(0, 1)
    values = cluster.driver(0).values
    good = cluster.driver(1).catalog.fragments(values.position(value), 0, -1)
    read: list[bytes | Exception] = []
    values.load(value, read.append)
    (fetch,) = values._fetches.values()
    values.reply(1, FragmentReply(fetch.number, {**good, 2: b"x" * len(good[1])}))
    assert read == [DATA]
    assert any("fragment=2 from_lane=1" in line for line in cluster.reports)


def test_who_is_away_is_not_asked_first() -> None:
    cluster = Cluster(5, 2, 3)
    cluster.do(1, Put(b"k", DATA))
    cluster.run(0.1)
    (kv,) = cluster.driver(0).store.range(Range(b"k")).kvs
    assert isinstance(kv.value, CodedValue)
    mail = Mail(cluster, 0)
    read: list[bytes | Exception] = []
    cluster.driver(0).values.load(kv.value, read.append, absent=0b00110)
    cluster.run(0.02)
    assert read == [DATA]
    assert sorted(mail.asked) == [3, 4]


@pytest.mark.parametrize("prev_kv", [False, True], ids=["plain", "one by one"])
def test_a_key_that_changes_all_the_time_pushes_no_other_value_out(prev_kv):
    cluster = Cluster(3, 1, 2)
    cache = cluster.driver(0).values.cache = ValueCache(20 * len(DATA))
    cluster.do(0, Put(b"quiet", DATA))
    values = [bytes([number]) * len(DATA) for number in range(50)]
    for value in values:
        cluster.do(0, Put(b"busy", value, prev_kv=prev_kv))
    assert cache.get(digest(DATA)) == DATA
    assert [value for value in values if cache.get(digest(value))] == values[-19:]


@pytest.mark.parametrize("guarded", [False, True], ids=["plain", "as an API server deletes"])
def test_keys_that_come_and_go_push_no_other_value_out(guarded):
    cluster = Cluster(3, 1, 2)
    cache = cluster.driver(0).values.cache = ValueCache(20 * len(DATA))
    cluster.do(0, Put(b"quiet", DATA))
    for number in range(50):
        key = b"job %d" % number
        put = cluster.do(0, Put(key, bytes([number]) * len(DATA)))
        unchanged = Compare(CompareResult.EQUAL, CompareTarget.MOD, key, put.revision)
        cluster.do(0, Txn((unchanged,), (DeleteRange(key),), ()) if guarded else DeleteRange(key))
    assert cache.get(digest(DATA)) == DATA


@pytest.mark.parametrize("by_lease", [False, True], ids=["range", "lease"])
def test_keys_that_go_together_push_no_other_value_out(by_lease):
    cluster = Cluster(3, 1, 2)
    cache = cluster.driver(0).values.cache = ValueCache(20 * len(DATA))
    cluster.do(0, Put(b"quiet", DATA))
    for lease in range(5, 55, 5):
        cluster.do(0, LeaseGrant(lease, 60))
        for number in range(lease, lease + 5):
            cluster.do(0, Put(b"job %d" % number, bytes([number]) * len(DATA), lease))
        cluster.do(0, LeaseRevoke(lease) if by_lease else DeleteRange(b"job", b"joc"))
        cluster.run(0.05)
    assert cache.get(digest(DATA)) == DATA


def test_a_replaced_value_stays_if_it_is_among_the_last_or_still_wanted():
    cache = ValueCache(1600)
    names = [b"%d" % number for number in range(20)]
    for name in names[:16]:
        cache.put(name, bytes(100))
    cache.outdated([*names[10:15], names[14], b"not here"])
    cache.get(names[11])  # another key may have the same value
    for name in names[16:]:
        cache.put(name, bytes(100))
    assert [name for name in names if not cache.get(name)] == [b"0", b"1", b"10", b"12"]
    assert cache.size == 1600
