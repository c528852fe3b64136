"""Puts that come together wait as one, and each comes to what it would have come to alone."""

import pytest

from cluster.spec import lay_out
from racos.erasure.codec import Codec
from racos.errors import NotForLearner, RequestTimedOut, ServerStopped, TooManyRequests, Unavailable
from racos.mvcc.command import DeleteRange, LeaseGrant, LeaseRenew, Put, PutResult, Range
from racos.node.node import Node
from racos.node.requests.batch_codec import BatchEncoder
from racos.node.requests.batcher import Batcher, Limits
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from tests.node.cluster import Cluster, Outcome
from tests.node.growing import Growing
from tests.node.test_rest import fail


class Together:
    """Several that wait as one."""

    def __init__(self, count):
        self.each = [Outcome() for _ in range(count)]
        self.is_whole = True

    def apart(self):
        self.is_whole = False
        return self.each

    def leave(self, place):
        self.apart()[place].set_exception(ConnectionResetError())

    def done(self):
        return all(each.done() for each in self.each)

    def set_result(self, first):
        for revision, each in enumerate(self.each, first.revision):
            if not each.done():
                each.set_result(PutResult(revision, None))

    def set_exception(self, error):
        for each in self.each:
            if not each.done():
                each.set_exception(error)


def puts(names, size=1):
    return [Put(bytes([name]), bytes([name]) * size) for name in names]


def keys_of(proposal):
    return b"".join(put.key for put in proposal.prepared.commands)


def batcher_with(**limits):
    return Batcher(BatchEncoder(Codec(2, 3), 64), Limits(**limits))


def test_renewals_pass_a_full_queue_and_keep_nobody_in_it_beyond_the_deadline():
    batcher = batcher_with(batch_commands=2, waiting_commands=2, request_seconds=7.0)
    together, renewal = Together(2), Outcome()
    batcher.add_all(puts(b"ab"), together, 0.0)
    batcher.add(LeaseRenew((5,)), renewal, 3.0)
    batcher.expire(7.0)
    assert together.done()
    assert not renewal.done()
    assert len(batcher) == 1
    batcher.expire(10.0)
    assert isinstance(renewal.error, RequestTimedOut)


def revisions(cluster, lane=0):
    kvs = cluster.driver(lane).store.range(Range(b"a", b"z")).kvs
    return {kv.key: kv.mod_revision for kv in kvs}


@pytest.mark.parametrize("size", [1, 1000, 20_000])
@pytest.mark.parametrize(
    "between", [Put(b"x", b"1"), Put(b"x", b"1", prev_kv=True), DeleteRange(b"a"), LeaseGrant(5, 9)]
)
def test_each_is_told_its_own_revision(between, size):
    cluster = Cluster(3, 1, 2)
    cluster.run(0.2)
    first, second = Together(3), Together(2)
    cluster.driver(0).submit_all(puts(b"abc", size), first)
    other = cluster.submit(0, between)
    cluster.driver(0).submit_all(puts(b"de", size), second)
    cluster.run(0.2)
    assert first.is_whole
    assert second.is_whole
    assert other.get().revision == (4 if isinstance(between, LeaseGrant) else 5)
    told = [each.get().revision for each in first.each + second.each]
    for lane in cluster.alive():
        assert [revisions(cluster, lane)[bytes([key])] for key in b"bcde"] == told[1:]
    assert cluster.value(1, b"e") == b"e" * size


def test_who_has_left_before_they_are_proposed_is_left_out():
    batcher, together = batcher_with(), Together(3)
    batcher.add_all(puts(b"abc"), together, 0.0)
    together.leave(1)
    proposal = batcher.next()
    assert keys_of(proposal) == b"ac"
    assert list(proposal.replies) == together.each[::2]
    assert (len(batcher), batcher.waiting_bytes) == (0, 0)


def test_who_has_left_is_not_proposed_again():
    batcher, together = batcher_with(), Together(3)
    batcher.add_all(puts(b"abc"), together, 0.0)
    batcher.put_back(batcher.next())
    together.leave(0)
    proposal = batcher.next()
    assert keys_of(proposal) == b"bc"
    assert list(proposal.replies) == together.each[1:]


@pytest.mark.parametrize("limit", [{"batch_commands": 4}, {"batch_bytes": 4 * 34}])
def test_a_batch_is_no_larger_for_them(limit):
    batcher, first, second = batcher_with(**limit), Together(3), Together(3)
    batcher.add_all(puts(b"abc"), first, 0.0)
    batcher.add_all(puts(b"def"), second, 1.0)
    assert len(batcher) == 6
    one = batcher.next()
    assert len(batcher) == 2
    other = batcher.next()
    assert (keys_of(one), keys_of(other)) == (b"abcd", b"ef")
    assert [one.replies[-1], *other.replies] == second.each
    assert (one.deadline, other.deadline) == (7.0, 8.0)


@pytest.mark.parametrize("limit", [{"waiting_commands": 4}, {"waiting_bytes": 4 * 34}])
def test_those_for_which_the_queue_has_no_room_are_refused(limit):
    batcher, second = batcher_with(**limit), Together(3)
    batcher.add_all(puts(b"abc"), Together(3), 0.0)
    batcher.add_all(puts(b"def"), second, 0.0)
    assert [each.done() for each in second.each] == [False, True, True]
    with pytest.raises(TooManyRequests):
        second.each[1].get()
    assert keys_of(batcher.next()) == b"abcd"


def test_they_time_out():
    batcher, together = batcher_with(), Together(3)
    batcher.add_all(puts(b"abc"), together, 0.0)
    batcher.expire(7.0)
    with pytest.raises(RequestTimedOut):
        together.each[2].get()
    assert (len(batcher), batcher.waiting_bytes, batcher.next()) == (0, 0, None)


def test_they_go_on_waiting_when_the_number_of_members_changes():
    old, new, first = batcher_with(), batcher_with(batch_commands=2), Together(3)
    old.add_all(puts(b"abc"), first, 0.0)
    old.put_back(old.next())
    old.add_all(puts(b"de"), Together(2), 0.0)
    new.inherit(old)
    assert (len(old), len(new)) == (0, 5)
    proposals = [new.next() for _ in range(3)]
    assert list(map(keys_of, proposals)) == [b"ab", b"cd", b"e"]
    assert [*proposals[0].replies, proposals[1].replies[0]] == first.each
    assert len(new) == 0


def test_reads_that_wait_as_one_count_as_many():
    """A member that is mostly read from leaves its syncs to a thread."""
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"k", b"v"))
    read = Outcome()
    cluster.driver(0).read_all(1, read)
    cluster.run(0.1)
    assert not cluster.driver(0).batcher.pacing.is_mostly_read
    read = Outcome()
    cluster.driver(0).read_all(30, read)
    cluster.run(0.1)
    assert read.done()
    assert read.error is None
    assert cluster.driver(0).batcher.pacing.is_mostly_read


@pytest.mark.slow
async def test_a_node_shows_no_keys_of_a_state_that_is_not_proven_and_ends_who_waits(tmp_path):
    spec = lay_out(3, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    waiting = [Together(2) for _ in range(4)]
    async with Node(config, identify(config), fail) as node:  # the others never come
        for read in (lambda: node.range(Range(b"a")), lambda: node.present([b"a"])):
            with pytest.raises(Unavailable):
                read()
        node.submit_all(puts(b"ab"), waiting[0])
        node.read_all(2, waiting[1])
    node.submit_all(puts(b"ab"), waiting[2])
    node.read_all(2, waiting[3])
    assert {type(each.error) for together in waiting for each in together.each} == {ServerStopped}


def test_a_learner_refuses_them():
    cluster = Growing()
    second = cluster.add(1, wants_vote=False)
    cluster.run(1.0)
    written, read = Together(2), Together(2)
    cluster.driver(second).submit_all(puts(b"ab"), written)
    cluster.driver(second).read_all(2, read)
    assert {type(each.error) for each in written.each + read.each} == {NotForLearner}
