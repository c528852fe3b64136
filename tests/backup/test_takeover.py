"""A member started from the data directory of an etcd: what it has then, and what is refused."""

import fcntl
import os
import shutil
from collections.abc import Sequence
from pathlib import Path

import bcrypt
import pytest

from etcdshim.api.raft_log import read
from etcdshim.pb import rpc_pb2
from racos.backup.contents import GHOST, revision_key
from racos.backup.restore import restore
from racos.backup.source import BackupError, Source
from racos.backup.takeover import take_over
from racos.mvcc.command import Alarm, AlarmKind, Range
from racos.mvcc.store import Store
from racos.node.settings.config import NodeConfig
from racos.pb import backup_pb2 as pb
from racos.storage.identity import IDENTITY_NAME
from tests.backup.etcd_member import buckets, log, make, put, request, use
from tests.backup.files import save, sealed, written
from tests.backup.test_restore import config_of, kv, start

EMPTY = pb.Entry(term=1, index=2)  # of a new leader
V2 = b"\x08\x01\x12\x03PUT\x1a"  # a request of the API before v3 up to the length of its path


def config(data_dir: Path) -> NodeConfig:
    return config_of("n1", data_dir, ("n1",))


def restore_empty(data_dir: Path) -> None:
    """A member without data, as a first start leaves one."""
    data_dir.rmdir()
    with Source(save(data_dir.with_suffix(".db"), sealed(written({b"key": []})))) as source:
        restore(source, config(data_dir))


def members_files(data_dir: Path) -> dict[Path, tuple[bytes, int]]:
    files = (path for path in (data_dir / "member").rglob("*") if path.is_file())
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in files}


def taken(data_dir: Path, entries: Sequence[pb.Entry]) -> tuple[str, Store]:
    """What is told, and what the member has, with a database that has entry 1 only."""
    make(data_dir, buckets(1), log([pb.Entry(index=1), *entries])[0])
    told = take_over(config(data_dir), read)
    return told, start(config(data_dir)).store


def test_the_log_comes_on_top_of_the_database(tmp_path: Path) -> None:
    lease = rpc_pb2.LeaseGrantRequest(ID=7, TTL=1)
    alarm = rpc_pb2.AlarmRequest(
        action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=5, alarm=rpc_pb2.CORRUPT
    )
    delete = rpc_pb2.DeleteRangeRequest(key=b"old")
    told, store = taken(
        tmp_path,
        [
            EMPTY,
            request(3, lease_grant=lease),
            request(4, put=rpc_pb2.PutRequest(key=b"leased", lease=7)),
            request(5, put=rpc_pb2.PutRequest(key=b"refused", lease=8)),
            request(6, delete_range=delete),
            put(7, b"big", b"x" * 100_000),
            request(8, compaction=rpc_pb2.CompactionRequest(revision=3)),
            request(9, alarm=alarm),
            put(10, b"refused"),
        ],
    )
    assert told == (
        f"{tmp_path}: took etcd's data over: 1 versions and 0 leases at revision 2, and 8 later "
        "requests from its log; etcd's own files stay as they are"
    )
    assert (store.revision, store.compact_revision) == (5, 3)
    assert [kv[:4] for kv in store.range(Range(b"\0", b"\0")).kvs] == [
        (b"big", 5, 5, 1),
        (b"leased", 3, 3, 1),
    ]
    assert [(lease.id, lease.ttl, lease.keys) for lease in store.leases] == [(7, 2, {b"leased"})]
    assert list(store.alarms) == [Alarm(5, AlarmKind.CORRUPT)]


def test_once_only_and_etcds_files_stay(tmp_path: Path) -> None:
    make(tmp_path, buckets(1), log([pb.Entry(index=1), EMPTY, put(3, b"new")])[0])
    before = members_files(tmp_path)
    assert take_over(config(tmp_path), read)
    assert take_over(config(tmp_path), read) == ""
    assert members_files(tmp_path) == before
    assert start(config(tmp_path)).store.revision == 3


@pytest.mark.parametrize("names", [(), ("member",)])
def test_without_an_etcd(names: Sequence[str], tmp_path: Path) -> None:
    for name in names:
        (tmp_path / name).mkdir()
    assert take_over(config(tmp_path), read) == ""
    assert take_over(config(tmp_path / "none"), read) == ""
    assert [path.name for path in tmp_path.iterdir()] == list(names)


def test_a_crash_on_the_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Before each of the steps that can be seen."""
    make(tmp_path, buckets(1), log([pb.Entry(index=1), EMPTY, put(3, b"new")])[0])
    rename = os.rename
    for steps in range(3):
        done: list[Path] = []

        def some(old: Path, new: Path, steps: int = steps, done: list[Path] = done) -> None:
            if len(done) == steps:
                raise KeyboardInterrupt
            done.append(new)
            rename(old, new)

        with monkeypatch.context() as patched:
            patched.setattr(os, "rename", some)
            with pytest.raises(KeyboardInterrupt):
                take_over(config(tmp_path), read)
        assert not (tmp_path / IDENTITY_NAME).exists()
    assert take_over(config(tmp_path), read)
    assert start(config(tmp_path)).store.revision == 3
    assert not (tmp_path / "restoring").exists()


def test_an_etcd_that_is_used_again(tmp_path: Path) -> None:
    """What it is told then would be missed; that it only ran does not matter."""
    entries = [pb.Entry(index=1), EMPTY, put(3, b"new")]
    make(tmp_path, buckets(1), log(entries)[0])
    assert take_over(config(tmp_path), read)
    for more, is_refused in (([pb.Entry(index=4)], False), ([put(5, b"newer")], True)):
        entries += more
        use(tmp_path, log(entries)[0])
        if is_refused:
            with pytest.raises(BackupError, match="etcd was used again after its data was taken"):
                take_over(config(tmp_path), read)
        else:
            assert take_over(config(tmp_path), read) == ""
    shutil.rmtree(tmp_path / "member")
    assert take_over(config(tmp_path), read) == ""


def test_a_member_that_began_beside_an_etcd(tmp_path: Path) -> None:
    """As versions did that took nothing over: it goes on with what it has, and says so."""
    restore_empty(tmp_path)
    make(tmp_path, buckets(1), log([pb.Entry(index=1)])[0])
    before = members_files(tmp_path)
    assert "is an etcd's data, of which this member has nothing" in take_over(
        config(tmp_path), read
    )
    assert members_files(tmp_path) == before


def refusal(data_dir: Path, of: NodeConfig | None = None) -> str:
    """Why it is refused; nothing is changed then."""
    before = members_files(data_dir)
    with pytest.raises(BackupError) as refused:
        take_over(of or config(data_dir), read)
    assert members_files(data_dir) == before
    assert {path.name for path in data_dir.iterdir()} <= {"member", "LOCK"}
    return str(refused.value)


def test_a_running_etcd(tmp_path: Path) -> None:
    make(tmp_path, buckets(1), log([pb.Entry(index=1)])[0])
    with (tmp_path / "member" / "snap" / "db").open("rb") as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        assert refusal(tmp_path) == f"{tmp_path}: an etcd is running on it: stop it first"


def test_one_of_several_members(tmp_path: Path) -> None:
    first = pb.Entry(index=1)
    change = pb.ConfChange(type=0, node_id=99).SerializeToString()
    added = pb.Entry(term=1, index=2, type=1, data=change)
    make(tmp_path / "a", buckets(1, (1, 2, 3)), log([first])[0])
    make(tmp_path / "b", buckets(1), log([first, added])[0])
    make(tmp_path / "c", buckets(1), log([first])[0])
    assert "one of 3 members" in refusal(tmp_path / "a")
    assert "one of 2 members" in refusal(tmp_path / "b")
    several = config_of("n1", tmp_path / "c")
    assert "for each of the 3 members" in refusal(tmp_path / "c", several)


def test_the_last_one_of_several(tmp_path: Path) -> None:
    removed = pb.Entry(index=2, type=1, data=pb.ConfChange(type=1, node_id=2).SerializeToString())
    make(tmp_path, buckets(1, (1, 2)), log([pb.Entry(index=1), removed, put(3, b"new")])[0])
    assert take_over(config(tmp_path), read)
    assert start(config(tmp_path)).store.revision == 3


def test_users_and_what_they_were_refused(tmp_path: Path) -> None:
    """A log with the plain password is of etcd 3.4; `ann` may write nothing."""
    ann = {"username": "ann", "auth_revision": 4}
    root = {"username": "root", "auth_revision": 4}
    wanted = rpc_pb2.PutRequest(key=b"k", value=b"v")
    _, store = taken(
        tmp_path,
        [
            request(2, auth_user_add=rpc_pb2.AuthUserAddRequest(name="root", password="pw")),
            request(3, auth_user_add=rpc_pb2.AuthUserAddRequest(name="ann", hashedPassword="eA==")),
            request(
                4,
                auth_user_grant_role=rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"),
            ),
            request(5, auth_enable=rpc_pb2.AuthEnableRequest()),
            request(6, put=wanted, header=ann),
            request(7, lease_grant=rpc_pb2.LeaseGrantRequest(ID=7, TTL=9)),
            request(8, put=rpc_pb2.PutRequest(key=b"new", lease=7), header=root),
        ],
    )
    assert store.accounts.enabled
    assert bcrypt.checkpw(b"pw", store.accounts.users["root"].password)
    assert store.accounts.users["ann"].password == b"x"
    assert store.range(Range(b"k")).count == 0
    assert store.range(Range(b"new")).kvs[0].lease == 7


def test_what_etcd_refuses_only_when_it_applies_it_changes_nothing(tmp_path: Path) -> None:
    grant, change = rpc_pb2.AuthRoleGrantPermissionRequest, rpc_pb2.AuthUserChangePasswordRequest
    asked = [
        {"lease_grant": rpc_pb2.LeaseGrantRequest(ID=7, TTL=9_000_000_001)},
        {"lease_grant": rpc_pb2.LeaseGrantRequest(ID=7, TTL=9_000_000_000)},
        {"auth_user_add": rpc_pb2.AuthUserAddRequest(name="ann", hashedPassword="eA==")},
        {"auth_user_change_password": change(name="ann", hashedPassword="a")},
        {"auth_user_change_password": change(name="ann", hashedPassword="e Q==")},
        {"auth_role_add": rpc_pb2.AuthRoleAddRequest(name="r")},
        {"auth_role_grant_permission": grant(name="r")},
        {"auth_role_grant_permission": grant(name="r", perm={"range_end": b"\0"})},
    ]
    _, store = taken(tmp_path, [request(index, **each) for index, each in enumerate(asked, 2)])
    assert [lease.ttl for lease in store.leases if lease.id == 7] == [9_000_000_000]
    assert store.accounts.users["ann"].password == b"x"
    assert not store.accounts.roles["r"]


def test_what_is_left_out_is_named(tmp_path: Path) -> None:
    told, _ = taken(
        tmp_path,
        [
            pb.Entry(index=2, data=V2 + b"\x06/1/key"),
        ],
    )
    assert "left out: keys of the API before v3; " in told


def test_how_members_told_their_names_is_no_data(tmp_path: Path) -> None:
    told, _ = taken(tmp_path, [pb.Entry(index=2, data=V2 + b"\x0c/0/members/1")])
    assert "left out" not in told


def test_a_request_that_is_none(tmp_path: Path) -> None:
    make(tmp_path, buckets(1), log([pb.Entry(index=1), pb.Entry(index=2, data=b"\xff")])[0])
    assert "start etcd on" in refusal(tmp_path)


@pytest.mark.parametrize("name", ["snap/db", "wal/0000000000000000-0000000000000000.wal"])
def test_files_that_are_empty_cut_or_gone(name: str, tmp_path: Path) -> None:
    make(tmp_path, buckets(1), log([pb.Entry(index=1), EMPTY, put(3, b"new")])[0])
    path = tmp_path / "member" / name
    data = path.read_bytes().rstrip(b"\0")
    for cut in (len(data) - 5, 20, 0):
        path.write_bytes(data[:cut])
        assert "start etcd on" in refusal(tmp_path), cut
    path.unlink()
    assert "start etcd on" in refusal(tmp_path)


@pytest.mark.parametrize(
    ("changed", "why"),
    [
        ({b"key": [kv(b"a", 2), kv(b"c", 4)]}, "nothing between revisions 2 and 4"),
        ({b"key": [kv(b"", 2)]}, "a version without a key"),
        ({b"leasd": []}, "no bucket b'leasd'"),
        ({b"auth": [(b"authEnablee", b"\1")]}, "b'authEnablee'"),
        ({b"auth": [(b"authEnabled", b"\3")]}, "b'authEnabled'"),
        ({b"meta": [(b"consistent_indey", bytes(8))]}, "up to which entry"),
    ],
)
def test_a_database_that_has_lost_something(changed, why, tmp_path):
    make(tmp_path, dict(sorted((buckets(1) | changed).items())), log([pb.Entry(index=1)])[0])
    assert why in refusal(tmp_path)


def test_revisions_that_were_compacted_or_passed_over_are_not_lost(tmp_path):
    database = buckets(1)
    database[b"key"] += [kv(b"a", 6), (revision_key(90, 0, False), GHOST), kv(b"b", 91)]
    database[b"meta"].append((b"scheduledCompactRev", revision_key(5, 0, False)))
    make(tmp_path, database, log([pb.Entry(index=1)])[0])
    assert "3 versions and 0 leases at revision 91" in take_over(config(tmp_path), read)


def test_a_database_that_was_never_saved_with_a_key(tmp_path):
    make(tmp_path, buckets(0) | {b"key": [], b"meta": []}, log([put(1, b"k")])[0])
    assert "1 later requests" in take_over(config(tmp_path), read)
