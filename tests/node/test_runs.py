"""Values that follow each other in a batch are fetched as one, and singly if anything is amiss."""

import pytest

from racos.errors import RequestTimedOut, ServerStopped
from racos.node.fragments.runs import RUN_BYTES
from racos.node.peers import wire
from racos.node.peers.fragment_messages import run_of
from racos.storage.memdisk import MemFile
from racos.storage.segment import segment_name
from tests.node.batches import put_together, say, stored, without_caches
from tests.node.cluster import Cluster
from tests.node.test_healing import SHAPES, caught_up, is_clean
from tests.node.test_scrubber import bad_sector, flip

COUNT = 40


class Heard(Cluster):
    """Notes the questions for fragments."""

    def __init__(self, *shape):
        self.asked = []  # of whom, for how many values
        self.frames = 0
        super().__init__(*shape)

    def post(self, entry):
        messages = wire.decode(entry[2], entry[3], self.quorum.total)
        asked = [each for each in messages if isinstance(each, wire.FragmentRequest)]
        self.asked += [(entry[1], len(run_of(each.value_index))) for each in asked]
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


def begin(cluster, kvs):
    outcomes = []
    cluster.driver(1).load([kv.value for kv in kvs], outcomes.append, background=True)
    return outcomes


def load(cluster, kvs=None, seconds=0.02):
    kvs = kvs or stored(cluster)
    outcomes = begin(cluster, kvs)
    cluster.run(seconds, lambda: outcomes)
    (loaded,) = outcomes
    assert not cluster.driver(1).values.active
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
        say(cluster, lane, runs=False)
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
def test_runs_end_at_gaps_and_with_their_batch(monkeypatch, is_cold):
    cluster, values = filled()
    values |= put_together(cluster, COUNT, b"l")
    if is_cold:
        monkeypatch.setattr(MemFile, "read_now", lambda *_: None)
    kvs = [stored(cluster)[at] for at in (9, 3, 4, 5, 7, 10, COUNT + 11, COUNT + 12)]
    assert load(cluster, kvs) == {kv.key: values[kv.key] for kv in kvs}
    assert cluster.lengths == [3, 1, 2, 2]


def test_a_run_is_bounded():
    cluster, values = filled(size=RUN_BYTES // 16 - 10)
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
def test_damage_to_other_values_on_every_member_loses_none(monkeypatch, fault):
    cluster, values = filled()
    for lane in range(3):
        place = cluster.driver(lane).catalog.held_places()[10 * lane][2]
        if fault == "bit":
            flip(cluster, lane, segment_name(place.segment), place.offset)
        else:
            bad_sector(monkeypatch, cluster, lane, place)
    kvs = stored(cluster)
    outcomes = begin(cluster, kvs)
    cluster.run(1.0, lambda: outcomes)
    assert {kv.key: outcomes[0][kv.value] for kv in kvs} == values
    assert any(line.startswith(("value.bad_", "log.unreadable")) for line in cluster.reports)


def test_a_member_that_does_not_answer_is_not_waited_for_long():
    cluster, values = filled()
    cluster.pause(first_asked(cluster))
    assert load(cluster, seconds=0.35) == values


@pytest.mark.parametrize(("sign", "seconds"), [("part", 120), ("reply", 3)])
def test_an_answer_behind_others_is_waited_for_but_not_for_ever(sign, seconds):
    cluster, _ = filled()
    begin(cluster, stored(cluster))
    values, [(peer, _)] = cluster.driver(1).values, cluster.asked
    for tenths in range(1, 2000):
        if sign == "part":
            values.hears(peer)
        else:
            values.reply(peer, wire.FragmentReply(0, {}))
        values.tick(cluster.now + tenths / 10)
        if len(cluster.asked) > 1:
            break
    assert tenths / 10 == pytest.approx(seconds, abs=0.15)


def test_values_that_nobody_gives_time_out():
    cluster, _ = filled()
    for lane in (0, 2):
        cluster.pause(lane)
    outcomes = begin(cluster, stored(cluster))
    assert not cluster.driver(1).rests
    cluster.run(5.5)
    assert [type(each) for each in outcomes] == [RequestTimedOut]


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
    say(cluster, other, runs=False)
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
