"""Random calls for those who run a member: alarms and what they forbid, hashes, members.

A single etcd and a single server of ours begin empty and see the same calls, so even revisions are
equal. What is different by design (docs/differences.md) is not asked.
"""

import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.both_ways import BothWays, both_ways
from tests.compat.endpoints import memory_server, real_etcd
from tests.compat.pair import Failure, is_same, plain
from tests.compat.requests import Generator
from tests.compat.search import CALLS, SEED, version

pytestmark = [pytest.mark.process, pytest.mark.slow]

MAINTENANCE = "/etcdserverpb.Maintenance/"
CLUSTER = "/etcdserverpb.Cluster/"
LEASE = "/etcdserverpb.Lease/"
NOWHERE = "http://127.0.0.1:1"  # nobody is ever asked there: no change of the members succeeds
IS_OLD = version() < (3, 6)  # it lets nested puts pass without space, and more while corrupt


class Calls:
    """What is asked next. `OWN` stands for the id of the member that is asked."""

    OWN = 1

    def __init__(self, seed: int, *, corrupt: bool) -> None:
        self._rng = random.Random(seed)
        self._corrupt = corrupt  # whether that alarm may be raised
        self.keys = Generator(seed)
        self.compacted = set[int]()  # revisions: etcd keeps their hashes, so they are not asked for
        self._kinds: list[tuple[int, Callable[[], tuple[str, Message]]]] = [
            (8, self.keys.call),
            (3, self._alarm),
            (3, self._lease),
            (3, self._maintenance),
            (2, self._member),
        ]

    def next(self) -> tuple[str, Message]:
        (make,) = self._rng.choices([m for _, m in self._kinds], [w for w, _ in self._kinds])
        return make()

    def is_by_json(self) -> bool:
        return self._rng.random() < 0.1

    def _id(self) -> int:
        return self._rng.choice((self.OWN, 0, 5))

    def _alarm(self) -> tuple[str, Message]:
        action = self._rng.choices((0, 1, 2), (2, 3, 6))[0]
        kind = self._rng.choices((0, 1, 2), (1, 3, self._corrupt))[0]
        request = pb.AlarmRequest(memberID=self._id())
        request.action = pb.AlarmRequest.AlarmAction.ValueType(action)
        request.alarm = pb.AlarmType.ValueType(kind)
        return MAINTENANCE + "Alarm", request

    def _lease(self) -> tuple[str, Message]:
        lease = self._rng.randrange(1, 5)
        ttl = 600 if self._corrupt else self._rng.choice((600, 600, 10**11))
        return self._rng.choice(
            (
                (LEASE + "LeaseGrant", pb.LeaseGrantRequest(ID=lease, TTL=ttl)),
                (LEASE + "LeaseRevoke", pb.LeaseRevokeRequest(ID=lease)),
                (LEASE + "LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=lease)),
            )
        )

    def _maintenance(self) -> tuple[str, Message]:
        wrong = pb.DowngradeRequest(version=self._rng.choice(("", "3", "x", "3.1", "3.99.0")))
        wrong.action = self._rng.choice((pb.DowngradeRequest.VALIDATE, pb.DowngradeRequest.ENABLE))
        revision = self._rng.randint(1, self.keys.revision + 2)
        revision = 0 if revision in self.compacted else revision
        return self._rng.choice(
            (
                (MAINTENANCE + "Status", pb.StatusRequest()),
                (MAINTENANCE + "Hash", pb.HashRequest()),
                (MAINTENANCE + "HashKV", pb.HashKVRequest(revision=revision)),
                (MAINTENANCE + "HashKV", pb.HashKVRequest(revision=revision)),
                (MAINTENANCE + "Defragment", pb.DefragmentRequest()),
                (MAINTENANCE + "MoveLeader", pb.MoveLeaderRequest(targetID=self._id())),
                (MAINTENANCE + "Downgrade", wrong),
            )
        )

    def _member(self) -> tuple[str, Message]:
        urls = self._rng.choice(([], ["x"], ["http://a"], ["http://a:1/path"], ["ftp://a:1"]))
        other = self._rng.choice((0, 5))
        return self._rng.choice(
            (
                (CLUSTER + "MemberList", pb.MemberListRequest(linearizable=bool(other))),
                (CLUSTER + "MemberAdd", pb.MemberAddRequest(peerURLs=urls, isLearner=bool(other))),
                (CLUSTER + "MemberUpdate", pb.MemberUpdateRequest(ID=other, peerURLs=urls)),
                (CLUSTER + "MemberUpdate", pb.MemberUpdateRequest(ID=other, peerURLs=[NOWHERE])),
                (CLUSTER + "MemberPromote", pb.MemberPromoteRequest(ID=self._id())),
                (CLUSTER + "MemberRemove", pb.MemberRemoveRequest(ID=other)),
            )
        )


class Asked:
    """One server, and who it is."""

    def __init__(self, server: BothWays) -> None:
        self._server = server
        seen = server.ask("/etcdserverpb.KV/Range", pb.RangeRequest(key=b"a"))
        self._id = seen.header.member_id

    def ask(self, path: str, request: Message, *, by_json: bool) -> Message | Failure:
        wanted = type(request)()
        wanted.CopyFrom(request)
        for name in ("ID", "memberID", "targetID"):
            if getattr(request, name, 0) == Calls.OWN and not path.startswith(LEASE):
                setattr(wanted, name, self._id)
        if path.startswith(CLUSTER):
            # etcd may never answer a change of members that follows another one at once, even a
            # refused one. This goes through its log between the two, and changes nothing.
            self._server.ask(MAINTENANCE + "Alarm", pb.AlarmRequest())
        answer = self._server.ask(path, wanted, by_json=by_json)
        return answer if isinstance(answer, Failure) else self._compared(plain(answer, 0))

    def _compared(self, answer: Any) -> Message:
        """What means the same with both."""
        if isinstance(answer, pb.AlarmResponse):
            for alarm in answer.alarms:
                alarm.memberID = Calls.OWN if alarm.memberID == self._id else alarm.memberID
            answer.alarms.sort(key=lambda alarm: (alarm.alarm, alarm.memberID))  # etcd has no order
        elif isinstance(answer, pb.HashResponse | pb.HashKVResponse):
            assert answer.hash
            answer.hash = 0
            if IS_OLD and isinstance(answer, pb.HashKVResponse):
                answer.hash_revision = 0
        elif isinstance(answer, pb.MemberListResponse):
            assert [member.ID for member in answer.members] == [self._id]
            answer.ClearField("members")
        elif isinstance(answer, pb.StatusResponse):
            assert 0 < answer.dbSizeInUse <= answer.dbSize
            assert answer.raftIndex >= answer.raftAppliedIndex > 0
            errors = [" ".join(e.replace(str(self._id), "OWN").split()) for e in answer.errors]
            answer = pb.StatusResponse(
                header=answer.header,
                errors=sorted(errors),
                leader=int(answer.leader == self._id),
                isLearner=answer.isLearner,
                dbSizeQuota=0 if IS_OLD else answer.dbSizeQuota,
            )
        return answer  # type: ignore[no-any-return]


def test_a_member_answers_the_same(tmp_path: Path) -> None:
    """It takes the alarm CORRUPT back by itself, so nobody raises that."""
    with LocalCluster(1, data_dir=tmp_path / "racos") as own:
        compare(tmp_path / "etcd", own.endpoints()[0], Calls(SEED, corrupt=False))


def test_the_services_answer_the_same(tmp_path: Path) -> None:
    with memory_server() as own:
        compare(tmp_path / "etcd", own, Calls(SEED, corrupt=not IS_OLD))


def compare(data_dir: Path, own: str, calls: Calls) -> None:
    with real_etcd(data_dir) as theirs, both_ways(theirs) as etcd, both_ways(own) as ours:
        ask_both([Asked(etcd), Asked(ours)], calls)


def ask_both(servers: list[Asked], calls: Calls) -> None:
    seen = Counter[str]()
    for number in range(CALLS // 4):
        path, request = calls.next()
        if IS_OLD and isinstance(request, pb.TxnRequest) and "request_txn" in str(request):
            continue
        by_json = calls.is_by_json()
        answers = [each.ask(path, request, by_json=by_json) for each in servers]
        about = f"call {number} of seed {SEED}{' by JSON' * by_json}: {path} {request}"
        assert is_same(path, *answers), f"{about}\netcd: {answers[0]}\nours: {answers[1]}"
        calls.keys.note(answers[0])
        if isinstance(answers[0], pb.CompactionResponse):
            assert isinstance(request, pb.CompactionRequest)
            calls.compacted.add(request.revision)
        refused = isinstance(answers[0], Failure)
        seen[answers[0].text if refused else path.rpartition("/")[2]] += 1
    assert len(seen) > 15, seen
