"""What the voters do for a member without a vote beside its calls: they check its state, and tell
it of leases. While nothing happens it does not keep them awake."""

import pytest

from racos.core.messages import Beat
from racos.mvcc.command import LeaseGrant, Put
from racos.node.driver import Driver
from racos.node.integrity.index_check import Rereading
from racos.node.peers.state_transfer import Receiver
from tests.node.test_proof import spoil, spoil_state, told
from tests.node.test_relay import with_one_more


def is_rid_of_it(cluster, id_):
    return cluster.driver(id_).proof.proven and cluster.value(id_, b"odd") is None


@pytest.mark.parametrize("wants_vote", [True, False])
@pytest.mark.parametrize("voters", [1, 3])
def test_a_state_that_goes_wrong_while_it_runs_is_replaced(voters, wants_vote):
    cluster, spare = with_one_more(voters, wants_vote=wants_vote)
    cluster.do(1, Put(b"a", b"right"))
    cluster.run(0.2)
    spoil_state(cluster, spare)
    assert cluster.run(3.0, lambda: is_rid_of_it(cluster, spare))
    assert cluster.value(spare, b"a") == b"right"
    assert told(cluster, "differ") == told(cluster, f"m{spare} state.wrong") != []


@pytest.mark.slow
@pytest.mark.parametrize("voters", [1, 3])
def test_an_index_that_does_not_add_up_is_replaced(voters):
    cluster, spare = with_one_more(voters)
    cluster.do(1, Put(b"a", b"right"))
    cluster.run(1.0)
    spoil(cluster.members[spare].shelf, b"a")
    assert cluster.run(10.0, lambda: told(cluster, "does not add up"))
    assert cluster.run(3.0, lambda: is_rid_of_it(cluster, spare))
    assert cluster.value(spare, b"a") == b"right"


def test_beside_one_voter_it_shows_nothing_before_they_have_compared():
    cluster, spare = with_one_more(1)
    cluster.crash(spare)
    cluster.start(spare)
    assert not cluster.driver(spare).proof.is_readable(cluster.now)
    assert cluster.run(0.2, lambda: cluster.driver(spare).proof.proven)


def test_without_that_voter_a_state_that_was_proven_can_be_read():
    cluster, spare = with_one_more(1)
    cluster.run(1.0)
    cluster.crash(1)
    cluster.crash(spare)
    cluster.start(spare)
    cluster.run(2.1)
    proof = cluster.driver(spare).proof
    assert (proof.is_readable(cluster.now), proof.proven) == (True, False)


@pytest.mark.slow
def test_it_makes_no_majority_with_a_voter_that_is_wrong_alike():
    cluster, spare = with_one_more(3)
    cluster.split(1, 2)
    cluster.split(1, 3)
    cluster.run(0.5)
    for id_ in (1, spare):
        cluster.driver(id_).store.apply(Put(b"odd", b""))
    assert cluster.run(3.0, lambda: is_rid_of_it(cluster, spare))
    assert not told(cluster, "wrong_lanes")


@pytest.mark.slow
def test_it_keeps_its_state_if_a_voter_is_wrong():
    cluster, spare = with_one_more(3)
    driver = cluster.driver(spare)
    cluster.split(1, 2)
    cluster.split(1, 3)
    spoil_state(cluster, 1)
    assert cluster.run(3.0, lambda: driver.proof.comparison.wrong_lanes == 1)
    cluster.heal()
    assert cluster.run(6.0, lambda: not driver.proof.comparison.wrong_lanes)
    assert cluster.driver(spare) is driver
    assert is_rid_of_it(cluster, 1)


@pytest.mark.slow
@pytest.mark.parametrize("voters", [1, 3])
def test_after_it_was_cut_off_leases_have_the_time_that_the_voters_give_them(voters):
    cluster, spare = with_one_more(voters)
    cluster.do(1, LeaseGrant(7, 60))
    cluster.run(0.2)
    for id_ in cluster.voters(1):
        cluster.split(id_, spare)
    cluster.run(1.5)
    cluster.heal()
    cluster.run(0.8)
    here, there = (cluster.driver(id_).leases.info(7).remaining for id_ in (spare, 1))
    assert here == pytest.approx(there, abs=0.2)


def test_its_signs_of_life_wake_no_voter_unless_it_has_moved_on(monkeypatch):
    cluster, spare = with_one_more(1)
    wakes, on_frame = [], Driver.on_frame

    def noted(driver, *frame):
        is_worth_it = on_frame(driver, *frame)
        if driver.votes:
            wakes.append(is_worth_it)

    monkeypatch.setattr(Driver, "on_frame", noted)
    cluster.run(4.0)
    assert len(wakes) > 40
    assert sum(wakes) == 2, "to compare states"
    for frontier, is_news in ((1000, True), (1000, False), (1001, True)):
        cluster.driver(spare).tell(0, Beat(0, frontier, 0, 0, back=False))
        cluster.step()
        assert wakes[-1] == is_news


@pytest.mark.slow
def test_a_change_of_the_voters_does_not_show_an_index_that_was_found_wrong(monkeypatch):
    cluster, _ = with_one_more(3)
    cluster.do(1, Put(b"a", b"right"))
    cluster.run(1.0)
    with monkeypatch.context() as patch:
        patch.setattr(Receiver, "replace", lambda *_: None)
        spoil(cluster.members[2].shelf, b"a")
        assert cluster.run(10.0, lambda: told(cluster, "does not add up"))
        patch.setattr(Rereading, "tick", lambda *_: True)  # as if the index were large
        cluster.add(1)
        assert cluster.run(10.0, lambda: cluster.driver(2).generation)
        assert not cluster.run(2.5, lambda: cluster.driver(2).proof.is_readable(cluster.now))
    assert cluster.run(10.0, lambda: cluster.driver(2).proof.proven)
    assert cluster.value(2, b"a") == b"right"
