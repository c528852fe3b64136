"""A member that begins in a cluster that is there, and one that has to leave, over real sockets."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from cluster.spec import ClusterSpec, free_ports, lay_out
from racos.errors import MemberRemoved
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberJoin,
    MemberLeave,
    MemberRemove,
    MembersFound,
    Occupant,
)
from racos.node.joining import ask_caller, join
from racos.node.node import Node
from racos.node.settings.config import ConfigError, NodeConfig, parse
from racos.node.settings.identity import identify, recall
from racos.storage.identity import IdentityError, Member, check_or_create
from racos.transport.frame import encode

pytestmark = pytest.mark.slow


class Running(NamedTuple):
    spec: ClusterSpec
    nodes: list[Node]
    ends: list[asyncio.Future[BaseException]]  # why each node ended


@asynccontextmanager
async def running(directory: Path, *flags: str) -> AsyncIterator[Running]:
    """Three nodes that serve."""
    spec = lay_out(3, system="racos", client_port=0, flags=flags)
    async with AsyncExitStack() as stack, asyncio.timeout(30):
        loop = asyncio.get_running_loop()
        found = Running(spec, [], [loop.create_future() for _ in spec.nodes])
        for each, end in zip(spec.nodes, found.ends, strict=True):
            config = parse(spec.node_flags(each, directory / each.name), {})
            node = Node(config, identify(config), end.set_result)
            found.nodes.append(await stack.enter_async_context(node))
        for node in found.nodes:
            await node.barrier()
        yield found


def newcomer(cluster: Running, directory: Path, *flags: str) -> NodeConfig:
    """The flags of a fourth, in the place of the last."""
    url = f"http://127.0.0.1:{free_ports(1)[0]}"
    others = [f"{node.name}={node.peer_url}" for node in cluster.spec.nodes[:2]]
    words = (
        "--name=new",
        f"--data-dir={directory / 'new'}",
        f"--initial-cluster={','.join([*others, f'new={url}'])}",
        f"--initial-advertise-peer-urls={url}",
        f"--listen-peer-urls={url}",
        "--initial-cluster-state=existing",
        *flags,
    )
    return parse(words, {})


async def remove_last(cluster: Running) -> None:
    members = cluster.nodes[0].identity.members
    await cluster.nodes[0].propose(MembersFound(tuple(Occupant(*each[:3]) for each in members)))
    await cluster.nodes[0].propose(MemberRemove(cluster.nodes[2].member_id))


async def test_who_was_added_finds_itself_by_its_urls(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster:
        config = newcomer(cluster, tmp_path)
        await remove_last(cluster)
        await cluster.nodes[0].propose(MemberAdd(77, config.initial_advertise_peer_urls))
        identity = identify(await join(config))
        known = cluster.nodes[0].identity
        assert (identity.member_id, identity.lane) == (77, cluster.nodes[2].identity.lane)
        assert identity.cluster_id == known.cluster_id
        assert identity.coin_secret == known.coin_secret
        assert [each.id for each in identity.members] == [each.id for each in known.members]
        with pytest.raises(ConfigError, match="--data-fragments is 1, but the cluster has 2"):
            await join(newcomer_again(config, "--data-fragments=1"))


async def test_who_was_added_is_told_where_the_others_serve(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster:
        config = newcomer(cluster, tmp_path)
        await remove_last(cluster)
        await cluster.nodes[0].propose(MemberAdd(77, config.initial_advertise_peer_urls))
        told = {each.name: each.client_urls for each in identify(await join(config)).members}
        for node in cluster.spec.nodes[:2]:
            assert told[node.name] == (f"http://{node.endpoint}",)


async def test_who_was_added_takes_the_code_of_the_others(tmp_path: Path) -> None:
    async with running(tmp_path, "--data-fragments=1") as cluster:
        config = newcomer(cluster, tmp_path)
        await remove_last(cluster)
        await cluster.nodes[0].propose(MemberAdd(77, config.initial_advertise_peer_urls))
        assert (await join(config)).k == 1


async def test_founders_with_different_codes_refuse_each_other(tmp_path: Path, caplog) -> None:
    spec = lay_out(3, system="racos", client_port=0)
    async with AsyncExitStack() as stack, asyncio.timeout(30):
        nodes = []
        for each, more in zip(spec.nodes, ([], [], ["--data-fragments=1"]), strict=True):
            config = parse([*spec.node_flags(each, tmp_path / each.name), *more], {})
            nodes.append(await stack.enter_async_context(Node(config, identify(config), print)))
        await asyncio.sleep(1)
        assert [len(node.mesh.up()) for node in nodes] == [1, 1, 0]
        assert max(peer.attempts for peer in nodes[2].mesh.statistics().peers) < 10
    assert "peer has --data-fragments 1, not 2: all need the same" in caplog.text


def newcomer_again(config: NodeConfig, *flags: str) -> NodeConfig:
    (url,) = config.initial_advertise_peer_urls
    others = [f"n{number}={other}" for number, other in enumerate(config.others)]
    words = (
        f"--name={config.name}",
        f"--data-dir={config.data_dir}",
        f"--initial-cluster={','.join([*others, f'{config.name}={url}'])}",
        f"--initial-advertise-peer-urls={url}",
        "--initial-cluster-state=existing",
        *flags,
    )
    return parse(words, {})


async def test_who_was_not_added_or_finds_nobody_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("racos.node.joining.JOIN_SECONDS", 0.1)
    async with running(tmp_path) as cluster:
        config = newcomer(cluster, tmp_path)
        with pytest.raises(ConfigError, match=r"no member is reached at .* add new .* comes first"):
            await join(config)
    with pytest.raises(ConfigError, match=r"existing, but .* does not answer") as caught:
        await join(config)
    assert "\n" not in str(caught.value)


async def test_who_was_added_does_not_begin_with_the_directory_of_another(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster:
        config = newcomer(cluster, tmp_path)
        await remove_last(cluster)
        await cluster.nodes[0].propose(MemberAdd(77, config.initial_advertise_peer_urls))
        elsewhere = Member(5, "new", ("http://10.0.0.1:1",))
        for cluster_id in (6, cluster.nodes[0].cluster_id):
            shutil.rmtree(config.data_dir, ignore_errors=True)
            config.data_dir.mkdir()
            check_or_create(
                config.data_dir,
                member_id=5,
                cluster_id=cluster_id,
                name="new",
                members=(elsewhere,),
                changes=1,
            )
            with pytest.raises(ConfigError, match=f"member 5 of cluster {cluster_id:x}, but .* 4d"):
                await join(newcomer_again(config))


async def test_a_member_that_has_lost_its_directory_is_who_it_was(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster:
        last = cluster.spec.nodes[2]
        flags = cluster.spec.node_flags(last, tmp_path / "lost")
        config = await join(parse([*flags, "--initial-cluster-state=existing"], {}))
        assert identify(config)[:3] == cluster.nodes[2].identity[:3]


async def test_a_member_that_was_removed_ends_and_is_told_so_when_it_comes_back(
    tmp_path: Path,
) -> None:
    async with running(tmp_path) as cluster:
        await remove_last(cluster)
        assert isinstance(await cluster.ends[2], MemberRemoved)
        old, again = cluster.nodes[2].config.data_dir, tmp_path / "again"
        shutil.copytree(old, again)
        url = f"http://127.0.0.1:{free_ports(1)[0]}"
        words = (f"--data-dir={again}", f"--listen-peer-urls={url}")
        config = parse([*words, f"--initial-advertise-peer-urls={url}"], {})
        end: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()
        try:
            async with Node(config, identify(config), end.set_result):
                told = str(await end)  # by the others: its log may not have had its removal yet
        except IdentityError as error:
            told = str(error)
        assert "was removed from the cluster" in told
        assert not cluster.ends[0].done()


async def test_changes_wait_for_members_of_earlier_versions(tmp_path: Path) -> None:
    """But not for the one that is to leave."""
    async with running(tmp_path) as cluster:
        node, old = cluster.nodes[0], cluster.nodes[2]
        hellos, lane = node.driver.hellos, old.identity.lane
        assert node.without_members(0) == []
        hellos[lane] = hellos[lane]._replace(members=False)
        assert node.without_members(0) == [old.config.name]
        assert node.without_members(old.member_id) == []
        del hellos[lane]
        assert node.without_members(0) == [old.config.name]
        await remove_last(cluster)
        await node.propose(MemberAdd(77, ("http://10.0.0.1:1",)))  # which has not begun
        assert node.without_members(0) == []


async def test_the_directory_knows_the_members_before_they_are_talked_to(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(tmp_path) as cluster:
        node, gone = cluster.nodes[0], cluster.nodes[2].identity.lane
        talked: list[int] = []

        def occupy(lane: int, member_id: int, _urls: object) -> None:
            kept = recall(node.config.data_dir, "lanes")
            assert kept is not None
            assert kept.members[lane].id == member_id
            talked.append(lane)

        monkeypatch.setattr(node.mesh, "occupy", occupy)
        await remove_last(cluster)
        assert talked == [gone]
        assert not cluster.ends[0].done()


@pytest.mark.parametrize(
    "said",
    [b"", b"[]", b"[" * 60_000, b'{"members": [7]}', b'{"members": [], "changes": 1}', None],
    ids=["nothing", "a list", "nested", "no member", "without it", "infinite"],
)
async def test_a_caller_that_answers_nonsense_is_not_believed(tmp_path: Path, said) -> None:
    config = parse([f"--data-dir={tmp_path}"], {})
    if said is None:
        own = Member(1, "", config.initial_advertise_peer_urls).as_json()
        fields = {"members": [own], "cluster_id": "1", "coin_secret": "", "changes": float("inf")}
        said = json.dumps(fields).encode()

    async def tell(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1000)
        writer.writelines(encode(b"THEY" + said))
        writer.close()

    async with await asyncio.start_server(tell, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        assert (await ask_caller(config, None, [url])).startswith(f"{url} says what cannot be read")


async def test_with_tls_no_caller_is_asked_without(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster:
        config, urls = cluster.nodes[0].config, [cluster.spec.nodes[1].peer_url]
        assert (await ask_caller(config, None, urls)).member_id == cluster.nodes[0].member_id
        assert await ask_caller(config, object(), urls) == "it names no URL with https"


async def until(holds) -> None:
    async with asyncio.timeout(10):
        while not holds():  # noqa: ASYNC110 - nothing tells of it
            await asyncio.sleep(0.01)


async def test_a_guide_stays_behind_the_members_whatever_changes(tmp_path, monkeypatch) -> None:
    async with running(tmp_path) as cluster:
        node, *others = cluster.nodes
        nowhere = [(f"http://127.0.0.1:{port}",) for port in free_ports(2)]
        guide = Member(0xFF, "", nowhere[0])
        wanted = [guide]
        monkeypatch.setattr(node._guides, "wanted", lambda *_: list(wanted))
        node._guides.called(guide.id, guide.peer_urls, 0.0)

        def is_behind(members: int) -> bool:
            return len(node.identity.members) == len(node.mesh.statistics().peers) == members

        await until(lambda: is_behind(3))
        assert {each.id for each, _ in node.peer_statistics()} == {n.member_id for n in others}

        founders = tuple(Occupant(*member[:3]) for member in node.identity.members)
        await node.propose(MembersFound(founders))
        await until(lambda: is_behind(3) and node.driver.hellos)
        node.driver.hellos[3] = next(iter(node.driver.hellos.values()))._replace(name="guide")
        wanted.clear()
        await until(lambda: not is_behind(3))
        assert not node.told_name(3)  # the next one with that number is another
        wanted.append(guide)
        await until(lambda: is_behind(3))
        await node.propose(MemberJoin(0xEE, nowhere[1], False))
        await until(lambda: is_behind(4))

        for other in others:
            await node.propose(MemberLeave(other.member_id))
        await until(lambda: node.driver.generation)
        await until(lambda: is_behind(len(node.identity.members)))
