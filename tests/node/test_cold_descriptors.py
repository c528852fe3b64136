"""No member waits for its disk while it tells another what was written, or works through that."""

import errno

import pytest

from racos.core.messages import Ask
from racos.mvcc.command import Compact, DeleteRange, Put
from racos.node.fragments.healer import Healing
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log import descriptors, prefetch
from racos.node.log.cleaner import Space
from racos.node.peers import wire
from racos.node.peers.fragment_messages import DescriptorRequest
from racos.storage.log import Log
from racos.storage.memdisk import MemFile
from racos.storage.record import SEGMENT_HEADER_BYTES
from racos.storage.segment import segment_name
from tests.node.batches import put_together
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_cold_disk import SlowReader
from tests.node.test_growing import agreed
from tests.node.test_rot import rot_descriptor
from tests.node.test_scrubber import flip

KEYS = 30
FORGETFUL = {"space": Space(history_bytes=0), "segment_bytes": 4096}


class Disks(SlowReader):
    """Of all members. Nothing is in memory; `waits` are the reads that a member has waited for."""

    waits = 0

    def run(self, cluster, until, seconds=10.0):
        """A job takes 10 ms. Returns how many there were."""
        jobs, end = 0, cluster.now + seconds
        while not until():
            assert cluster.now < end, cluster.reports
            cluster.run(0.01)
            jobs += self.work()
        return jobs


@pytest.fixture
def disks(monkeypatch):
    cold, read = Disks(), Log.read

    def counted(self, place):
        cold.waits += self.read_now(place) is None
        return read(self, place)

    monkeypatch.setattr(Log, "read", counted)
    monkeypatch.setattr(MemFile, "read_now", lambda _self, _offset, _length: None)
    return cold


def value(number):
    return bytes([number]) * 600


def three(disks, **options):
    cluster = Cluster(3, 1, 2, **options)
    idle = {"healing": Healing(batches=0), "scrubbing": Scrubbing(0)}
    cluster.options = cluster.options._replace(reader=disks, **idle)
    for lane in range(3):
        cluster.crash(lane)
        cluster.start(lane)
    cluster.run(0.5)
    return cluster


def one_has_missed_all(disks, **options):
    cluster = three(disks, **options)
    cluster.crash(2)
    for number in range(KEYS):
        cluster.do(number % 2, Put(b"k%d" % number, value(number)))
    cluster.run(3.0)
    disks.waits = 0
    return cluster


def level(cluster):
    return lambda: cluster.driver(2).store.revision == cluster.driver(0).store.revision


def told(cluster, lane):
    """The messages about the past that this member sends from now on; they do not arrive."""
    sent, keeper = [], cluster.driver(lane).keeper
    keeper._send = keeper.descriptors._tell = lambda _peer, message: sent.append(message)
    return sent


def test_history_for_a_member_that_is_back(disks):
    cluster = one_has_missed_all(disks)
    cluster.start(2)
    cluster.run(1.0)
    assert not level(cluster)()
    assert len(disks.waiting) <= 2, "one for each that was asked, again and again"
    cluster.do(0, Put(b"meanwhile"))
    assert disks.run(cluster, level(cluster)) <= 4
    assert not disks.waits
    assert not cluster.installed


def test_no_state_is_taken_in_the_place_of_history_that_is_only_slow(disks):
    cluster = three(disks)
    cluster.crash(2)
    cluster.do(0, Put(b"k", b"small"))
    cluster.run(3.0)
    cluster.start(2)
    cluster.run(2.0)
    assert not level(cluster)()
    disks.run(cluster, level(cluster))
    assert not any("state.taking" in line for line in cluster.reports)


def test_of_questions_that_come_meanwhile_the_last_one_is_answered(disks):
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)
    ones = list(driver.catalog.past.ones)
    for position in ones[:5]:
        driver.keeper.serve(2, position, driver.frontier)
    cluster.do(0, Put(b"meanwhile"))
    assert disks.work() == 1
    (chunk,) = sent
    assert [position for position, _ in chunk.batches] == ones[4:]
    assert ones[-1] < chunk.end < chunk.frontier == driver.catalog.past.end


@pytest.mark.parametrize(("limit", "to"), [("PLACES_MAX", 1), ("BYTES_MAX", 1), ("SECONDS_MAX", 0)])
def test_the_disk_is_asked_for_some_at_a_time(disks, monkeypatch, limit, to):
    monkeypatch.setattr(prefetch, limit, to)
    cluster = one_has_missed_all(disks)
    cluster.start(2)
    assert disks.run(cluster, level(cluster)) >= KEYS
    assert not disks.waits


def test_damage_that_is_found_so_is_named_and_not_told(disks):
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)
    ones = driver.catalog.past.ones
    rot_descriptor(cluster.disks[0], driver.catalog, ones[3])
    driver.keeper.serve(2, ones[0], driver.frontier)
    disks.work()
    assert [(chunk.end, len(chunk.batches)) for chunk in sent] == [(ones[3], 3)]
    assert sum(f"log.unreadable position={ones[3]} " in line for line in cluster.reports) == 1


def test_a_read_that_fails_is_named_and_nothing_is_told(disks, monkeypatch):
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)
    first = driver.catalog.past.ones[0]

    def failing(_self, _offset, _length):
        raise OSError(errno.EIO, "Input/output error")

    driver.keeper.serve(2, first, driver.frontier)
    monkeypatch.setattr(MemFile, "read", failing)
    disks.work()
    assert not sent
    (line,) = [line for line in cluster.reports if line.startswith("log.unreadable")]
    assert f"position={first} " in line
    assert line.endswith("Input/output error")


def test_a_member_that_has_ended_tells_nothing_more(disks):
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)
    driver.keeper.serve(2, driver.catalog.past.ones[0], driver.frontier)
    driver.stop(RuntimeError("the end"))
    assert disks.work() == 1
    assert not sent


@pytest.mark.parametrize("places", [1, 7, 512])
def test_the_state_for_one_that_was_away_for_too_long(disks, monkeypatch, places):
    monkeypatch.setattr(prefetch, "PLACES_MAX", places)
    cluster = one_has_missed_all(disks, **FORGETFUL)
    cluster.start(2)
    disks.run(cluster, lambda: cluster.installed and level(cluster)())
    assert not disks.waits
    ahead, taken = cluster.driver(0).catalog, cluster.driver(2).catalog
    positions = {position for position, _, _ in ahead.held_places()}
    assert len(positions) == KEYS
    assert all(taken.descriptor(each) == ahead.descriptor(each) for each in positions)


def test_a_part_of_the_state_is_never_empty_and_takes_one_job(disks):
    cluster = one_has_missed_all(disks, **FORGETFUL)
    driver, after, waited = cluster.driver(0), b"", 0
    for _ in range(10):
        part = driver.keeper.sender.answer(2, wire.StateRequest(1, after), driver.frontier)
        if part is None:
            waited += disks.work()
        elif part.last:
            break
        else:
            after = part.entries[-1][0]
    assert part.last
    assert waited == 1


def test_what_was_read_for_a_state_is_not_kept_beyond_its_end(disks):
    cluster = one_has_missed_all(disks, **FORGETFUL)
    driver = cluster.driver(0)
    sender = driver.keeper.sender

    def ask_until_the_disk_is_needed(number):
        after = b""
        while part := sender.answer(2, wire.StateRequest(number, after), driver.frontier):
            assert not part.last
            after = part.entries[-1][0]

    for number in (1, 2):
        ask_until_the_disk_is_needed(number)
        assert disks.work() == 1
        sender.end(2)


def test_healing(disks):
    cluster = one_has_missed_all(disks)
    healer = cluster.start(2).healer
    disks.run(cluster, level(cluster))
    cluster.run(0.5)
    assert healer.statistics().missing == KEYS
    disks.work()
    healer.limits = Healing()
    cluster.run(0.5)
    assert len(disks.waiting) == healer.limits.batches
    disks.run(cluster, lambda: not healer.statistics().missing)
    assert healer.statistics().healed == KEYS
    assert not disks.waits


def test_healing_goes_on_if_nobody_needs_a_batch_by_the_time_it_is_read(disks):
    cluster = one_has_missed_all(disks)
    healer = cluster.start(2).healer
    disks.run(cluster, level(cluster))
    cluster.run(0.5)
    disks.work()
    healer.limits = Healing()
    cluster.run(0.5)
    assert len(disks.waiting) == healer.limits.batches < KEYS - 1
    cluster.do(0, DeleteRange(b"k1", b"l"))
    cluster.do(0, Compact(cluster.do(0, Put(b"~")).revision))
    cluster.run(3.0)
    assert healer.statistics().missing == 1
    disks.run(cluster, lambda: not healer.statistics().missing)
    assert healer.statistics().healed == 1


def test_descriptors_for_one_whose_own_are_damaged(disks, monkeypatch):
    monkeypatch.setattr(descriptors, "ASKED_MAX", 20)
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)
    positions = sorted({position for position, _, _ in driver.catalog.held_places()})
    for position in positions[:3] + positions:
        driver.keeper.descriptors.serve(1, DescriptorRequest(position))
    assert disks.run(cluster, lambda: not disks.waiting) == 2
    assert not disks.waits
    assert sent == [(each, driver.catalog.descriptor(each)) for each in positions[:20]]


def test_descriptors_of_batches_that_only_history_has(disks):
    cluster = three(disks)
    cluster.crash(2)
    for number in range(KEYS):
        cluster.do(0, Put(b"k%d" % number, b"not coded"))
    cluster.run(3.0)
    driver, sent = cluster.driver(0), told(cluster, 0)
    positions, disks.waits = driver.catalog.past.ones[-3:], 0
    assert positions
    assert not any(map(driver.catalog.descriptor_place, positions))
    for position in positions:
        driver.keeper.descriptors.serve(1, DescriptorRequest(position))
    disks.run(cluster, lambda: not disks.waiting)
    assert not disks.waits
    assert sent == [(each, driver.catalog.descriptor(each)) for each in positions]


def test_a_defragmentation(disks):
    cluster = three(disks)
    for number in range(8):
        put_together(cluster, 10, b"%d" % number)
        cluster.do(0, DeleteRange(b"%d001" % number, b"%d" % (number + 1)))
    cluster.do(0, Compact(cluster.do(0, Put(b"~")).revision))
    disks.waits = 0
    cluster.driver(1).repacker.ask()
    disks.run(cluster, lambda: not cluster.driver(1).repacker.is_asked)
    assert "defrag.done batches=8 failed=0" in cluster.reports
    assert not disks.waits


def with_a_damaged_fragment(disks, **options):
    """In the first segment of the second member. Returns its position, too."""
    cluster = three(disks, **options)
    for number in range(KEYS):
        cluster.do(0, Put(b"k%d" % number, value(number)))
    cluster.run(0.5)
    position, _, place = cluster.driver(1).catalog.held_places()[10]
    assert place.segment == 1
    flip(cluster, 1, segment_name(1), place.offset + 7)
    disks.waits = 0
    return cluster, position


def test_a_scrub_that_has_met_damage(disks):
    cluster, position = with_a_damaged_fragment(disks)
    scrubber = cluster.driver(1).keeper.scrubber
    scrubber.limits = Scrubbing()
    assert disks.run(cluster, lambda: scrubber.statistics().passes) < KEYS / 2
    assert scrubber.statistics().dropped_fragments == 1
    assert sum(f"slot={position} fragment=1" in line for line in cluster.reports) == 1
    assert not disks.waits


def test_a_damaged_segment_that_is_emptied(disks):
    space = Space(history_bytes=0, live_share_max=1.0)
    cluster, position = with_a_damaged_fragment(disks, space=space)
    driver = cluster.driver(1)
    flip(cluster, 1, segment_name(1), SEGMENT_HEADER_BYTES + 9)  # so no record is found
    driver.log.end_segment()
    for number in range(3):
        cluster.do(0, Put(b"later%d" % number))
        cluster.run(0.5)
    jobs = disks.run(cluster, lambda: any("cannot be moved" in line for line in cluster.reports))
    assert jobs < KEYS / 2
    left = [at for at, _, place in driver.catalog.held_places() if place.segment == 1]
    assert left == [position]
    assert not disks.waits


def growing(disks):
    cluster = Growing(3)
    cluster.options = cluster.options._replace(reader=disks, scrubbing=Scrubbing(0))
    for id_ in (1, 2, 3):
        cluster.crash(id_)
        cluster.start(id_)
    cluster.run(1.0)
    for number in range(KEYS):
        cluster.do(1 + number % 3, Put(b"k%d" % number, value(number)))
    cluster.run(0.5)
    disks.waits = 0
    return cluster


def test_values_that_are_coded_anew(disks):
    cluster = growing(disks)
    five = agreed(cluster, 1, 2, 3, cluster.add(1), cluster.add(1))
    disks.run(cluster, five)
    disks.waits = 0  # of drivers that began
    drivers = [member.driver for member in cluster.alive()]
    assert drivers[0].catalog.has_older_codes
    disks.run(cluster, lambda: all(driver.recoder.is_done for driver in drivers))
    assert not any(driver.catalog.has_older_codes for driver in drivers)
    assert not disks.waits


def fourth_lacks_a_put(disks):
    """It has no vote, and has all before that put. Returns its id, too."""
    cluster = growing(disks)
    fourth, driver = cluster.add(1), cluster.driver(1)
    disks.run(cluster, lambda: cluster.driver(fourth).store.revision == driver.store.revision)
    cluster.run(0.5)
    disks.work()
    disks.waits = 0
    cluster.do(1, Put(b"new", value(0)))
    return cluster, fourth


def test_a_member_without_a_vote_is_told_as_soon_as_the_disk_has_answered(disks):
    cluster, fourth = fourth_lacks_a_put(disks)

    def revision(id_):
        return cluster.driver(id_).store.revision

    cluster.run(0.3)
    assert revision(fourth) < revision(1)
    disks.work()
    cluster.step()
    assert revision(fourth) == revision(1)
    assert not disks.waits


def test_if_it_has_come_further_meanwhile_it_still_waits_for_what_comes_next(disks):
    cluster, _ = fourth_lacks_a_put(disks)
    driver = cluster.driver(1)
    for position in (driver.catalog.past.ones[-1], driver.frontier):
        driver.on_frame(3, *wire.encode([Ask(position)]))
    assert disks.work() == 1
    assert driver.guests.waiting == {3: driver.frontier}


def test_one_that_is_no_guest_any_more_by_then_is_told_nothing(disks):
    cluster, _ = fourth_lacks_a_put(disks)
    driver = cluster.driver(1)
    driver.on_frame(3, *wire.encode([Ask(driver.catalog.past.ones[-1])]))
    driver.guests.down(3)
    assert disks.work() == 1
    assert 3 not in driver.guests.known
    assert 3 not in driver.guests.waiting


def test_a_disk_that_does_not_tell_is_waited_for_once_at_a_time(disks, monkeypatch):
    cluster = one_has_missed_all(disks)
    driver, sent = cluster.driver(0), told(cluster, 0)

    def slowly(self, offset, length):
        cluster.now += 0.025
        return self.read(offset, length)

    monkeypatch.setattr(MemFile, "read_now", slowly)
    begun, ones = cluster.now, driver.catalog.past.ones
    for position in (ones[0], ones[0], ones[1]):
        driver.keeper.serve(2, position, driver.frontier)
    disks.work()
    assert [len(chunk.batches) for chunk in sent] == [1, len(ones) - 1]
    assert cluster.now == begun + 0.025
