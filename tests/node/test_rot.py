"""Bytes that go bad in the log of a running replica: named, never served, made good by others."""

import errno
import os
from functools import partial

import pytest

from racos.erasure.codec import Codec
from racos.mvcc.command import Compact, DeleteRange, KeyValue, Load, Put, Range, Txn
from racos.node.fragments.healer import Healing
from racos.node.fragments.local import fragment_digests
from racos.node.fragments.values import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.catalog import Unreadable
from racos.node.log.cleaner import Space
from racos.node.log.descriptors import Descriptors
from racos.node.peers.fragment_messages import DescriptorReply
from racos.node.peers.wire import FragmentReply, FragmentRequest
from racos.node.requests.batch_codec import BatchEncoder, coded_values
from racos.storage.log import Scan
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_growing import agreed, recoded

KEYS = 12


def value(number: int, size: int) -> bytes:
    return (b"value of k%d " % number).ljust(size, b".")


def rot(cluster: Cluster, lane: int, pattern: bytes) -> int:
    """Flip a bit in every place where a replica's disk has these bytes; returns how many."""
    found = 0
    for name in cluster.disks[lane].list():
        content = bytearray(cluster.disks[lane].content(name))
        at = content.find(pattern)
        while at >= 0:
            content[at] ^= 1
            found += 1
            at = content.find(pattern, at + 1)
        cluster.disks[lane].overwrite(name, bytes(content))
    return found


def filled(size: int) -> Cluster:
    """Three replicas, the last of which is off; the others have keys of so many bytes."""
    cluster = Cluster(3, 1, 2)
    cluster.run(0.2)
    cluster.crash(2)
    for number in range(KEYS):
        cluster.do(number % 2, Put(b"k%d" % number, value(number, size)))
    cluster.run(0.3)
    return cluster


def test_a_rotten_batch_is_not_given_to_a_replica_that_is_behind() -> None:
    cluster = filled(40)
    assert rot(cluster, 0, b"value of k3 ") == 1  # lane 0 is asked first
    assert rot(cluster, 0, b"value of k8 ") == 1
    cluster.start(2)
    cluster.run(3.0)
    for number in range(KEYS):
        for lane in range(3):
            assert cluster.value(lane, b"k%d" % number) == value(number, 40)
    frontiers = {cluster.driver(lane).replica.window.frontier for lane in range(3)}
    assert len(frontiers) == 1
    named = [line for line in cluster.reports if "log.unreadable" in line]
    assert len(named) == len(set(named)) >= 1, "once per batch, however often it is asked for"
    assert all("mem:" in line and "position=" in line for line in named)
    assert not any("state.taking" in line for line in cluster.reports), "the other has the batch"


def position_of(catalog, key):
    batches = catalog.chunk(catalog.past.floor, catalog.past.end).batches
    return next(position for position, payload in batches if key in payload.descriptor)


def with_a_rotten_batch(size: int, *, is_needed: bool = True) -> Cluster:
    """Lane 2 has missed it, lane 1 cannot read it, and lane 0 is down."""
    cluster = filled(size)
    catalog = cluster.driver(1).catalog
    position = position_of(catalog, b"k3")
    if not is_needed:
        cluster.do(0, Put(b"k3", value(3, size)))
        cluster.do(0, Put(b"later", b""))
        cluster.do(0, Compact(cluster.driver(0).store.revision))
        cluster.run(0.5)
    rot_descriptor(cluster.disks[1], catalog, position)
    cluster.crash(0)
    cluster.start(2)
    return cluster


@pytest.mark.parametrize(("size", "is_needed"), [(40, True), (300, False)], ids=["small", "dead"])
def test_who_alone_has_a_missed_batch_and_cannot_read_it_gives_its_state(size, is_needed):
    cluster = with_a_rotten_batch(size, is_needed=is_needed)
    cluster.run(2.0)
    assert cluster.installed == [2]
    cluster.do(2, Put(b"new", b"value"))
    cluster.run(0.5)
    assert cluster.value(1, b"new") == b"value"
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number, size)


def test_no_state_is_offered_that_needs_the_rotten_descriptor():
    cluster = with_a_rotten_batch(300)
    cluster.run(3.0)
    assert not any("state.taking" in line for line in cluster.reports)
    cluster.start(0)
    cluster.run(3.0)
    assert cluster.value(2, b"k3") == value(3, 300)


def test_a_state_stands_in_for_a_rotten_batch_from_before_the_votes_changed():
    cluster = Growing(5)
    cluster.run(1.0)
    cluster.crash(5)
    cluster.do(1, Put(b"k", value(0, 40)))
    for leaving in (1, 2):
        cluster.remove(leaving, through=3)
    cluster.run(5.0)
    assert cluster.driver(4).quorum.total == 3
    for id_ in (1, 2, 3):
        cluster.crash(id_)
    catalog = cluster.driver(4).catalog
    rot_descriptor(cluster.members[4].disk, catalog, position_of(catalog, value(0, 40)))
    cluster.start(5)
    cluster.run(3.0)
    cluster.do(4, Put(b"new", b"value"))
    assert cluster.value(5, b"k") == value(0, 40)


def test_a_fragment_whose_descriptor_rotted_waits_and_harms_nobody(monkeypatch) -> None:
    """The healer reads descriptors, too. Members of earlier versions do not send theirs."""
    monkeypatch.setattr(Descriptors, "serve", lambda *_what: None)
    cluster = filled(300)
    cluster.options = cluster.options._replace(healing=Healing(batches=0))
    driver = cluster.start(2)
    cluster.run(1.0)
    assert len(driver.healer.holdings.missing) == KEYS
    descriptor = driver.catalog.descriptor(driver.healer.holdings.missing[KEYS // 2])
    assert rot(cluster, 2, descriptor[:40]) == 1
    driver.healer.limits = Healing()
    cluster.run(3.0)
    missing = driver.healer.statistics().missing
    assert missing == 1, "the one that cannot be made again"
    assert any("log.unreadable" in line for line in cluster.reports)
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number, 300)
    monkeypatch.undo()
    cluster.crash(0)  # one after the other is asked
    cluster.run(10.0, lambda: not driver.healer.statistics().missing)
    assert driver.healer.statistics().missing == 0
    assert sum("log.repaired" in line for line in cluster.reports) == 1


def rot_descriptor(disk, catalog, position):
    segment, offset, _ = catalog.descriptor_place(position) or catalog.past.descriptor(position)
    content = bytearray(disk.content(segment_name(segment)))
    content[offset] ^= 1
    disk.overwrite(segment_name(segment), bytes(content))


def test_a_lost_disk_is_rebuilt_though_each_of_the_others_has_a_rotten_descriptor() -> None:
    cluster = Cluster(3, 1, 2, vows=True, space=Space(history_bytes=0), segment_bytes=4096)
    cluster.run(1.0)
    for number in range(KEYS):
        cluster.do(number % 2, Put(b"k%d" % number, value(number, 900)))
    for _ in range(60):  # until that history is forgotten
        cluster.do(0, Put(b"small", bytes(60)))
    cluster.run(3.0)
    for lane in (0, 1):
        catalog = cluster.driver(lane).catalog
        rot_descriptor(cluster.disks[lane], catalog, catalog.held_places()[lane][0])
    cluster.crash(2)
    cluster.wipe(2)
    cluster.start(2)
    cluster.run(20.0, lambda: cluster.installed)
    assert cluster.installed == [2]
    cluster.run(5.0)
    cluster.crash(0)
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number, 900)


@pytest.mark.parametrize("rotten", [3, 4, 5])
def test_values_are_coded_anew_though_a_member_has_rotten_descriptors(rotten) -> None:
    """Each member does its share of that."""
    cluster = Growing(5)
    for number in range(KEYS):
        cluster.do(1 + number % 4, Put(b"k%d" % number, value(number, 900)))
    cluster.run(1.0)
    catalog = cluster.driver(rotten).catalog
    for position in {position for position, _, _ in catalog.held_places()}:
        rot_descriptor(cluster.members[rotten].disk, catalog, position)
    for leaving in (1, 2):
        cluster.remove(leaving, through=5)
    assert cluster.run(20.0, agreed(cluster, 3, 4, 5)), cluster.describe()
    assert cluster.run(9.0, recoded(cluster)), cluster.describe()
    assert cluster.value(rotten, b"k7") == value(7, 900)


def test_descriptors_are_repaired_once_there_is_room_and_some_at_a_time(monkeypatch) -> None:
    monkeypatch.setattr("racos.node.log.descriptors.ASKED_MAX", 5)
    cluster = filled(300)
    cluster.start(2)
    cluster.run(3.0)
    driver = cluster.driver(0)
    driver.keeper.is_cramped = True
    for position in {position for position, _, _ in driver.catalog.held_places()}:
        rot_descriptor(cluster.disks[0], driver.catalog, position)
        with pytest.raises(Unreadable):
            driver.catalog.descriptor(position)

    def repaired():
        return sum("log.repaired" in line for line in cluster.reports)

    cluster.run(1.0)
    assert repaired() == 0
    driver.keeper.is_cramped = False
    cluster.run(1.0, repaired)
    assert repaired() == 5
    cluster.run(1.0)
    assert repaired() == KEYS


@pytest.mark.parametrize("what", ["not asked for", "of another length"])
def test_a_descriptor_that_is_not_the_one_that_is_missed_is_not_kept(what) -> None:
    cluster = filled(300)
    driver = cluster.driver(0)
    position = driver.catalog.held_places()[0][0]
    descriptor, last = driver.catalog.descriptor(position), driver.log.last_sequence
    if what == "of another length":
        rot_descriptor(cluster.disks[0], driver.catalog, position)
        with pytest.raises(Unreadable):
            driver.catalog.descriptor(position)
        descriptor += b"?"
    driver.on_messages(1, [DescriptorReply(position, descriptor)])
    assert driver.log.last_sequence == last


def test_a_fragment_that_cannot_be_read_comes_from_the_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A sector that is gone (EIO) and a file cut short count as damage."""
    cluster = Cluster(3, 1, 2)
    cluster.run(0.2)
    for number in range(KEYS):
        cluster.do(number % 2, Put(b"k%d" % number, value(number, 300)))
    cluster.run(0.5)
    driver = cluster.driver(2)
    driver.keeper.cleaner.limits = Space(bytes_per_second=0)  # it would find them sound again
    read = driver.log.read
    broken = [True]

    def failing(place: object) -> bytes:
        if broken[0]:
            raise OSError(5, "Input/output error")
        return read(place)  # type: ignore[arg-type]

    monkeypatch.setattr(driver.log, "read", failing)
    monkeypatch.setattr(driver.log, "read_now", failing)
    monkeypatch.setattr(driver.log, "elsewhere", lambda _place: lambda: None)
    driver.values.cache = ValueCache(0)
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number, 300)
    broken[0] = False
    cluster.run(3.0)
    assert driver.healer.statistics().missing == 0
    assert driver.healer.statistics().healed == KEYS
    assert any("log.unreadable" in line and "Input/output" in line for line in cluster.reports)


def test_a_damaged_fragment_that_a_peer_asks_for_is_healed_where_it_is() -> None:
    """The peer notices and asks again: then who holds it names it, drops it and has it healed."""
    cluster = filled(300)
    position = next(iter(cluster.driver(0).catalog.held_places()))[0]
    ours = cluster.driver(0).catalog.fragments(position, 0, 1)[0]
    assert rot(cluster, 0, ours) == 1
    cluster.start(2)
    for lane in cluster.alive():
        cluster.driver(lane).values.cache = ValueCache(0)
    cluster.run(3.0)
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number, 300)
    named = [line for line in cluster.reports if "bad_fragment" in line]
    assert named, "it was asked for"
    assert all("fragment=0" in line for line in named)
    assert all("not sent" in line or "from_lane=0" in line for line in named)
    assert [line for line in named if "not sent" in line]
    assert cluster.driver(0).catalog.fragments(position, 0, 1)[0] == ours


def test_a_batch_that_is_dead_is_not_healed() -> None:
    """It is served for a while to those who began to read before; nobody needs it whole."""
    cluster = Cluster(3, 1, 2)
    cluster.run(0.2)
    cluster.do(0, Put(b"k", value(1, 300)))
    cluster.run(0.2)
    driver = cluster.driver(0)
    position = next(iter(driver.catalog.held_places()))[0]
    cluster.do(1, Put(b"k", value(2, 300)))
    cluster.do(1, Put(b"later", b""))
    cluster.do(1, Compact(driver.store.revision))
    cluster.run(0.5)
    assert driver.catalog.is_dead(position)
    driver.catalog.drop_fragment(position, 0)
    cluster.run(0.5)
    assert driver.healer.statistics().missing == 0


def test_no_fragment_is_sent_whose_descriptor_cannot_be_read() -> None:
    cluster = filled(300)
    catalog = cluster.driver(0).catalog
    sent: list[FragmentReply] = []
    position = next(iter(catalog.held_places()))[0]
    values = cluster.driver(0).values

    def note(_peer: int, message: FragmentRequest | FragmentReply) -> None:
        assert isinstance(message, FragmentReply)
        sent.append(message)

    values._send = note
    request = FragmentRequest(7, position, 0, 0b111)
    values.serve(2, request)
    assert rot(cluster, 0, catalog.descriptor(position)[:40]) == 1
    values.serve(2, request)
    good, nothing = sent
    assert good.fragments
    assert not nothing.fragments


def test_the_digests_of_each_coded_value_of_a_batch() -> None:
    """However deep in transactions and pieces of a restore they are."""
    large = iter([bytes([number]) * 300 for number in range(20)])
    put, small = partial(Put, b"k"), Put(b"k", b"small")
    inner = Txn((), (put(next(large)), small), (put(next(large)),))
    txn = Txn((), (Range(b"a"), inner, put(next(large))), (DeleteRange(b"b"), put(next(large))))
    kv = KeyValue(b"k", 1, 1, 1, next(large), 0)
    commands = (small, put(next(large)), Compact(1), txn, Load((kv,)), put(next(large)))
    prepared = BatchEncoder(Codec(2, 3), 100).prepare(commands)
    descriptor = prepared.payload.descriptor
    values = coded_values(descriptor, 1, 1)
    assert len(values) == 7
    for index, each in enumerate(values):
        assert fragment_digests(descriptor, index) == b"".join(each.fragment_digests)
    assert fragment_digests(descriptor, len(values)) == b""


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENFILE, errno.ENOMEM])
def test_a_machine_that_is_short_of_something_drops_no_fragment(monkeypatch, code) -> None:
    """Members that share a machine, or a load, would all drop the same value."""
    cluster = Cluster(3, 1, 2)
    cluster.run(0.2)
    cluster.do(0, Put(b"k", value(0, 300)))
    cluster.run(0.5)

    def failing(*_what):
        raise OSError(code, os.strerror(code))

    read, places = Scan.read, set()
    with monkeypatch.context() as short:
        short.setattr(Scan, "read", lambda scan, at: failing() if at in places else read(scan, at))
        for driver in map(cluster.driver, range(3)):
            places.update(place for _, _, place in driver.catalog.held_places())
            driver.values.cache = ValueCache(0)
            driver.keeper.scrubber.limits = Scrubbing(pause_seconds=0.1)
            short.setattr(driver.log, "read", failing)
            short.setattr(driver.log, "read_now", failing)
            short.setattr(driver.log, "elsewhere", lambda _place: lambda: None)
        outcomes = []
        driver.values.load(driver.store.range(Range(b"k")).kvs[0].value, outcomes.append)
        cluster.run(1.0)
        assert not outcomes
    cluster.run(1.0)
    assert outcomes == [value(0, 300)]
    assert [cluster.driver(lane).healer.statistics().healed for lane in range(3)] == [0, 0, 0]
    said = [line for line in cluster.reports if "log.unreadable" in line and "fragment=" in line]
    assert len(said) == 3, "once by each member"
    position = driver.catalog.held_places()[0][0]
    assert driver.catalog.fragments(position, 0, -1)
    cluster.reports.clear()
    monkeypatch.setattr(driver.log, "read", failing)
    assert not driver.catalog.fragments(position, 0, -1)
    assert len(cluster.reports) == 1, "and once the next time"
