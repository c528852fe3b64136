"""An etcd's data directory taken over by Racos: killed at a busy moment, nothing is lost."""

import random
import re
import shutil
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster, Supervisor
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, LeaseStub, MaintenanceStub
from racos.backup.reader import Database
from tests.backup.test_takeover import refusal
from tests.compat.endpoints import channel
from tests.e2e.backups import etcdctl

pytestmark = [pytest.mark.process, pytest.mark.slow]

WRITES = 1200
COMPACTED = WRITES - 300
LAZY = "--backend-batch-interval=1h"  # in which etcd saves its database by itself
FAST = ("--log-level=error", "--unsafe-no-fsync")


class Writer:
    """A client that does some of everything that changes the store, until the server is gone."""

    def __init__(self, open_channel: grpc.Channel, seed: int) -> None:
        self._rng = random.Random(seed)
        self._kv = KVStub(open_channel)  # type: ignore[no-untyped-call]
        self._lease = LeaseStub(open_channel)  # type: ignore[no-untyped-call]
        self._leases = [0]
        self._acts = [self._grant, self._revoke, self._delete, self._txn, *[self._put] * 16]
        self.revision = 0
        self.revokes = True

    def run(self) -> None:
        try:
            while True:
                self._rng.choice(self._acts)()
        except grpc.RpcError:
            return

    def _request(self) -> pb.PutRequest:
        value = self._rng.randbytes(self._rng.choice((5, 300, 9000)))
        lease = self._rng.choice(self._leases)
        return pb.PutRequest(key=b"k%d" % self._rng.randrange(50), value=value, lease=lease)

    def _put(self) -> None:
        self.revision = self._kv.Put(self._request()).header.revision

    def _delete(self) -> None:
        key = self._request().key
        self._kv.DeleteRange(pb.DeleteRangeRequest(key=key, range_end=key + b"\xff"))

    def _txn(self) -> None:
        put = self._request()
        compare = pb.Compare(
            key=put.key,
            target=pb.Compare.MOD,
            result=pb.Compare.LESS,
            mod_revision=self.revision - 20,
        )
        puts = [pb.RequestOp(request_put=each) for each in (put, pb.PutRequest(key=b"txn"))]
        delete = pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=b"k1"))
        self._kv.Txn(pb.TxnRequest(compare=[compare], success=puts, failure=[delete]))

    def _grant(self) -> None:
        self._leases.append(self._lease.LeaseGrant(pb.LeaseGrantRequest(TTL=3600)).ID)

    def _revoke(self) -> None:
        if self.revokes and len(self._leases) > 3:
            self._lease.LeaseRevoke(pb.LeaseRevokeRequest(ID=self._leases.pop(1)))


def kill_while_busy(etcd: EtcdCluster) -> None:
    """About half of what is written is in the database then, and the rest in the log."""
    with channel(etcd.endpoints()[0]) as open_channel:
        writers = [Writer(open_channel, seed) for seed in range(8)]
        threads = [threading.Thread(target=writer.run) for writer in writers]
        for thread in threads:
            thread.start()
        wait_for(writers, WRITES // 2)
        version = MaintenanceStub(open_channel).Status(pb.StatusRequest()).version
        for writer in writers:  # later releases save the database at each revocation
            writer.revokes = version == "3.5.1"
        compact = pb.CompactionRequest(revision=WRITES // 4, physical=True)
        KVStub(open_channel).Compact(compact)  # type: ignore[no-untyped-call]  # saves the database
        wait_for(writers, max(writer.revision for writer in writers) + WRITES // 2)
        etcd.kill("n1")
        for thread in threads:
            thread.join()


def wait_for(writers: Sequence[Writer], revision: int) -> None:
    deadline = time.monotonic() + 30
    while max(writer.revision for writer in writers) < revision:
        assert time.monotonic() < deadline
        time.sleep(0.005)


def held(cluster: Supervisor, file: Path) -> list[tuple[bytes, bytes]]:
    """What a backup has of keys, with all versions, and of leases, each in order.

    Revisions without their second part: what is left of a compacted one is numbered anew here.
    Without deletions at the compacted one: they are kept here, for those who watch from there on.
    """
    endpoint = f"--endpoints={cluster.endpoints()[0]}"
    etcdctl(endpoint, "compaction", str(COMPACTED), "--physical")
    etcdctl(endpoint, "snapshot", "save", str(file))
    with Database(file, file.stat().st_size - 32) as database:
        return [
            (key[:8] + key[17:], value)
            for name in (b"key", b"lease")
            for key, value in database.entries(name)
            if key[:8] + key[17:] != COMPACTED.to_bytes(8, "big") + b"t"
        ]


def test_killed_while_busy(tmp_path: Path) -> None:
    with EtcdCluster(1, flags=(*FAST, LAZY)) as etcd:
        kill_while_busy(etcd)
        left = shutil.copytree(etcd.data_path("n1"), tmp_path / "left")
    found = []
    for again in (EtcdCluster(1, flags=FAST), LocalCluster(1)):
        shutil.copytree(left, again.data_path("n1"))
        with again:
            found.append(held(again, tmp_path / again.system))
            log = again.log_path("n1").read_text()
    assert found[0] == found[1]
    later = re.search(r"took etcd's data over: .* and (\d+) later requests", log)
    assert later is not None
    assert int(later[1]) > WRITES // 4


def test_what_only_etcd_can_settle_is_refused_with_advice_that_works():
    """Whichever release it is, and whether or not that takes the put."""
    inner = {"success": [{"request_put": {"key": b"nested"}}]}
    everything = pb.RangeRequest(key=b"\0", range_end=b"\0")
    with EtcdCluster(1, flags=(*FAST, LAZY)) as etcd:
        with channel(etcd.endpoints()[0]) as open_channel:
            kv = KVStub(open_channel)
            kv.Put(pb.PutRequest(key=b"spare"))
            alarm = pb.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE")
            MaintenanceStub(open_channel).Alarm(alarm)
            with suppress(grpc.RpcError):
                kv.Txn(pb.TxnRequest(success=[{"request_txn": inner}]))
            *acknowledged, _ = kv.Range(everything).kvs
        etcd.kill("n1")
        assert "start the same etcd" in refusal(etcd.data_path("n1"))
        etcd.start("n1")
        with channel(etcd.endpoints()[0]) as open_channel:  # under the alarm it is not healthy
            spare = pb.DeleteRangeRequest(key=b"spare")
            KVStub(open_channel).DeleteRange(spare, wait_for_ready=True, timeout=30)
            alarm.action = pb.AlarmRequest.DEACTIVATE
            MaintenanceStub(open_channel).Alarm(alarm)
        etcd.stop("n1")
        racos = LocalCluster(1)
        shutil.copytree(etcd.data_path("n1"), racos.data_path("n1"))
    with racos, channel(racos.endpoints()[0]) as open_channel:
        assert list(KVStub(open_channel).Range(everything).kvs) == acknowledged


ACCOUNTS = """
user add ann:a, user add bob:b, user add cert --no-password, role add one, role add two,
role add three, role grant-permission one read a, role grant-permission one write b --prefix,
user grant-role ann one, user grant-role ann two, user grant-role ann three, user delete bob,
user revoke-role ann two, role delete three, role revoke-permission one b --prefix
"""
LOOKS = ("user list", "role list", "user get ann", "user get cert", "role get one")


def test_what_was_taken_from_users_stays_so():
    """etcd 3.5.1 has all of it in its log alone."""

    def told(cluster, lines):
        return [etcdctl(f"--endpoints={cluster.endpoints()[0]}", *line.split()) for line in lines]

    with EtcdCluster(1, flags=(*FAST, LAZY, "--bcrypt-cost=4")) as etcd:
        told(etcd, ACCOUNTS.split(","))
        before = told(etcd, LOOKS)
        etcd.kill("n1")
        racos = LocalCluster(1)
        shutil.copytree(etcd.data_path("n1"), racos.data_path("n1"))
    with racos:
        assert told(racos, LOOKS) == before
    assert before[:3] == ["ann\ncert\n", "one\ntwo\n", "User: ann\nRoles: one\n"]
