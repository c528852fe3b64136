"""A cluster grows and shrinks, and writes go on all the time."""

import asyncio
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import grpc
import pytest

from cluster.members import add, remove, replace
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from racos.node.growth.guests import AWAY_SECONDS
from tests.compat.endpoints import channel
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.history import Operation, Outcome
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.verify import assert_sound

pytestmark = [pytest.mark.process, pytest.mark.slow]
_CODED = Mix(gets=0, swaps=0, deletes=0, sizes=(256, 64 << 10), keys=300)


@pytest.fixture
def one() -> Iterator[LocalCluster]:
    """A single node, started and ready."""
    with LocalCluster(1) as cluster:
        yield cluster
        assert_healthy(cluster)


async def test_one_to_five_and_back_without_a_failed_write(one: LocalCluster) -> None:
    operations: list[Operation] = []
    async with Load({"n1": one.endpoint("n1")}, operations=operations) as load:
        await load.more_puts(30, ("n1",), PATIENCE)
        since = time.monotonic_ns()
        for _ in range(2):
            await asyncio.to_thread(add, one, 2, PATIENCE)
            await load.more_puts(30, ("n1",), PATIENCE)
        assert one.figure("n1", "racos_voters") == 5
        for name in ("n5", "n4", "n3", "n2"):
            await asyncio.to_thread(remove, one, name, PATIENCE)
            await load.more_puts(30, ("n1",), PATIENCE)
        assert one.figure("n1", "racos_voters") == 1
        gap = load.gap_ms(since)
    assert_all_acknowledged(operations)
    await assert_sound(one, operations)
    print(f"{len(operations)} operations, longest gap {gap:.0f} ms")


async def test_values_survive_dead_members_after_each_change(one: LocalCluster) -> None:
    """As many as the cluster tolerates: those of before at once, those of now when all is coded
    for the new number."""
    operations: list[Operation] = []

    async def changed(change: Callable[[], object], dead: Sequence[str], what: str) -> None:
        begun, written = time.monotonic(), written_bytes(one)
        async with Load({"n1": one.endpoint("n1")}, mix=_CODED, operations=operations) as load:
            await load.more_puts(200, ("n1",), PATIENCE)
            await asyncio.to_thread(change)
            voting = time.monotonic()
            await load.more_puts(30, ("n1",), PATIENCE)
        await assert_sound_without(dead[: len(dead) // 2])
        await asyncio.to_thread(wait_until_coded, one)
        coded = time.monotonic()
        moved = (written_bytes(one) - written) / 2**20
        await assert_sound_without(dead)
        print(f"{what}: {voting - begun:.1f} s, coded after {coded - begun:.1f} s, {moved:.0f} MiB")

    async def assert_sound_without(dead: Sequence[str]) -> None:
        for name in dead:
            one.kill(name)
        await assert_sound(one, operations, [name for name in one.names if name not in dead])
        for name in dead:
            one.start(name)
        await asyncio.to_thread(one.wait_ready, PATIENCE)

    await changed(lambda: add(one, 2, PATIENCE), ["n3"], "1 to 3")
    await changed(lambda: add(one, 2, PATIENCE), ["n2", "n4"], "3 to 5")
    await changed(lambda: [remove(one, name, PATIENCE) for name in ("n5", "n4")], ["n2"], "5 to 3")
    assert one.figure("n1", "racos_voters") == 3
    assert_all_acknowledged(operations)


async def test_the_last_member_goes_on_when_those_before_it_leave() -> None:
    """It gets another place, below the new number of members."""
    with LocalCluster(5) as cluster:
        for name in ("n2", "n3"):
            await asyncio.to_thread(remove, cluster, name, PATIENCE)
        async with Load({"n5": cluster.endpoint("n5")}) as load:
            await load.more_puts(30, ("n5",), PATIENCE)
        assert cluster.figure("n5", "racos_voters") == 3
        assert_healthy(cluster)


@pytest.mark.parametrize("founders", [1, 5])
def test_a_founder_that_loses_its_directory_after_a_change_is_rebuilt(founders: int) -> None:
    with LocalCluster(founders) as cluster:
        if founders == 1:
            add(cluster, 2, PATIENCE)
        for name in cluster.names[3:]:
            remove(cluster, name, PATIENCE)
        cluster.wait_ready(PATIENCE)
        cluster.kill("n1")
        shutil.rmtree(cluster.data_path("n1"))
        cluster.start("n1")
        cluster.wait_ready(PATIENCE)
        assert cluster.figure("n1", "racos_voters") == 3


def test_a_member_that_is_asked_to_remove_itself_answers() -> None:
    """It may hear from the others that it has left before it has applied that."""
    with LocalCluster(5) as cluster:
        for name in ("n1", "n2", "n3", "n4"):
            with channel(cluster.endpoint(name)) as to:
                stub = rpc_pb2_grpc.ClusterStub(to)
                own = stub.MemberList(pb.MemberListRequest(linearizable=True)).header.member_id
                answer = stub.MemberRemove(pb.MemberRemoveRequest(ID=own), timeout=PATIENCE)
            assert own not in [member.ID for member in answer.members]


def test_a_member_that_was_removed_sends_its_clients_away_at_once(three: LocalCluster) -> None:
    """It stays for a moment, and would refuse each call of those who use all members in turn."""
    options, failed = [("grpc.lb_policy_name", "round_robin")], []
    log = three.log_path("n3")
    with grpc.insecure_channel(f"ipv4:{','.join(three.endpoints())}", options) as to:
        put, served = partial(rpc_pb2_grpc.KVStub(to).Put, pb.PutRequest(key=b"k"), PATIENCE), set()
        while len(served) < 3:
            served.add(put().header.member_id)
        with ThreadPoolExecutor() as pool:
            removal = pool.submit(remove, three, "n3", PATIENCE)
            while not removal.done():
                try:
                    put()
                except grpc.RpcError as error:
                    failed.append(error.details())
        removal.result()
    assert failed.count("etcdserver: server stopped") <= 3
    assert "n3: stopped: this member was removed" in log.read_text()


def test_a_member_that_leaves_after_it_was_listed_has_left(
    three: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As one does that was asked to leave before, and was needed until just now."""
    removed = []

    class Late(rpc_pb2_grpc.ClusterStub):
        def __init__(self, channel):
            super().__init__(channel)
            once = self.MemberRemove

            def twice(request, **options):
                once(request, **options)
                removed.append(request.ID)
                return once(request, **options)

            self.MemberRemove = twice

    monkeypatch.setattr(rpc_pb2_grpc, "ClusterStub", Late)
    three.kill("n3")
    replace(three, "n3")
    three.wait_ready(PATIENCE)
    remove(three, "n3", PATIENCE)
    assert len(set(removed)) == 2
    assert list(three.names) == ["n1", "n2"]


def assert_all_acknowledged(operations: Sequence[Operation]) -> None:
    failed = [each for each in operations if each.outcome is not Outcome.OK]
    assert not failed, (len(failed), failed[0], failed[-1])


def wait_until_coded(cluster: LocalCluster) -> None:
    """For the present number of votes."""
    deadline = time.monotonic() + PATIENCE
    while any(cluster.figure(name, "racos_values_to_recode") != 0 for name in cluster.names):
        assert time.monotonic() < deadline
        time.sleep(0.1)


def written_bytes(cluster: LocalCluster) -> float:
    """By all logs so far."""
    metric = "racos_log_written_bytes_total"
    return sum([cluster.figure(name, metric) or 0 for name in cluster.names])


def test_members_that_know_an_earlier_code_are_let_in() -> None:
    """With five votes it is 3; one member was away meanwhile, and the flags still say 2."""
    with LocalCluster(3, flags=["--data-fragments=2"]) as cluster:
        cluster.kill("n3")
        add(cluster, 2, PATIENCE)
        cluster.start("n3")
        cluster.wait_ready(PATIENCE)
        cluster.kill("n1")
        replace(cluster, "n1")
        cluster.wait_ready(PATIENCE)
        assert_healthy(cluster)


def test_only_who_was_added_as_a_learner_is_one_to_prometheus(one: LocalCluster) -> None:
    add(one, 3, PATIENCE)
    name = one.add()
    with channel(one.endpoint("n2")) as to:
        stub = rpc_pb2_grpc.ClusterStub(to)
        request = pb.MemberAddRequest(peerURLs=[one.peer_url(name)], isLearner=True)
        id_ = stub.MemberAdd(request, timeout=PATIENCE).member.ID
        one.start(name)
        wait_until(lambda: "ready to serve" in one.log_path(name).read_text(), "the learner")
        assert [one.figure(name, "etcd_server_is_learner") for name in one.names] == [0] * 4 + [1]
        assert sum([one.figure(name, "racos_votes") for name in one.names]) == 3
        stub.MemberPromote(pb.MemberPromoteRequest(ID=id_), timeout=PATIENCE)
    one.wait_ready(PATIENCE)
    assert [one.figure(name, "etcd_server_is_learner") for name in one.names] == [0] * 5


async def test_each_new_member_serves_before_the_next_one_comes(one: LocalCluster) -> None:
    """As kubeadm and operators add them. Clients stay at the second one throughout."""
    operations: list[Operation] = []
    await asyncio.to_thread(add, one, 1, PATIENCE)
    async with Load({n: one.endpoint(n) for n in one.names}, operations=operations) as load:
        await load.more_puts(100, ("n1", "n2"), PATIENCE)
        for _ in range(2):
            await asyncio.to_thread(add, one, 1, PATIENCE)
            await load.more_puts(30, ("n1", "n2"), PATIENCE)
    assert_all_acknowledged(operations)
    assert one.figure("n4", "racos_votes") == 0
    assert "no copy to count on" in one.log_path("n4").read_text()
    async with Load({"n4": one.endpoint("n4")}, operations=operations) as load:
        for name in ("n1", "n2", "n3"):  # one of them is its deputy
            one.kill(name)
            await load.more_puts(50, ("n4",), PATIENCE)
            one.start(name)
            await asyncio.to_thread(one.wait_ready, PATIENCE)
    await assert_sound(one, operations)


async def test_a_single_member_is_replaced_while_it_serves(one: LocalCluster) -> None:
    """As an operator rolls a cluster of one: the new member first, then away with the old one."""
    operations: list[Operation] = []
    for old, new in (("n1", "n2"), ("n2", "n3")):
        await asyncio.to_thread(add, one, 1, PATIENCE)
        log = one.log_path(new).read_text()
        assert "ready to serve" not in log.partition("state.taken")[0]
        async with Load({new: one.endpoint(new)}, mix=_CODED, operations=operations) as load:
            await load.more_puts(50, (new,), PATIENCE)
            await asyncio.to_thread(remove, one, old, PATIENCE)
            await load.more_puts(30, (new,), PATIENCE)
    assert_all_acknowledged(operations)
    one.kill("n3")
    one.start("n3")
    await asyncio.to_thread(one.wait_ready, PATIENCE)
    await assert_sound(one, operations)


def test_large_values_through_a_member_without_a_vote_count_for_the_quota() -> None:
    """It holds no parts of them, so its own disk says nothing."""
    with LocalCluster(3, flags=[f"--quota-backend-bytes={2 << 20}"]) as cluster:
        add(cluster, 1, PATIENCE)
        with channel(cluster.endpoint("n4")) as to:
            stub, written = rpc_pb2_grpc.KVStub(to), 0
            with pytest.raises(grpc.RpcError, match="database space exceeded"):  # noqa: PT012
                for written in range(20):
                    stub.Put(pb.PutRequest(key=b"%d" % written, value=bytes(1 << 19)), PATIENCE)
            found = stub.Range(pb.RangeRequest(key=b"0", range_end=b":"), PATIENCE).kvs
        assert 6 <= written <= 8
        assert [len(kv.value) for kv in found] == [1 << 19] * written


def test_neither_of_two_is_removed_while_one_is_down(one: LocalCluster) -> None:
    add(one, 1, PATIENCE)
    one.kill("n2")
    with channel(one.endpoint("n1")) as to:
        stub = rpc_pb2_grpc.ClusterStub(to)
        time.sleep(AWAY_SECONDS)
        for member in stub.MemberList(pb.MemberListRequest(), PATIENCE).members:
            with pytest.raises(grpc.RpcError, match="unhealthy cluster"):
                stub.MemberRemove(pb.MemberRemoveRequest(ID=member.ID), PATIENCE)
    one.start("n2")
    one.wait_ready(PATIENCE)
    assert [one.figure(name, "racos_votes") for name in one.names] == [1, 1]


def test_the_first_role_can_be_made_while_a_place_is_free() -> None:
    with LocalCluster(3) as cluster:
        remove(cluster, "n3", PATIENCE)
        with channel(cluster.endpoint("n1")) as opened:
            auth = rpc_pb2_grpc.AuthStub(opened)
            auth.RoleAdd(pb.AuthRoleAddRequest(name="r"), timeout=PATIENCE)
            assert auth.RoleList(pb.AuthRoleListRequest(), timeout=PATIENCE).roles == ["r"]


def test_learners_stay_who_they_are_when_one_before_them_is_removed(one: LocalCluster) -> None:
    """They move up by one place. A vote that is given to the directory of another is never used."""

    def has_taken_the_state(name: str) -> bool:
        return "state.taken" in one.log_path(name).read_text()

    with channel(one.endpoint("n1")) as to:
        stub, ids = rpc_pb2_grpc.ClusterStub(to), []
        for _ in range(3):
            name = one.add()
            request = pb.MemberAddRequest(peerURLs=[one.peer_url(name)], isLearner=True)
            ids.append(stub.MemberAdd(request, timeout=PATIENCE).member.ID)
            one.start(name)
            wait_until(partial(has_taken_the_state, name), f"{name} has caught up")

        def listed() -> list[tuple[str, list[str]]]:
            members = stub.MemberList(pb.MemberListRequest(), timeout=PATIENCE).members
            return [(member.name, list(member.clientURLs)) for member in members]

        def is_promoted(id_: int) -> bool:
            with suppress(grpc.RpcError):  # it has not caught up yet
                return bool(stub.MemberPromote(pb.MemberPromoteRequest(ID=id_), timeout=PATIENCE))
            return False

        remove(one, "n2", PATIENCE)
        assert listed() == [(name, [f"http://{one.endpoint(name)}"]) for name in one.names]
        for id_ in ids[1:]:
            wait_until(partial(is_promoted, id_), "a promotion")
    one.wait_ready(PATIENCE)
    assert one.figure("n1", "racos_voters") == 3


def test_a_founder_that_founds_its_cluster_once_more_is_told_so(one: LocalCluster) -> None:
    """It has lost its directory, and still has the flags of its first day."""
    first = one.command(one.spec.node("n1"))
    add(one, 2, PATIENCE)
    one.kill("n1")
    shutil.rmtree(one.data_path("n1"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(one, "command", lambda _node: first)
        one.start("n1")
    for name in ("n1", "n2"):
        log = one.log_path(name)
        wait_until(lambda log=log: "is a cluster by itself" in log.read_text(), "a warning")
    one.kill("n1")
    shutil.rmtree(one.data_path("n1"))
    one.start("n1")
    one.wait_ready(PATIENCE)
    assert one.figure("n1", "racos_voters") == 3
