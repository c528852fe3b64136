"""What a client is told of its writes is true, whatever fails: seeded runs against the model."""

import asyncio
import os
import random
from collections import Counter
from contextlib import suppress

import pytest

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.client import (
    Committed,
    Conflict,
    Forgotten,
    NotExecuted,
    Refused,
    Unavailable,
    Unchanged,
    Unknown,
)
from racos.client.changes import Change, Delete, Put
from racos.client.pool import Pool
from racos.client.reader import Reader
from racos.client.session import Session
from racos.client.writer import Writer
from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch
from tests.client.faulty import Chances, FaultyCluster
from tests.client.specification import Specification, Violation
from tests.client.virtual import run

RUNS = 10 * int(os.environ.get("RACOS_SEEDS", "100"))
ROUGH = Chances(unsent=0.1, busy=0.05, request_lost=0.1, answer_lost=0.15, late=0.15)
ATTEMPT = 2.0
MARKERS = "m/"
LEASE = 77


class Run:
    """Some clients write to one key, on conditions that become true again and again."""

    def __init__(self, seed: int, chances: Chances) -> None:
        self.model = Specification()
        self.cluster = FaultyCluster(seed, chances, self._heard)
        self.random = self.cluster.random
        self.told: Counter[str] = Counter()

    def _heard(self, event: kv_pb2.Event) -> None:
        if event.kv.key == b"key" and event.kv.value:
            self.model.take_effect(event.kv.value.decode(), event.kv.mod_revision)

    async def play(self) -> None:
        await asyncio.gather(*(self._client(number) for number in range(2)))
        await self.cluster.settle()  # late writes must not contradict what was told

    async def _client(self, number: int) -> None:
        writer = Writer(self.cluster, Pool(self.cluster, MARKERS, 3600), ATTEMPT)
        unknown: list[tuple[str, Unknown]] = []
        for turn in range(self.random.randint(1, 3)):
            name = f"{number}.{turn}"
            self.model.propose(name)
            # What fails or is refused once may be fine when a late copy arrives: the key and the
            # lease come and go.
            conditions = [Unchanged("key", 0)] if self.random.random() < 0.4 else []
            lease = LEASE if self.random.random() < 0.4 else 0
            try:
                done = await writer.write(Change([Put("key", name, lease)], conditions), 5.0)
                self._committed(name, done)
            except NotExecuted as error:
                self._not_executed(name, type(error).__name__)
            except Unknown as error:
                self.told["Unknown"] += 1
                unknown.append((name, error))
            await self._change_the_scene()
        # Later, and two at once: they must agree, as the model does.
        await asyncio.gather(*(self._resolve(*each, writer) for each in 2 * unknown))

    async def _change_the_scene(self) -> None:
        server = self.cluster.server
        if self.random.random() < 0.5:
            await server.delete(b"key")
        if self.random.random() < 0.05:  # somebody cleans up too much
            await server.delete(MARKERS.encode(), MARKERS[:-1].encode() + b"0")
        if self.random.random() < 0.5:
            grant, revoke = (
                pb.LeaseGrantRequest(ID=LEASE, TTL=3600),
                pb.LeaseRevokeRequest(ID=LEASE),
            )
            with suppress(GrpcError):  # it is there already
                await server.call("/etcdserverpb.Lease/LeaseGrant", grant)
                return
            await server.call("/etcdserverpb.Lease/LeaseRevoke", revoke)

    async def _resolve(self, name: str, error: Unknown, writer: Writer) -> None:
        await asyncio.sleep(self.random.uniform(0, 2))
        while True:
            try:
                done = await writer.resolve(error.key, 5.0)
            except Unavailable:
                continue
            except Forgotten:
                self.model.told_over(name)
                self.told["Forgotten"] += 1
                return
            if done is None:
                self._not_executed(name, "resolved: not executed")
            else:
                self._committed(name, done, "resolved: committed")
            return

    def _committed(self, name: str, done: Committed, how: str = "Committed") -> None:
        self.model.told_committed(name, done.revision)
        self.told[how] += 1

    def _not_executed(self, name: str, how: str) -> None:
        self.model.told_not_executed(name)
        self.told[how] += 1


@pytest.mark.slow
def test_no_client_is_told_anything_wrong() -> None:
    told: Counter[str] = Counter()

    async def play_all() -> None:
        for seed in range(RUNS):
            random.seed(seed)  # of the pauses
            this = Run(seed, ROUGH)
            try:
                await this.play()
            except Violation as violation:
                raise AssertionError(f"seed {seed}: {violation}") from violation
            told.update(this.told)

    run(play_all())
    # Otherwise the runs show less than they say.
    for outcome in ("Committed", "Conflict", "Refused", "NotTaken", "Unknown"):
        assert told[outcome] > RUNS // 100, told
    assert told["resolved: committed"], told
    assert told["resolved: not executed"], told


@pytest.mark.slow
def test_each_increment_counts_once() -> None:
    clients, increments = 4, 5

    async def count(seed: int) -> int:
        cluster = FaultyCluster(seed, ROUGH)
        done = 0

        async def client() -> None:
            nonlocal done
            writer = Writer(cluster, Pool(cluster, MARKERS, 3600), ATTEMPT)
            reader = Reader(cluster, ATTEMPT)
            for _ in range(increments):
                while True:
                    session = Session(reader, writer, 30.0)
                    try:
                        session.put("n", str(int(await session.get("n") or 0) + 1))
                        await session.commit()
                    except NotExecuted, Unavailable:
                        continue
                    except Unknown as unknown:
                        if await writer.resolve(unknown.key, 1000.0) is None:
                            continue
                    done += 1
                    break

        await asyncio.gather(*(client() for _ in range(clients)))
        await cluster.settle()
        found = await Reader(cluster, ATTEMPT).range(pb.RangeRequest(key=b"n"), 1000.0)
        assert done == clients * increments
        return int(found.items[0].value)

    async def count_all() -> None:
        for seed in range(RUNS // 100):
            random.seed(seed)
            assert await count(seed) == clients * increments, seed

    run(count_all())


def test_a_conflict_names_the_keys() -> None:
    async def conflict() -> None:
        cluster = FaultyCluster(0, Chances())
        writer = Writer(cluster, Pool(cluster, MARKERS, 3600), ATTEMPT)
        first = await writer.write(Change([Put("a", "1"), Put("b", "1")]), 1.0)
        await writer.write(Change([Put("b", "2")]), 1.0)
        change = Change([Put("c", "")], [Unchanged("a", first.revision), Unchanged("b", 2)])
        with pytest.raises(Conflict) as caught:
            await writer.write(change, 1.0)
        assert caught.value.keys == (b"b",)

    run(conflict())


@pytest.mark.parametrize("seed", range(30))
def test_without_space_a_deletion_is_sent_once_and_told_truly(seed: int) -> None:
    async def play() -> None:
        deleted = []
        cluster = FaultyCluster(seed, Chances(), lambda event: event.type and deleted.append(event))
        writer = Writer(cluster, Pool(cluster, MARKERS, 3600), ATTEMPT)
        made = await writer.write(Change([Put("key", "")]), 10)
        await cluster.server.backend.propose(AlarmSwitch(Alarm(0, AlarmKind.NOSPACE), True))
        with pytest.raises(Refused, match="space exceeded"):
            await writer.write(Change([Delete("key"), Put("other", "")]), 10)
        with pytest.raises(Conflict) as caught:
            await writer.write(Change([Delete("key")], [Unchanged("key", 1)]), 10)
        assert (caught.value.keys, deleted) == ((b"key",), [])
        cluster.chances = ROUGH
        try:
            await writer.write(Change([Delete("key")], [Unchanged("key", made.revision)]), 10)
            told = {1}
        except NotExecuted:
            told = {0}
        except Unknown:
            told = {0, 1}
        await cluster.settle()
        assert len(deleted) in told

    run(play())
