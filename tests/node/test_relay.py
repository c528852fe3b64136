"""A member that waits for its vote takes writes and linearizable reads: a voter makes them."""

import pytest

from racos.errors import NotForLearner, RequestTimedOut, ServerStopped
from racos.mvcc.command import DeleteRange, LeaseGrant, LeaseRevoke, Put, Range, Txn
from racos.mvcc.errors import LeaseNotFound
from racos.mvcc.members.commands import MemberLeave, MemberPromote
from racos.mvcc.members.errors import TooFewMembers
from racos.node.growth.deputy import Deputy
from racos.node.peers import wire
from racos.node.peers.relay_messages import TAG_BYTES, ReadAnswer, ReadAsk, Relayed
from racos.pb import batch_pb2 as pb
from tests.node.cluster import Outcome
from tests.node.growing import Growing
from tests.node.test_growing import agreed
from tests.node.test_puts_together import Together, puts


def with_one_more(voters, **options):
    cluster = Growing(voters)
    cluster.without_pairs.add(2)  # or the second member would soon have a vote
    spare = cluster.add(1, **options)
    assert cluster.run(5.0, lambda: cluster.driver(spare).proof.proven)
    cluster.run(0.5)
    assert not cluster.driver(spare).votes
    return cluster, spare


def at_once(cluster, outcome):
    """Its result, for which no time may pass."""
    for _ in range(100):
        cluster.step()
    assert outcome.done()
    assert outcome.error is None
    return outcome.result


def sent_batch(cluster, spare, command):
    """Its outcome, and the frame in which it is on its way now."""
    outcome = cluster.submit(spare, command)
    cluster.driver(spare).turn()
    (frame,) = [each for each in cluster.flight if each[0] == spare and each[3]]
    return outcome, frame


def version(cluster, key, id_=1):
    return sum([kv.version for kv in cluster.driver(id_).store.range(Range(key)).kvs])


@pytest.mark.parametrize("voters", [1, 3])
def test_its_writes_have_the_results_that_a_voter_gives(voters):
    cluster, spare = with_one_more(voters)
    large = b"x" * 5000
    first = cluster.do(spare, Put(b"a", large))
    cluster.run(0.1)
    assert {cluster.value(each.id, b"a") for each in cluster.alive()} == {large}
    assert cluster.driver(1).store.usage.coded_bytes == len(large)
    read, put = cluster.do(spare, Txn((), (Range(b"a"), Put(b"b", b"small")), ())).responses
    assert (read.kvs[0].mod_revision, put.revision) == (first.revision, first.revision + 1)
    assert cluster.do(spare, DeleteRange(b"a", b"c")).deleted == 2
    with pytest.raises(LeaseNotFound):
        cluster.do(spare, Put(b"a", b"", lease=7))
    together = Together(3)
    cluster.driver(spare).submit_all(puts(b"xyz"), together)
    assert cluster.run(1.0, together.done)
    assert [each.get().revision - first.revision for each in together.each] == [3, 4, 5]


def test_nothing_waits_for_a_timer():
    cluster, spare = with_one_more(1)
    for number in range(5):
        at_once(cluster, cluster.submit(spare, Put(b"a", b"%d" % number)))
        at_once(cluster, cluster.submit(1, Put(b"b", b"%d" % number)))
        at_once(cluster, cluster.read(spare))
        assert cluster.value(spare, b"b") == b"%d" % number


def test_its_watchers_hear_of_each_write_at_once():
    cluster, spare = with_one_more(1)
    cluster.driver(spare).listen(True)
    for _ in range(5):
        revision = at_once(cluster, cluster.submit(1, Put(b"a", b""))).revision
        assert cluster.driver(spare).store.revision == revision


def test_so_do_watchers_that_were_there_before_its_driver():
    """As when it has taken a state, or the number of votes has changed."""
    cluster = Growing()
    cluster.watched.add(2)
    cluster.without_pairs.add(2)
    spare = cluster.add(1)
    cluster.run(1.5)
    for _ in range(5):
        revision = at_once(cluster, cluster.submit(1, Put(b"a", b""))).revision
        assert cluster.driver(spare).store.revision == revision


def test_who_waits_for_a_batch_is_told_when_the_member_stops():
    cluster, spare = with_one_more(1)
    outcome, _ = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.driver(spare).stop(ServerStopped())
    assert isinstance(outcome.error, ServerStopped)


def test_a_write_that_has_timed_out_is_not_proposed_again():
    cluster, spare = with_one_more(3)
    outcome, (_, deputy, *_) = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.step()  # it is proposed, and nobody hears of that
    cluster.flight.clear()
    for other in {1, 2, 3} - {deputy}:
        cluster.split(deputy, other)
    cluster.do(deputy % 3 + 1, Put(b"b", b""))  # the others go on, and give its slot up
    cluster.run(3.0)
    assert isinstance(outcome.error, RequestTimedOut)
    cluster.heal()
    cluster.run(3.0)
    cluster.do(deputy, Put(b"b", b""))
    assert version(cluster, b"a", deputy) == 0


def test_its_read_has_what_the_voter_that_it_asks_has_missed():
    cluster, spare = with_one_more(3)
    for pair in ((1, 2), (1, 3), (spare, 2), (spare, 3)):
        cluster.split(*pair)
    cluster.do(2, Put(b"a", b"new"))
    read = cluster.read(spare)
    assert not cluster.run(1.0, read.done)
    cluster.heal()
    assert cluster.run(1.0, read.done)
    assert (read.error, cluster.value(spare, b"a")) == (None, b"new")


def test_it_keeps_a_lease_alive():
    cluster, spare = with_one_more(3)
    cluster.do(spare, LeaseGrant(7, 2))

    def keep_alive():
        outcome = Outcome()
        cluster.driver(spare).leases.keep_alive(7, outcome)
        cluster.run(0.7)
        return outcome.get()

    assert [keep_alive() for _ in range(6)] == [2] * 6
    cluster.do(1, LeaseRevoke(7))
    assert keep_alive() == 0


def test_a_batch_that_arrives_twice_is_applied_once():
    cluster, spare = with_one_more(1)
    outcome, frame = sent_batch(cluster, spare, Put(b"a", b""))
    at_once(cluster, outcome)
    cluster.flight.append(frame)
    cluster.run(0.5)
    cluster.crash(1)
    cluster.start(1)
    cluster.run(1.0)
    cluster.flight.append(frame)
    cluster.do(spare, Put(b"b", b""))
    assert version(cluster, b"a") == 1


def test_an_equal_write_of_another_member_is_not_taken_for_its_own():
    cluster, spare = with_one_more(1)
    outcome, frame = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.flight.remove(frame)
    first = cluster.do(1, Put(b"a", b""))
    assert not cluster.run(0.2, outcome.done)
    cluster.flight.append(frame)
    assert at_once(cluster, outcome).revision == first.revision + 1


def test_a_write_whose_voter_dies_is_not_made_again():
    cluster, spare = with_one_more(3)
    outcome, (_, deputy, *_) = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.crash(deputy)
    later = cluster.submit(spare, Put(b"b", b""))
    assert cluster.run(0.5, later.done)
    assert cluster.run(1.2, outcome.done)
    assert (later.error, type(outcome.error)) == (None, RequestTimedOut)
    assert version(cluster, b"a", spare) == 0


@pytest.mark.parametrize("lonely", [1, 2, 3])
def test_it_turns_from_a_voter_without_a_majority_to_another(lonely):
    cluster, spare = with_one_more(3)
    for other in {1, 2, 3} - {lonely}:
        cluster.split(lonely, other)
    read = cluster.read(spare)
    assert cluster.run(0.5, read.done)
    assert read.error is None
    cluster.do(spare, Put(b"a", b""))
    cluster.heal()
    cluster.run(1.0)
    assert version(cluster, b"a") == 1


@pytest.mark.parametrize("lonely", [1, 2, 3])
def test_a_write_that_is_declined_goes_to_another_voter(lonely):
    cluster, spare = with_one_more(3)
    for other in {1, 2, 3} - {lonely}:
        cluster.split(lonely, other)
    assert cluster.do(spare, Put(b"a", b"")).revision == 2


@pytest.mark.slow
def test_a_write_that_is_declined_again_and_again_is_sent_ever_more_rarely(monkeypatch):
    cluster, spare = with_one_more(3)
    sent, on_message = [], Deputy.on_message

    def noted(deputy, peer, message, now):
        sent.append(now)
        on_message(deputy, peer, message, now)

    monkeypatch.setattr(Deputy, "on_message", noted)
    for _ in range(2):
        for pair in ((1, 2), (1, 3), (2, 3)):
            cluster.split(*pair)
        sent.clear()
        outcome = cluster.submit(spare, Put(b"a", b""))
        cluster.run(1.4)
        assert len(sent) <= 12
        assert sent[1] - sent[0] < 0.02
        cluster.heal()
        assert cluster.run(0.3, outcome.done)
        assert outcome.error is None


def test_a_write_that_has_missed_its_generation_is_made_in_the_next():
    cluster, spare = with_one_more(1)
    outcome, frame = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.flight.remove(frame)
    assert cluster.run(1.5, agreed(cluster, 1, spare, cluster.add(1))), cluster.describe()
    cluster.flight.append(frame)
    cluster.run(0.2)
    assert (outcome.get().revision, version(cluster, b"a")) == (2, 1)


def test_a_deputy_answers_no_read_that_has_waited_for_the_next_generation():
    """It would name a place in the old one, below what was written since."""
    cluster, spare = with_one_more(1)
    cluster.add(1)
    old, told = cluster.driver(1), []
    while not old.succession.end:
        cluster.now += 0 if cluster.step() else 0.005
    old.tell = lambda _peer, message: told.append(message)
    old.deputy.on_message(1, ReadAsk(77), cluster.now)
    assert cluster.run(3.0, agreed(cluster, 1, spare, 3))
    cluster.run(0.5)
    assert 77 not in [each.number for each in told if isinstance(each, ReadAnswer)]


def test_it_refuses_nothing_while_it_gets_its_vote():
    cluster, spare = with_one_more(1)
    cluster.add(1)
    for _ in range(2000):
        if cluster.driver(spare).succession.is_closing:
            break
        cluster.now += 0 if cluster.step() else 0.005
    assert cluster.driver(spare).succession.is_closing
    assert cluster.do(spare, Put(b"a", b"")).revision == 2


def test_a_learner_takes_writes_once_it_is_promoted():
    cluster, spare = with_one_more(1, wants_vote=False)
    with pytest.raises(NotForLearner):
        cluster.do(spare, Put(b"a", b""))
    cluster.do(1, MemberPromote(spare))
    cluster.run(0.2)
    assert cluster.do(spare, Put(b"a", b"")).revision == 2


def test_beside_voters_of_an_earlier_version_it_sends_its_clients_away():
    cluster, spare = with_one_more(1)
    cluster.driver(spare).on_messages(0, [wire.Hello("old", (), life=0)])
    assert isinstance(cluster.read(spare).error, NotForLearner)


CODED = pb.Batch(commands=[pb.Command(put={"key": b"a", "coded": {"length": 99}})])
CHANGE = pb.Batch(commands=[pb.Command(lane_off={"lane": 0})])


@pytest.mark.parametrize(
    "descriptor", [b"", b"\x0a\xff", CODED.SerializeToString(), CHANGE.SerializeToString()]
)
def test_a_batch_that_makes_no_sense_is_not_proposed(descriptor):
    cluster, _ = with_one_more(1)
    driver = cluster.driver(1)
    frame = wire.encode([Relayed(driver.deputy.life, bytes(TAG_BYTES), descriptor)])
    with pytest.raises(wire.WireError):
        driver.on_frame(1, *frame)
    assert cluster.do(1, Put(b"a", b"")).revision == 2


def test_the_only_vote_is_handed_over_with_all_values():
    cluster, spare = with_one_more(1)
    cluster.do(1, Put(b"a", b"x" * 5000))
    with pytest.raises(TooFewMembers):  # as in the logs of earlier versions
        cluster.do(spare, MemberLeave(1))
    cluster.do(spare, MemberLeave(1, hands_over=True))
    assert cluster.run(5.0, agreed(cluster, spare)), cluster.describe()
    cluster.crash(spare)
    cluster.start(spare)
    assert cluster.do(spare, Put(b"b", b"")).revision == 3
    assert cluster.value(spare, b"a") == b"x" * 5000


def test_the_only_vote_stays_while_nobody_can_take_it():
    cluster, spare = with_one_more(1, wants_vote=False)
    with pytest.raises(TooFewMembers):
        cluster.do(1, MemberLeave(1, hands_over=True))
    cluster.crash(spare)
    cluster.do(1, MemberPromote(spare))
    cluster.do(1, MemberLeave(1, hands_over=True))
    cluster.run(2.0)
    assert cluster.do(1, Put(b"a", b"")).revision == 2
    cluster.start(spare)
    assert cluster.run(5.0, agreed(cluster, spare)), cluster.describe()
    assert version(cluster, b"a", spare) == 1


def longest_waits(cluster, clients, seconds=0.3):
    """By member, of so many clients each that put again and again. A frame takes a millisecond."""
    calls = {(id_, each): None for id_, count in clients.items() for each in range(count)}
    longest = dict.fromkeys(clients, 0.0)
    for step in range(round(seconds * 1000)):
        for (id_, each), call in calls.items():
            if call is not None and not call[0].done():
                longest[id_] = max(longest[id_], cluster.now - call[1])
            elif call is not None or each % 2 * 2 <= step:  # they begin in two groups
                assert call is None or call[0].get()
                put = Put(b"%d" % each, b"")
                calls[id_, each] = cluster.submit(id_, put), cluster.now
        cluster.step()
        cluster.now += 0.001
    return longest


@pytest.mark.slow
@pytest.mark.parametrize("in_flight", [4, 1], ids=["paced", "full"])
def test_the_voters_own_clients_take_turns_with_its_batches(in_flight):
    cluster, spare = with_one_more(3)
    _, (_, deputy, *_) = sent_batch(cluster, spare, Put(b"a", b""))
    batcher = cluster.driver(deputy).batcher
    batcher.limits = batcher.limits._replace(in_flight=in_flight)
    longest_waits(cluster, {deputy: 20}, 0.1)
    longest = longest_waits(cluster, {deputy: 20, spare: 8})
    assert max(longest.values()) < 0.015


def test_it_syncs_rarely_as_nobody_counts_on_its_disk():
    cluster, spare = with_one_more(1)
    log = cluster.driver(spare).log
    durable = log.durable_sequence
    for _ in range(5):
        at_once(cluster, cluster.submit(spare, Put(b"a", b"")))
    assert log.durable_sequence == durable
    cluster.run(0.06)
    assert log.durable_sequence == log.last_sequence > durable


def test_its_batch_does_not_wait_for_own_clients_that_have_gone():
    cluster, spare = with_one_more(1)
    deputy = cluster.driver(1)
    for key in (b"a", b"b"):
        _, (*_, header, blobs) = sent_batch(cluster, spare, Put(key, b""))
        cluster.flight.clear()
        deputy.on_frame(1, header, blobs)
    cluster.submit(1, Put(b"gone", b"")).set_exception(RequestTimedOut())
    deputy.turn()
    assert not deputy.batcher.has_work


def test_own_commands_that_it_has_passed_share_its_sync():
    cluster, spare = with_one_more(1)
    longest_waits(cluster, {1: 20}, 0.05)
    cluster.run(0.1)
    deputy = cluster.driver(1)
    deputy.batcher.pacing.decided(0.1)  # rounds take time, so their ends are waited for
    _, (*_, header, blobs) = sent_batch(cluster, spare, Put(b"a", b""))
    cluster.submit(1, Put(b"own", b""))
    deputy.on_frame(1, header, blobs)
    deputy.turn()
    assert not deputy.batcher.has_work
