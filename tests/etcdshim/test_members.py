"""The Cluster service: one member in the place of another, and what is refused."""

from collections import Counter

import pytest

from etcdshim.api import cluster
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.errors import ServerStopped
from racos.mvcc.members.commands import MemberLeave, MembersFound, Occupant
from tests.etcdshim.fakes import Server, make_server

NEW = "http://10.0.0.9:2380"


def url(number: int) -> str:
    return f"http://10.0.0.{number}:2380"


@pytest.fixture
async def server() -> Server:
    """As one of three members."""
    server = make_server()
    founders = [Occupant(number, f"n{number}", (url(number),)) for number in (1, 2, 3)]
    await server.backend.propose(MembersFound(tuple(founders)))
    return server


async def refusal(
    server: Server, name: str, request: pb.MemberAddRequest | pb.MemberUpdateRequest
) -> str:
    with pytest.raises(GrpcError) as caught:
        await server.call(f"/etcdserverpb.Cluster/{name}", request)
    return caught.value.message


async def test_a_member_takes_the_place_of_another(server: Server) -> None:
    removed = await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=3))
    assert isinstance(removed, pb.MemberRemoveResponse)
    assert [member.name for member in removed.members] == ["n1", "n2"]
    request = pb.MemberAddRequest(peerURLs=["http://10.0.0.10:1", NEW])
    added = await server.call("/etcdserverpb.Cluster/MemberAdd", request)
    assert isinstance(added, pb.MemberAddResponse)
    assert (added.member.name, list(added.member.clientURLs)) == ("", [])
    assert list(added.member.peerURLs) == ["http://10.0.0.10:1", NEW]
    assert added.member in added.members
    assert added.header.revision == 0
    moved = pb.MemberUpdateRequest(ID=added.member.ID, peerURLs=["http://10.0.0.11:1"])
    updated = await server.call("/etcdserverpb.Cluster/MemberUpdate", moved)
    assert isinstance(updated, pb.MemberUpdateResponse)
    assert [list(member.peerURLs) for member in updated.members][2] == ["http://10.0.0.11:1"]


@pytest.mark.parametrize("has_left", [True, False])
async def test_a_member_that_stops_while_it_removes_itself_says_whether_it_has_left(
    server: Server, monkeypatch: pytest.MonkeyPatch, has_left: bool
) -> None:
    propose = MemoryBackend.propose

    def until_it_leaves(backend, command):
        if not isinstance(command, MemberLeave):
            return propose(backend, command)
        if has_left:
            propose(backend, command)
        raise ServerStopped

    monkeypatch.setattr(MemoryBackend, "propose", until_it_leaves)
    monkeypatch.setattr(MemoryBackend, "may_leave", lambda *_: True)
    request = pb.MemberRemoveRequest(ID=server.backend.member_id)
    if has_left:
        removed = await server.call("/etcdserverpb.Cluster/MemberRemove", request)
        assert [member.name for member in removed.members] == ["n2", "n3"]
    else:
        assert await refusal(server, "MemberRemove", request) == "etcdserver: server stopped"


async def test_what_the_members_do_not_allow(server: Server) -> None:
    taken = pb.MemberAddRequest(peerURLs=[NEW, url(2)])
    assert await refusal(server, "MemberAdd", taken) == "etcdserver: Peer URLs already exists"
    bad = "etcdserver: given member URLs are invalid"
    assert await refusal(server, "MemberUpdate", pb.MemberUpdateRequest(ID=1)) == bad
    unknown = pb.MemberUpdateRequest(ID=9, peerURLs=["nonsense"])
    assert await refusal(server, "MemberUpdate", unknown) == "etcdserver: member not found"
    nobody = pb.MemberRemoveRequest(ID=9)
    assert await refusal(server, "MemberRemove", nobody) == "etcdserver: member not found"
    await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=3))
    with pytest.raises(GrpcError, match="unhealthy cluster"):  # no other one answers this backend
        await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=1))


@pytest.mark.parametrize(
    ("third_has_started", "text"),
    [(True, "etcdserver: unhealthy cluster"), (False, "not enough started members")],
)
async def test_members_that_are_down_are_told_from_those_that_never_started(
    server: Server, monkeypatch: pytest.MonkeyPatch, third_has_started: bool, text: str
) -> None:
    monkeypatch.setattr(cluster, "HEAR_SECONDS", 0.0)
    if not third_has_started:
        await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=3))
        await server.call("/etcdserverpb.Cluster/MemberAdd", pb.MemberAddRequest(peerURLs=[NEW]))
    monkeypatch.setattr(MemoryBackend, "may_leave", lambda *_: False)
    assert text in await refusal(server, "MemberRemove", pb.MemberRemoveRequest(ID=2))


async def test_who_has_just_started_hears_from_the_others_before_it_refuses(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As `racos cluster up` followed at once by `racos cluster remove`."""
    looks = Counter[str]()

    def from_the_third_look_on(name: str, early: object, late: object) -> None:
        def answer(_self: MemoryBackend, _id: int) -> object:
            looks[name] += 1
            return late if looks[name] > 2 else early

        monkeypatch.setattr(MemoryBackend, name, answer)

    from_the_third_look_on("may_leave", False, True)
    from_the_third_look_on("without_members", ["n2"], [])
    from_the_third_look_on("without_growth", ["n2"], [])
    await server.call("/etcdserverpb.Cluster/MemberAdd", pb.MemberAddRequest(peerURLs=[NEW]))
    await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=3))
    assert 3 not in [member.id for member in server.backend.members()]


@pytest.mark.parametrize("is_learner", [False, True])
async def test_a_member_more_has_no_vote_before_it_has_caught_up(
    server: Server, is_learner: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    request = pb.MemberAddRequest(peerURLs=[NEW], isLearner=is_learner)
    added = await server.call("/etcdserverpb.Cluster/MemberAdd", request)
    assert isinstance(added, pb.MemberAddResponse)
    assert [member.isLearner for member in added.members] == [False, False, False, is_learner]
    assert added.member == added.members[3]
    id_ = added.member.ID
    promote = "/etcdserverpb.Cluster/MemberPromote"
    for asked, text in ((1, "can only promote a learner member$"), (9, "member not found")):
        with pytest.raises(GrpcError, match=text):
            await server.call(promote, pb.MemberPromoteRequest(ID=asked))
    monkeypatch.setattr(cluster, "HEAR_SECONDS", 0.0)
    text = "which is in sync with leader" if is_learner else "can only promote a learner member$"
    with pytest.raises(GrpcError, match=text):
        await server.call(promote, pb.MemberPromoteRequest(ID=id_))
    if is_learner:
        monkeypatch.setattr(cluster, "HEAR_SECONDS", 1.0)
        looks = iter([False, False])  # it has just caught up, and its word of that is on its way
        monkeypatch.setattr(MemoryBackend, "may_vote", lambda _self, _id: next(looks, True))
        promoted = await server.call(promote, pb.MemberPromoteRequest(ID=id_))
        assert not any(member.isLearner for member in promoted.members)
    left = await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=id_))
    assert isinstance(left, pb.MemberRemoveResponse)
    assert len(left.members) == 3


async def test_the_number_of_votes_stays_while_a_member_does_not_know_how(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(MemoryBackend, "without_growth", lambda _self, _leaving: ["old"])
    with pytest.raises(GrpcError, match="need every member to know them: old did not say so"):
        await server.call("/etcdserverpb.Cluster/MemberAdd", pb.MemberAddRequest(peerURLs=[NEW]))
    assert len(server.backend.members()) == 3


async def test_nothing_changes_while_a_member_does_not_know_how(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(MemoryBackend, "without_members", lambda _self, leaving: [f"not {leaving}"])
    with pytest.raises(GrpcError, match="need every member to know them: not 3 did not say so"):
        await server.call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest(ID=3))
    assert len(server.backend.members()) == 3
