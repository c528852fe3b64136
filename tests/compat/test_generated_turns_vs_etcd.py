"""Random locks and campaigns for a few names: with etcd and Racos, the same caller has its turn.

One call follows the other; those that have to wait do so at both. After each call, the keys in line
are the same, whoever stands first has its answer, and whoever observes has heard of it.
"""

import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message

from etcdshim.pb import election_pb2, kv_pb2, lock_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.pair import PATIENCE_S, Failure, Pair, Server, Waiting, plain
from tests.compat.search import CALLS, SEED

pytestmark = [pytest.mark.process, pytest.mark.slow]

LOCK = "/v3lockpb.Lock/Lock"
ELECTION = "/v3electionpb.Election/"
NAMES = (b"one", b"two")
LEASES_MAX = 5
NO_LEASE = 0x999  # an id that is never granted


def until(holds: Callable[[], bool], about: str) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, about
        time.sleep(0.001)


def line(server: Server, name: bytes) -> list[kv_pb2.KeyValue]:
    """Who stands in line, the first one first."""
    request = pb.RangeRequest(key=name + b"/", range_end=name + b"0")
    request.sort_target = pb.RangeRequest.CREATE
    found = server.call("/etcdserverpb.KV/Range", request)
    assert isinstance(found, pb.RangeResponse)
    return list(found.kvs)


def brief(keys: list[kv_pb2.KeyValue]) -> str:
    return " ".join(
        f"{kv.key.decode()}:{kv.create_revision}-{kv.mod_revision}:{kv.value[:3]!r}" for kv in keys
    )


class Observer:
    """What one server says of the leaders of a name."""

    def __init__(self, server: Server, name: bytes) -> None:
        self.told: list[kv_pb2.KeyValue] = []
        self._base = server.base
        self._call = server.channel.unary_stream(
            ELECTION + "Observe",
            request_serializer=election_pb2.LeaderRequest.SerializeToString,
            response_deserializer=election_pb2.LeaderResponse.FromString,
        )(election_pb2.LeaderRequest(name=name))
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        try:
            for answer in self._call:
                self.told.append(plain(answer, self._base).kv)
        except grpc.RpcError:
            return  # cancelled by `close`

    def close(self) -> None:
        self._call.cancel()
        self._reader.join(PATIENCE_S)


@dataclass
class Queued:
    """A call that waits for its turn at both."""

    name: bytes
    key: bytes
    path: str
    calls: tuple[Waiting, Waiting]
    created: int  # revision of its key

    @property
    def lost(self) -> Failure:
        """The answer if its key is gone before it has its turn."""
        is_lock = self.path == LOCK
        text = "mutex: session is expired" if is_lock else "election: not leader"
        return Failure("UNKNOWN", text)


class Turns:
    """Both servers, with those who wait."""

    def __init__(self, pair: Pair) -> None:
        self.pair = pair
        self.servers = pair.etcd, pair.ours
        self.lines: dict[bytes, list[kv_pb2.KeyValue]] = {name: [] for name in NAMES}
        self.waiting: list[Queued] = []
        for name in NAMES:  # somebody to hear of: whoever observes is there before anything changes
            pair.put(key=name + b"/0")
        self._observers = {
            name: tuple(Observer(server, name) for server in self.servers) for name in NAMES
        }
        self.settle()
        for name in NAMES:
            pair.delete(key=name + b"/0")

    def close(self) -> None:
        for queued in self.waiting:
            for call in queued.calls:
                call.give_up()
        for observer in (one for both in self._observers.values() for one in both):
            observer.close()

    def enter(self, path: str, name: bytes, lease: int, request: Message) -> Any:
        """Call both; their answer, or None if it has to wait."""
        key = b"%b/%x" % (name, lease)
        calls = self.pair.etcd.start(path, request), self.pair.ours.start(path, request)
        for server, call in zip(self.servers, calls, strict=True):
            until(
                lambda s=server, c=call: c.is_done() or is_behind(s, name, key), f"{path} {key!r}"
            )
        if not all(call.is_done() for call in calls):
            (own,) = [kv for kv in line(self.pair.etcd, name) if kv.key == key]
            self.waiting.append(Queued(name, key, path, calls, own.create_revision))
            return None
        return same_answer(calls, f"{path} {request}")

    def give_up(self, queued: Queued) -> None:
        self.waiting.remove(queued)
        for server, call in zip(self.servers, queued.calls, strict=True):
            call.give_up()
            until(
                lambda s=server: all(kv.key != queued.key for kv in line(s, queued.name)),
                f"{queued.key!r} stays in line",
            )

    def settle(self) -> None:
        """Whoever has its turn has its answer."""
        for name in NAMES:
            self.lines[name] = line(self.pair.etcd, name)
            own = line(self.pair.ours, name)
            assert own == self.lines[name], f"{brief(own)}, etcd: {brief(self.lines[name])}"
        for queued in tuple(self.waiting):
            keys = self.lines[queued.name]
            theirs, own = queued.calls
            is_first = all(kv.create_revision >= queued.created for kv in keys)
            is_there = queued.created in [kv.create_revision for kv in keys]
            if not is_there:  # etcd says so only when it would have had its turn, or never
                assert own.answer() == queued.lost, queued
            if is_first:
                self.waiting.remove(queued)
                answer = theirs.answer()
                if is_there or queued.path == LOCK:
                    assert own.answer() == answer, queued
            else:
                assert not theirs.is_done(), queued
                assert own.is_done() != is_there, queued
        for name in NAMES:
            self._observed(name)

    def _observed(self, name: bytes) -> None:
        etcd, ours = self._observers[name]
        if self.lines[name]:
            first = self.lines[name][0]
            for each in (etcd, ours):
                until(lambda e=each: e.told[-1:] == [first], f"nobody hears of {first}")
        assert ours.told == etcd.told


def is_behind(server: Server, name: bytes, key: bytes) -> bool:
    """Whether a key is in line, and not the first."""
    return key in [kv.key for kv in line(server, name)][1:]


def same_answer(calls: tuple[Waiting, Waiting], about: str) -> Any:
    expected, answer = (call.answer() for call in calls)
    assert answer == expected, f"{about}\netcd: {expected}\nours: {answer}"
    return answer


class Callers:
    """What is asked next."""

    def __init__(self, rng: random.Random, turns: Turns) -> None:
        self._rng = rng
        self._turns = turns
        self._pair = turns.pair
        self._leases: list[int] = []
        self._granted = 0x100
        self._steps: list[tuple[int, Callable[[], Any]]] = [
            (3, self._lease),
            (4, self._lock),
            (4, self._campaign),
            (4, self._unlock),
            (2, self._resign),
            (4, self._proclaim),
            (1, self._leader),
            (1, self._give_up),
        ]

    def step(self) -> str:
        (step,) = self._rng.choices([s for _, s in self._steps], [w for w, _ in self._steps])
        answer = step()
        name = step.__name__.strip("_")
        return answer.text if isinstance(answer, Failure) else name

    def end(self) -> None:
        for lease in self._leases:
            self._pair.call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=lease))

    def _lease(self) -> Any:
        if len(self._leases) < LEASES_MAX:
            self._granted += 1  # an id is never used twice: who waited in vain may still be there
            self._leases.append(self._granted)
            grant = pb.LeaseGrantRequest(ID=self._granted, TTL=600)
            return self._pair.call("/etcdserverpb.Lease/LeaseGrant", grant)
        gone = self._leases.pop(self._rng.randrange(len(self._leases)))
        return self._pair.call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=gone))

    def _caller(self) -> tuple[bytes, int]:
        """A name, and a lease that does not wait for it already."""
        name = self._rng.choice(NAMES)
        busy = {queued.key for queued in self._turns.waiting}
        free = [lease for lease in self._leases if b"%b/%x" % (name, lease) not in busy]
        return name, self._rng.choice((*free, *free, NO_LEASE))

    def _lock(self) -> Any:
        name, lease = self._caller()
        request = lock_pb2.LockRequest(name=name, lease=lease)
        return self._turns.enter(LOCK, name, lease, request)

    def _campaign(self) -> Any:
        name, lease = self._caller()
        request = election_pb2.CampaignRequest(name=name, lease=lease, value=self._value())
        return self._turns.enter(ELECTION + "Campaign", name, lease, request)

    def _value(self) -> bytes:
        return self._rng.choice((b"", b"x", b"y", b"z" * 5000))

    def _place(self) -> election_pb2.LeaderKey:
        """Of somebody in line, most often, and most often right."""
        name = self._rng.choice(NAMES)
        keys = self._turns.lines[name]
        if not keys or self._rng.random() < 0.05:
            nobody = election_pb2.LeaderKey(name=name, key=name + b"/1", rev=1, lease=NO_LEASE)
            return self._rng.choice((nobody, election_pb2.LeaderKey()))
        kv = self._rng.choice((keys[0], *keys))
        rev = kv.create_revision if self._rng.random() < 0.9 else kv.mod_revision
        lease = kv.lease if self._rng.random() < 0.9 else NO_LEASE
        return election_pb2.LeaderKey(name=name, key=kv.key, rev=rev, lease=lease)

    def _unlock(self) -> Any:
        request = lock_pb2.UnlockRequest(key=self._place().key)
        return self._pair.call("/v3lockpb.Lock/Unlock", request)

    def _resign(self) -> Any:
        request = election_pb2.ResignRequest(leader=self._place())
        return self._pair.call(ELECTION + "Resign", request)

    def _proclaim(self) -> Any:
        request = election_pb2.ProclaimRequest(leader=self._place(), value=self._value())
        return self._pair.call(ELECTION + "Proclaim", request)

    def _leader(self) -> Any:
        request = election_pb2.LeaderRequest(name=self._rng.choice((*NAMES, b"none")))
        return self._pair.call(ELECTION + "Leader", request)

    def _give_up(self) -> None:
        waiting = [each for each in self._turns.waiting if not each.calls[1].is_done()]
        if waiting:
            self._turns.give_up(self._rng.choice(waiting))


def test_the_same_callers_have_their_turn(pair: Pair) -> None:
    seen = Counter[str]()
    turns = Turns(pair)
    callers = Callers(random.Random(SEED), turns)
    for number in range(CALLS // 4):
        try:
            seen[callers.step()] += 1
            turns.settle()
        except AssertionError as error:
            error.add_note(f"step {number} of seed {SEED}")
            raise
    callers.end()
    turns.close()
    assert len(seen) >= 10, seen
