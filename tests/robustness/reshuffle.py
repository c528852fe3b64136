"""An operator who changes the members of a cluster at random, and stops and starts them meanwhile.

The simulator does the same to drivers. It breaks all connections when peers get other numbers,
which processes do not; nor does it have their directories, flags and answers.
"""

import random
import shutil
import time
from collections.abc import Callable
from functools import partial

import grpc

from cluster.supervisor import LocalCluster, State
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from racos.storage.identity import read_identity
from tests.compat.endpoints import channel
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy

MEMBERS_MAX = 7
_CALL_SECONDS = 8.0
_REFUSALS = (
    "not enough started members",
    "unhealthy cluster",
    "too many learner",
    "in sync with leader",
    "need every member to know them",
)


class Operator:
    """Never takes the majority away, as far as the members let that be known."""

    def __init__(self, cluster: LocalCluster, seed: int) -> None:
        self._cluster = cluster
        self._draw = random.Random(seed)
        self._ids = {member.name: member.ID for member in self._members(cluster.names[0])}
        self._away: set[str] = set()
        self._forgotten = ""  # a member that is down, and that no step starts or removes
        self._learners: set[str] = set()  # added as such, and not promoted yet
        self._written: dict[bytes, bytes] = {}

    def act(self) -> None:
        """One step, after which writes go on and the members are listed rightly."""
        steps = (self._add, self._remove, self._promote, self._stop, self._start, self._wipe)
        self._draw.choices(steps, (5, 4, 3, 3, 3, 1))[0]()
        self._write()
        self._check_list(self._serving())
        time.sleep(self._draw.choice((0, 0, 0.2, 1.0)))

    def forget_one(self) -> None:
        """It is down until `depend_on_it`."""
        self._write()
        self._forgotten = self._draw.choice(self._cluster.names)
        self._say(f"{self._forgotten} is down for long")
        self._cluster.kill(self._forgotten)

    def depend_on_it(self) -> None:
        """So many voters die that the forgotten one is needed, first those whom it knows. Then it
        is started, and has to serve all that was written."""
        cluster, name = self._cluster, self._forgotten
        while self._away:
            self._start()
        others = [each for each in self._running() if each not in self._learners]
        wait_until(lambda: all(map(cluster.is_ready, others)), "the others serve")
        wait_until(self._is_at_rest, "no change is under way")
        self._write()
        known = {each.id for each in read_identity(cluster.data_path(name)).members}
        voting = [each for each in others if cluster.figure(each, "racos_votes")]
        voting.sort(key=lambda each: self._ids[each] not in known)
        needed = int(cluster.figure(voting[0], "racos_voters") or 0) // 2
        for other in self._running():
            if other not in voting[-needed:]:
                self._say(f"kill {other}")
                cluster.kill(other)
                self._away.add(other)
        self._forgotten = ""
        cluster.start(name)
        wait_until(lambda: cluster.is_ready(name), f"{name} serves")
        self._write()
        wait_until(lambda: self._contents(name) == self._written, f"{name} has all")

    def _is_at_rest(self) -> bool:
        def figures() -> list[object]:
            names = ("racos_voters", "racos_votes", "racos_fragments_missing")
            return [self._cluster.figure(each, name) for each in self._running() for name in names]

        before = figures()
        time.sleep(1.5)
        return self._has_settled() and figures() == before and not any(before[2::3])

    def finish(self) -> None:
        """With everybody there, all who can have a vote get one, and all have what was written."""
        cluster = self._cluster
        while self._away:
            self._start()
        while self._learners:
            wait_until(lambda: self._promote() is not False, "a promotion")
        voters = (len(cluster.names) - 1) // 2 * 2 + 1
        votes = partial(cluster.figure, metric="racos_votes")
        wait_until(lambda: list(map(votes, cluster.names)).count(1) >= voters, "all votes")
        wait_until(lambda: all(map(cluster.is_ready, cluster.names)), "all serve")
        self._write()
        for name in cluster.names:
            wait_until(lambda name=name: self._contents(name) == self._written, f"{name} has all")
            self._check_list(name)
        assert_healthy(cluster)

    # -- steps -------------------------------------------------------------------------------------

    def _add(self) -> None:
        cluster = self._cluster
        if len(cluster.names) >= MEMBERS_MAX:
            return
        name, is_learner = cluster.add(), self._draw.random() < 0.5
        self._away.add(name)
        self._say(f"add {name} learner={is_learner}")
        request = pb.MemberAddRequest(peerURLs=[cluster.peer_url(name)], isLearner=is_learner)
        if not self._change(lambda stub: stub.MemberAdd, request, done="Peer URLs already exist"):
            self._forget(name)
            return
        listed = self._members(self._serving())
        (self._ids[name],) = [each.ID for each in listed if each.peerURLs == request.peerURLs]
        if is_learner:
            self._learners.add(name)
        if self._draw.random() < 0.85:
            self._start(name)

    def _remove(self) -> None:
        cluster = self._cluster
        name = self._draw.choice(cluster.names)
        if len(cluster.names) == 1 or name == self._forgotten:
            return
        self._say(f"remove {name}")
        request = pb.MemberRemoveRequest(ID=self._ids[name])
        if self._change(lambda stub: stub.MemberRemove, request, done="not found", leaving=name):
            wait_until(lambda: cluster.state(name) is State.GONE, f"{name} ends")
            self._forget(name)

    def _promote(self) -> bool | None:
        """Whether it was accepted; None if there is nobody."""
        if not self._learners:
            return None
        name = self._draw.choice(sorted(self._learners))
        self._say(f"promote {name}")
        request = pb.MemberPromoteRequest(ID=self._ids[name])
        if not self._change(
            lambda stub: stub.MemberPromote, request, done="only promote a learner"
        ):
            return False
        self._learners.remove(name)
        return True

    def _stop(self) -> None:
        if name := self._spare():
            end = self._draw.choice((self._cluster.kill, self._cluster.stop))
            self._say(f"{end.__name__} {name}")
            end(name)
            self._away.add(name)

    def _start(self, name: str = "") -> None:
        if self._away:
            name = name or self._draw.choice(sorted(self._away))
            self._say(f"start {name}")
            self._cluster.start(name)
            self._away.remove(name)

    def _wipe(self) -> None:
        if not (self._away or self._forgotten) and self._has_settled() and (name := self._spare()):
            self._say(f"wipe {name}")
            self._cluster.kill(name)
            if self._cluster.data_path(name).exists():  # it may only just have been started
                shutil.rmtree(self._cluster.data_path(name))
            self._cluster.start(name)

    def _spare(self) -> str | None:
        """A member without which the others go on."""
        cluster = self._cluster
        name = self._draw.choice(cluster.names)
        others = [each for each in self._running() if each != name and cluster.is_ready(each)]
        others = [each for each in others if cluster.figure(each, "racos_votes")]
        if name not in self._running() or not others:
            return None
        voters = cluster.figure(others[0], "racos_voters")
        return name if voters and len(others) > voters // 2 and self._has_settled() else None

    def _has_settled(self) -> bool:
        """Until values are coded anew, they need the members of before."""
        figures = [self._cluster.figure(name, "racos_values_to_recode") for name in self._running()]
        return not any(figures)

    def _forget(self, name: str) -> None:
        self._cluster.forget(name)
        self._ids.pop(name, None)
        self._away.discard(name)
        self._learners.discard(name)

    def _say(self, text: str) -> None:
        print(f"{time.strftime('%X')}.{time.time_ns() // 10**6 % 1000:03} {text}")

    # -- calls -------------------------------------------------------------------------------------

    def _running(self) -> list[str]:
        return [name for name in self._cluster.names if name not in (*self._away, self._forgotten)]

    def _serving(self, leaving: str = "") -> str:
        """Any member that takes writes; that one only if there is no other."""
        cluster, ready = self._cluster, []

        def find() -> bool:
            for name in self._running():
                assert name == leaving or cluster.state(name) is not State.GONE, f"{name} has ended"
            ready.extend(filter(cluster.is_ready, self._running()))
            return bool(ready)

        wait_until(find, "a member that serves")
        return self._draw.choice([name for name in ready if name != leaving] or ready)

    def _change(self, method: Callable, request: object, done: str, leaving: str = "") -> bool:
        """Whether it was made, and not refused. `done`: what is said if it was made before."""
        for _ in range(5):
            name = self._serving(leaving)
            with channel(self._cluster.endpoint(name)) as to:
                try:
                    method(rpc_pb2_grpc.ClusterStub(to))(request, timeout=_CALL_SECONDS)
                except grpc.RpcError as error:
                    told = error.details()
                else:
                    return True
            self._say(f"  {name}: {told}")
            if any(each in told for each in _REFUSALS):
                return False
            if done in told:
                return True
            self._start()  # the change may wait for one that is away
        raise AssertionError(f"no change: {told}")

    def _write(self) -> None:
        """A small value, and one that is coded."""
        for size in (8, 9000):
            key, value = b"%d" % len(self._written), self._draw.randbytes(size)
            wait_until(lambda key=key, value=value: self._put(key, value), "a write")
            self._written[key] = value

    def _put(self, key: bytes, value: bytes) -> bool:
        name = self._serving()
        with channel(self._cluster.endpoint(name)) as to:
            try:
                rpc_pb2_grpc.KVStub(to).Put(pb.PutRequest(key=key, value=value), _CALL_SECONDS)
            except grpc.RpcError as error:
                self._say(f"  put at {name}: {error.details()}")
                return False
        return True

    def _contents(self, name: str) -> dict[bytes, bytes] | None:
        request = pb.RangeRequest(key=b"0", range_end=b":", serializable=True)
        with channel(self._cluster.endpoint(name)) as to:
            try:
                found = rpc_pb2_grpc.KVStub(to).Range(request, _CALL_SECONDS)
            except grpc.RpcError as error:
                self._say(f"  list at {name}: {error.details()}")
                return None
        return {kv.key: kv.value for kv in found.kvs}

    def _members(self, name: str) -> list[pb.Member]:
        with channel(self._cluster.endpoint(name)) as to:
            request = pb.MemberListRequest(linearizable=True)
            return list(rpc_pb2_grpc.ClusterStub(to).MemberList(request, _CALL_SECONDS).members)

    def _check_list(self, asked: str) -> None:
        """What a member has not heard of another it may leave out."""
        cluster = self._cluster
        listed = {member.ID: member for member in self._members(asked)}
        assert set(listed) == set(self._ids.values()), asked
        for name, id_ in self._ids.items():
            member = listed[id_]
            assert member.name in ("", name), (asked, name, member)
            assert member.peerURLs == [cluster.peer_url(name)], (asked, name, member)
            assert member.clientURLs in ([], [f"http://{cluster.endpoint(name)}"]), (asked, member)
