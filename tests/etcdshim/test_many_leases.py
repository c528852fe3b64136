"""Calls that go through all leases, or all keys of one: others go on meanwhile, and the answer is
that of one moment. Work is counted in lines of Python, so a busy machine says the same as a quiet
one."""

import asyncio
import random
from zlib import crc32

import pytest

from etcdshim.api import long_lists
from etcdshim.api.long_lists import AT_ONCE
from etcdshim.api.services import Services
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from racos.backup.source import Source
from racos.mvcc.command import LeaseGrant, LeaseRevoke, Put
from tests.backup.files import save
from tests.etcdshim.fakes import FakeStream, Server
from tests.etcdshim.test_auth import DENIED, NOBODY, Guarded
from tests.lines import counted_turns

MANY = 12_000
LINES_MAX = 15_000  # of a turn: a few milliseconds
LIST = "/etcdserverpb.Lease/LeaseLeases"


async def with_leases(count=MANY):
    """And their TTLs by id, the one that ends first in front."""
    backend, source = MemoryBackend(clock=lambda: 0.0), random.Random(1)
    ttls = {source.randrange(-(1 << 63), 1 << 63): 60 + number for number in range(count)}
    for id_ in source.sample(list(ttls), count):
        await backend.propose(LeaseGrant(id_, ttls[id_]))
    return Server(backend, Services(backend)), ttls


async def listed(server):
    return [each.ID for each in (await server.call(LIST, pb.LeaseLeasesRequest())).leases]


async def hashed(server):
    return (await server.call("/etcdserverpb.Maintenance/Hash", pb.HashRequest())).hash


async def backed_up(server):
    stream = FakeStream()
    stream.requests.put_nowait(pb.SnapshotRequest())
    await server.services.routes()["/etcdserverpb.Maintenance/Snapshot"].handler(stream)
    return [stream.answers.get_nowait() for _ in range(stream.answers.qsize())]


def leases_of(answers, folder):
    data = b"".join(pb.SnapshotResponse.FromString(each).blob for each in answers)
    with Source(save(folder / "backup.db", data)) as source:
        return dict(source.state().leases)


async def test_their_list_takes_short_turns():
    server, ttls = await with_leases()
    ids, lines = await counted_turns(listed(server))
    assert ids == list(ttls)
    assert lines < LINES_MAX


async def test_a_backup_of_them_takes_short_turns(tmp_path):
    server, ttls = await with_leases()
    answers, lines = await counted_turns(backed_up(server))
    assert leases_of(answers, tmp_path) == ttls
    assert lines < LINES_MAX


async def test_their_hash_takes_a_turn_for_each_thousand():
    """To sort them at once would take no line."""
    server, _ = await with_leases()
    call, turns = asyncio.ensure_future(hashed(server)), 0
    while not call.done():
        await asyncio.sleep(0)
        turns += 1
    call.result()
    assert turns > MANY // 1000


@pytest.mark.parametrize("has_alarm", [False, True])
@pytest.mark.parametrize("count", [0, 1, 3000])
async def test_their_hash_is_that_of_earlier_versions(count, has_alarm):
    """Members are compared while some of them are upgraded."""
    server, ttls = await with_leases(count)
    if has_alarm:
        alarm = pb.AlarmRequest(action="ACTIVATE", memberID=5, alarm="NOSPACE")
        await server.call("/etcdserverpb.Maintenance/Alarm", alarm)
    keys = await server.call("/etcdserverpb.Maintenance/HashKV", pb.HashKVRequest())
    rest = [*sorted(ttls), *server.backend.alarms()]
    assert len(rest) == count + has_alarm
    assert await hashed(server) == crc32(repr(rest).encode(), keys.hash)


@pytest.mark.parametrize("ask", [listed, hashed, backed_up])
async def test_those_that_come_and_go_meanwhile_change_nothing(ask):
    server, ttls = await with_leases(5000)
    expected, call = await ask(server), asyncio.ensure_future(ask(server))
    for _ in range(4):
        await asyncio.sleep(0)
    assert not call.done()
    for id_ in list(ttls)[::7]:
        await server.backend.propose(LeaseRevoke(id_))
        await server.backend.propose(LeaseGrant(id_ // 2, 5))
    assert await call == expected


async def test_the_keys_of_one_are_those_of_a_moment_and_in_order():
    server, (id_,) = await with_leases(1)
    keys = [b"%05d" % number for number in range(5000)]
    for key in keys:
        await server.backend.propose(Put(key, b"", id_))
    request = pb.LeaseTimeToLiveRequest(ID=id_, keys=True)
    call = asyncio.ensure_future(server.call("/etcdserverpb.Lease/LeaseTimeToLive", request))
    for _ in range(4):
        await asyncio.sleep(0)
    assert not call.done()
    await server.backend.propose(LeaseRevoke(id_))
    assert list((await call).keys) == keys


async def test_of_many_lists_a_few_are_in_memory_at_a_time(monkeypatch):
    monkeypatch.setattr(long_lists, "_KEY_SECONDS", 1.0)  # none takes too long, on any machine
    server, ttls = await with_leases(3000)
    deadlines, held = server.backend.lease_deadlines, []

    def noted():
        held.append(len(held) + 1 - sum(call.done() for call in calls))
        return deadlines()

    server.backend.lease_deadlines = noted
    calls = [asyncio.ensure_future(listed(server)) for _ in range(3 * AT_ONCE)]
    assert await asyncio.gather(*calls) == [list(ttls)] * len(calls)
    assert max(held) <= AT_ONCE


async def test_so_are_a_few_lists_of_the_keys_of_one(monkeypatch):
    monkeypatch.setattr(long_lists, "_KEY_SECONDS", 1.0)  # as above
    server, (id_,) = await with_leases(1)
    for number in range(3000):
        await server.backend.propose(Put(b"%d" % number, b"", id_))
    lease, held = server.backend.lease, []

    def noted(*arguments, **options):
        held.append(len(held) + 1 - sum(call.done() for call in calls))
        return lease(*arguments, **options)

    server.backend.lease = noted
    asked = "/etcdserverpb.Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=id_, keys=True)
    calls = [asyncio.ensure_future(server.call(*asked)) for _ in range(3 * AT_ONCE)]
    assert {len(answer.keys) for answer in await asyncio.gather(*calls)} == {3000}
    assert max(held) <= AT_ONCE


async def test_a_user_gets_their_list_only_with_the_right_to_the_keys_of_the_last_one_too():
    server, ttls = await with_leases()
    server = Guarded(backend=server.backend)
    await server.backend.propose(Put(b"secret", b"", list(ttls)[-1]))
    await server.set_up()
    root, ann = await server.log_in("root"), await server.log_in("ann")
    for id_ in (2, 3):  # which have other keys that she may not read
        await server.ask("Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=id_), token=root)
    asked = "Lease/LeaseLeases", pb.LeaseLeasesRequest()
    assert await server.refusal(*asked, token=ann) == DENIED
    refusal, lines = await counted_turns(server.refusal(*asked))
    assert refusal == NOBODY
    assert lines < 1000  # nothing is sorted for a stranger
    await server.ask("KV/DeleteRange", pb.DeleteRangeRequest(key=b"secret"), token=root)
    answer, lines = await counted_turns(server.ask(*asked, token=ann))
    assert len(answer.leases) == MANY + 1
    assert lines < LINES_MAX
    server.services.close()
