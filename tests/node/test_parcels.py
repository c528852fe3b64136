"""Many values are fetched as one, and singly if anything is amiss."""

import pytest

from racos.errors import RequestTimedOut, ServerStopped, TooManyRequests
from racos.mvcc.command import Put, Range
from racos.node.fragments import values as fetching
from racos.node.fragments.cache import ValueCache
from racos.node.fragments.order import ManyReaders, ValueTimedOut
from racos.node.fragments.parcels import PARCEL_BYTES
from racos.node.growth.recoder import Recoder
from racos.node.peers import wire
from racos.node.peers.fragment_messages import run_of
from racos.storage.memdisk import MemFile
from racos.storage.segment import segment_name
from tests.node.batches import put_together, say, stored, without_caches
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_growing import agreed
from tests.node.test_healing import SHAPES, caught_up, is_clean
from tests.node.test_scrubber import bad_sector, flip

COUNT = 40
FOR_ANYBODY = pytest.mark.parametrize("background", [True, False], ids=["background", "client"])


class Heard(Cluster):
    """Notes the questions for fragments."""

    def __init__(self, *shape, **options):
        self.asked = []  # of whom, for how many values
        self.frames = 0
        super().__init__(*shape, **options)

    def post(self, entry):
        messages = wire.decode(entry[2], entry[3], self.quorum.total)
        asked = [each for each in messages if isinstance(each, wire.FOR_FRAGMENTS)]
        for each in asked:
            runs = each.runs if isinstance(each, wire.ParcelRequest) else [each.value_index]
            self.asked.append((entry[1], sum(len(run_of(run)) for run in runs)))
        self.frames += bool(asked)
        super().post(entry)

    @property
    def lengths(self):
        return [count for _, count in self.asked]


def filled(shape=(3, 1, 2), size=300):
    cluster = Heard(*shape)
    cluster.run(0.1)
    values = put_together(cluster, COUNT, size=size)
    cluster.run(0.2)
    without_caches(cluster)
    return cluster, values


def begin(cluster, kvs, background=True):
    outcomes = []
    cluster.driver(1).load([kv.value for kv in kvs], outcomes.append, background=background)
    return outcomes


def load(cluster, kvs=None, seconds=0.02, background=True):
    kvs = kvs or stored(cluster)
    outcomes = begin(cluster, kvs, background)
    cluster.run(seconds, lambda: outcomes)
    (loaded,) = outcomes
    assert not cluster.driver(1).values.active
    assert not cluster.driver(1).values.parcels.awaited
    return {kv.key: loaded[kv.value] for kv in kvs}


def heal(cluster):
    cluster.run(3.0, lambda: caught_up(cluster) and is_clean(cluster))
    assert is_clean(cluster)


@pytest.mark.parametrize("shape", SHAPES)
def test_a_batch_is_healed_by_one_question_for_each_of_k_fragments(shape):
    cluster = Heard(*shape)
    cluster.crash(1)
    values = put_together(cluster, COUNT, size=3000)
    cluster.start(1)
    heal(cluster)
    assert cluster.lengths == [COUNT] * shape[2]
    assert cluster.bytes_to[1] < 1.25 * sum(map(len, values.values())), "though the batch was wide"
    cluster.crash(2)
    without_caches(cluster)
    assert load(cluster) == values


def test_members_of_an_earlier_version_are_asked_for_single_values_in_few_frames():
    cluster = Heard(3, 1, 2)
    cluster.crash(1)
    put_together(cluster, COUNT)
    for lane in (0, 2):
        say(cluster, lane, runs=False, parcels=False)
    cluster.start(1)
    heal(cluster)
    assert set(cluster.lengths) == {1}
    assert cluster.frames <= 2


def test_who_comes_back_is_asked_for_no_run_before_it_has_said_its_version():
    cluster, values = filled()
    for lane in (0, 2):
        cluster.crash(lane)
        cluster.start(lane)
    assert load(cluster) == values
    assert set(cluster.lengths) == {1}


@pytest.mark.parametrize("is_cold", [False, True])
@pytest.mark.parametrize(("parcels", "lengths"), [(True, [8]), (False, [3, 1, 2, 2])])
@FOR_ANYBODY
def test_only_for_an_earlier_version_do_parcels_end_at_gaps_and_with_their_batch(
    monkeypatch, is_cold, parcels, lengths, background
):
    cluster, values = filled()
    say(cluster, 2, parcels=parcels)
    values |= put_together(cluster, COUNT, b"l")
    if is_cold:
        monkeypatch.setattr(MemFile, "read_now", lambda *_: None)
    kvs = [stored(cluster)[at] for at in (9, 3, 4, 5, 7, 10, COUNT + 11, COUNT + 12)]
    assert load(cluster, kvs, background=background) == {kv.key: values[kv.key] for kv in kvs}
    assert cluster.lengths == lengths


def test_a_run_is_bounded():
    cluster, values = filled(size=PARCEL_BYTES // 16 - 10)
    assert load(cluster) == values
    assert cluster.lengths == [16, 16, 8]


def test_a_member_that_has_enough_itself_asks_nobody():
    cluster, values = filled((3, 1, 1))
    assert load(cluster) == values
    assert not cluster.asked


def first_asked(cluster):
    load(cluster)
    return cluster.asked.pop()[0]


def test_others_stand_in_for_who_has_dropped_its_fragment():
    cluster, values = filled()
    driver = cluster.driver(lane := first_asked(cluster))
    driver.healer.limits = driver.healer.limits._replace(batches=0)
    driver.catalog.drop_fragment(driver.catalog.held_places()[0][0], lane)
    assert load(cluster) == values
    assert cluster.lengths == [COUNT] * 3


@pytest.mark.parametrize("fault", ["bit", "sector"])
@FOR_ANYBODY
def test_damage_to_other_values_on_every_member_loses_none(monkeypatch, fault, background):
    cluster, values = filled()
    for lane in range(3):
        place = cluster.driver(lane).catalog.held_places()[10 * lane][2]
        if fault == "bit":
            flip(cluster, lane, segment_name(place.segment), place.offset)
        else:
            bad_sector(monkeypatch, cluster, lane, place)
    kvs = stored(cluster)
    outcomes = begin(cluster, kvs, background)
    cluster.run(1.0, lambda: outcomes)
    assert {kv.key: outcomes[0][kv.value] for kv in kvs} == values
    assert any(line.startswith(("value.bad_", "log.unreadable")) for line in cluster.reports)


@FOR_ANYBODY
def test_a_member_that_does_not_answer_is_not_waited_for_long(background):
    cluster, values = filled()
    cluster.pause(first_asked(cluster))
    assert load(cluster, seconds=0.35 if background else 0.08, background=background) == values


@pytest.mark.parametrize(("sign", "seconds"), [("part", 120), ("reply", 3)])
@FOR_ANYBODY
def test_an_answer_behind_others_is_waited_for_but_not_for_ever(sign, seconds, background):
    cluster, _ = filled()
    begin(cluster, stored(cluster), background)
    values, [(peer, _)] = cluster.driver(1).values, cluster.asked
    for tenths in range(1, 2000):
        if sign == "part":
            values.hears(peer)
        else:
            values.reply(peer, wire.FragmentReply(0, {}))
        values.tick(cluster.now + tenths / 10)
        if 1 in cluster.lengths:
            break
    assert tenths / 10 == pytest.approx(seconds if background else 3, abs=0.15)
    assert cluster.lengths.count(COUNT) == (1 if background else 2)


@FOR_ANYBODY
def test_values_that_nobody_gives_time_out(background):
    cluster, _ = filled()
    for lane in (0, 2):
        cluster.pause(lane)
    outcomes = begin(cluster, stored(cluster), background)
    assert not cluster.driver(1).rests
    cluster.run(5.5)
    assert [type(each) for each in outcomes] == [ValueTimedOut]


def test_a_member_that_stops_answers_who_waits():
    cluster, _ = filled()
    outcomes = begin(cluster, stored(cluster))
    cluster.driver(1).stop(error := ServerStopped())
    assert outcomes == [error]


def test_a_member_that_is_taken_for_absent_is_not_asked():
    cluster, values = filled()
    cluster.pause(first_asked(cluster))
    cluster.run(1.0)
    assert load(cluster) == values


def test_who_has_gone_meanwhile_may_be_another_version_at_the_second_question():
    cluster, _ = filled()
    other = 2 - (lane := first_asked(cluster))
    catalog = cluster.driver(lane).catalog
    catalog.prune(catalog.held_places()[0][0], keep=other)
    begin(cluster, stored(cluster))
    cluster.crash(other)
    cluster.start(other)
    say(cluster, other, runs=False, parcels=False)
    assert {count for peer, count in cluster.asked if peer == other} == {1}


def test_answers_that_make_no_sense_do_no_harm():
    cluster, values = filled()
    outcomes = begin(cluster, stored(cluster))
    _, peer, header, blobs = cluster.flight.pop()
    (request,) = wire.decode(header, blobs, 3)
    for sender in (2 - peer, peer):
        cluster.driver(1).values.reply(sender, wire.FragmentReply(request.number, {7: b"x"}))
    cluster.run(0.02)
    assert sorted(outcomes[0].values()) == sorted(values.values())


def test_who_comes_back_as_the_version_before_is_asked_for_no_parcel():
    cluster, _ = filled()
    other = 2 - (lane := first_asked(cluster))
    cluster.pause(lane)
    begin(cluster, stored(cluster)[::2], background=False)
    say(cluster, other, parcels=False)
    cluster.run(0.5)
    assert {count for peer, count in cluster.asked if peer == other} == {1}


@pytest.mark.parametrize("fields", [((), ()), ((1, 2), (0,))])
def test_a_question_that_makes_no_sense_is_refused(fields):
    with pytest.raises(wire.WireError, match="a run for each position"):
        wire.decode(*wire.encode([wire.ParcelRequest(1, *fields, 1)]), 3)


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("is_wide", [False, True])
def test_values_of_many_batches_take_one_question_for_each_fragment(shape, is_wide):
    cluster, values = filled(shape)
    if is_wide:
        cluster.crash(2)
    for prefix in (b"l", b"m"):
        values |= put_together(cluster, COUNT, prefix)
    cluster.run(2.0)
    kvs = stored(cluster)[::3]
    assert load(cluster, kvs, background=False) == {kv.key: values[kv.key] for kv in kvs}
    assert cluster.lengths == [COUNT] * (shape[2] - 1)


def test_who_lacks_one_batch_of_a_parcel_asks_others_for_all():
    cluster, values = filled()
    values |= put_together(cluster, COUNT, b"l")
    cluster.run(0.2)
    cluster.driver(1).catalog.prune(cluster.driver(1).catalog.held_places()[-1][0], keep=0)
    assert load(cluster) == values
    assert cluster.lengths == [2 * COUNT] * 2


@pytest.mark.parametrize(("count", "size"), [(2, 300), (5, 33 << 10)])
def test_a_client_s_few_or_long_values_are_asked_of_their_writer(count, size):
    cluster, _ = filled(size=size)
    load(cluster, stored(cluster)[:count], background=False)
    assert cluster.asked == [(0, 1)] * count


@FOR_ANYBODY
def test_only_what_a_client_has_read_stays_in_memory(background):
    cluster, values = filled()
    cluster.driver(1).values.cache = ValueCache(1 << 20)
    for _ in range(2):
        assert load(cluster, background=background) == values
    assert cluster.lengths == [COUNT] * (2 if background else 1)


def test_the_newest_fragments_come_from_memory_and_count_as_demand(monkeypatch):
    cluster = Heard(3, 1, 2)
    cluster.run(0.1)
    values = put_together(cluster, COUNT)
    cluster.run(0.05)
    cluster.crash(0)
    monkeypatch.delattr(MemFile, "read_now")
    kvs = stored(cluster, 1)[3:]
    assert load(cluster, kvs, background=False) == {kv.key: values[kv.key] for kv in kvs}
    assert cluster.lengths == [COUNT - 3]
    assert cluster.driver(1).values.demand.look(cluster.now + 1)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_clients_that_want_the_same_at_the_same_time_share_it(is_damaged):
    cluster, values = filled()
    if is_damaged:
        place = cluster.driver(1).catalog.held_places()[12][2]
        flip(cluster, 1, segment_name(place.segment), place.offset)
    wanted = [stored(cluster)[first:end] for first, end in ((0, 1), (0, 20), (10, 30), (5, 25))]
    outcomes = [begin(cluster, kvs, background=False) for kvs in wanted]
    assert cluster.lengths == [1, 19, 10]
    cluster.run(0.1)
    assert outcomes == [[{kv.value: values[kv.key] for kv in kvs}] for kvs in wanted]


def get_each(cluster, kvs):
    outcomes = {kv.key: [] for kv in kvs}
    cluster.driver(1).load_each(ManyReaders({kv.value: [outcomes[kv.key].append] for kv in kvs}))
    return outcomes


def test_a_lost_value_neither_fails_nor_holds_up_the_gets_of_others():
    cluster, values = filled()
    for lane in range(3):
        place = cluster.driver(lane).catalog.held_places()[7][2]
        flip(cluster, lane, segment_name(place.segment), place.offset)
    outcomes = get_each(cluster, stored(cluster))
    assert cluster.lengths == [COUNT]
    cluster.run(0.02)
    assert outcomes == {key: [value] for key, value in values.items()} | {b"k007": []}
    cluster.run(5.5)
    assert isinstance(*outcomes[b"k007"], RequestTimedOut)


def test_values_in_parcels_count_towards_the_bound(monkeypatch):
    monkeypatch.setattr(fetching, "FETCHES_MAX", 12)
    cluster, _ = filled()
    begin(cluster, stored(cluster)[:10], background=False)
    gets = get_each(cluster, stored(cluster)[10:15]).values()
    assert [list(map(type, each)) for each in gets] == [[]] * 2 + [[TooManyRequests]] * 3
    assert isinstance(*begin(cluster, stored(cluster)[20:], background=False), TooManyRequests)


def test_who_goes_on_in_a_drivers_place_loads_what_clients_wait_for():
    cluster, values = filled()
    waited, healed = (begin(cluster, stored(cluster), background) for background in (False, True))
    cluster.driver(2).values.inherit(cluster.driver(1).values)
    cluster.driver(1).values.stop(error := ServerStopped())
    cluster.run(0.02)
    assert healed == [error]
    assert waited == [{kv.value: values[kv.key] for kv in stored(cluster)}]


@pytest.mark.parametrize("lane", range(3))
def test_damage_that_a_parcel_has_met_is_named_and_healed_whoever_is_asked_afterwards(lane):
    cluster, values = filled()
    for prefix in (b"l", b"m"):  # each batch is asked of another member first
        values |= put_together(cluster, COUNT, prefix)
    cluster.run(0.2)
    for first in range(0, 3 * COUNT, COUNT):
        kvs = stored(cluster)[first : first + COUNT]
        load(cluster, kvs)
        if lane in (1, cluster.asked[-1][0]):
            break
    place = cluster.driver(lane).catalog.held_places()[first + 7][2]
    flip(cluster, lane, segment_name(place.segment), place.offset)
    assert load(cluster, kvs, background=False) == {kv.key: values[kv.key] for kv in kvs}
    named = {line.split(" ", 3)[3].split(":")[0] for line in cluster.reports if "from_lane" in line}
    assert named == {f"value=7 fragment={lane} from_lane={lane}"}
    cluster.run(1.0)
    assert cluster.driver(lane).healer.statistics().healed == 1


def test_healing_waits_for_a_client_s_parcel():
    cluster, _ = filled()
    driver, kvs = cluster.driver(1), stored(cluster)
    driver.catalog.drop_fragment(driver.catalog.held_places()[0][0], 1)
    driver.healer.limits = driver.healer.limits._replace(yield_seconds=float("inf"))
    driver.healer._started_at = cluster.now
    cluster.pause(0)
    begin(cluster, kvs[:5], background=False)
    cluster.run(0.2)
    assert set(cluster.lengths) == {5}


def test_values_of_two_generations_are_in_different_parcels(monkeypatch):
    monkeypatch.setattr(Recoder, "tick", lambda *_: None)
    cluster, values = Growing(), [bytes([number]) * 3000 for number in range(10)]
    for number, value in enumerate(values):
        if number == 5:
            members = 1, cluster.add(1), cluster.add(1)
            assert cluster.run(5.0, agreed(cluster, *members))
        cluster.do(1, Put(b"k%d" % number, value))
    cluster.run(0.5)
    monkeypatch.delattr(fetching.Values, "load")
    for driver in map(cluster.driver, members):
        driver.values.cache, loaded = ValueCache(0), {}
        coded = [kv.value for kv in driver.store.range(Range(b"k", b"l")).kvs]
        driver.load(coded, loaded.update)
        cluster.run(0.05)
        assert list(map(loaded.get, coded)) == values


def test_a_learner_is_given_parcels_too(monkeypatch):
    cluster, values = Growing(), [bytes([number]) * 3000 for number in range(5)]
    learner = cluster.add(1, wants_vote=False)
    cluster.run(2.0)
    for value in values:
        cluster.do(1, Put(b"k" + value[:1], value))
    cluster.run(1.0)
    monkeypatch.delattr(fetching.Values, "load")
    driver, loaded = cluster.driver(learner), {}
    coded = [kv.value for kv in driver.store.range(Range(b"k", b"l")).kvs]
    driver.load(coded, loaded.update)
    cluster.run(0.05)
    assert list(map(loaded.get, coded)) == values


def test_an_answer_of_another_length_is_not_taken_for_damage():
    """It may be for the driver before, which counted its questions alike."""
    cluster, values = filled()
    outcomes = begin(cluster, stored(cluster))
    _, peer, header, blobs = cluster.flight.pop()
    (request,) = wire.decode(header, blobs, 3)
    cluster.driver(1).values.reply(peer, wire.FragmentReply(request.number, {peer: b"x"}))
    cluster.run(0.02)
    assert sorted(outcomes[0].values()) == sorted(values.values())
    assert not cluster.reports


def test_others_stand_in_for_who_cannot_read_a_part(monkeypatch):
    cluster, values = filled()
    bad_sector(monkeypatch, cluster, 1, cluster.driver(1).catalog.held_places()[4][2])
    kvs = stored(cluster)[::2]
    assert load(cluster, kvs) == {kv.key: values[kv.key] for kv in kvs}
    assert set(cluster.lengths) == {len(kvs)}


def test_questions_for_values_that_are_late_share_frames():
    cluster, _ = filled()
    for lane in (0, 2):
        cluster.pause(lane)
    begin(cluster, stored(cluster))
    cluster.run(1.0)
    assert len(cluster.asked) > 10 * cluster.frames
