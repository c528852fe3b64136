"""A data directory belongs to one member of one cluster, and to one process at a time."""

import errno
import fcntl
import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from racos.storage.disk import OsDisk, OsFile
from racos.storage.identity import (
    DirectoryLock,
    Identity,
    IdentityError,
    Member,
    check_or_create,
    is_about_identity,
    read_identity,
)
from tests.processes import running


def test_a_write_that_finds_the_disk_full_names_its_file(tmp_path, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(OsFile, "write_sync", full)
    with pytest.raises(OSError, match="No space") as caught:
        check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")
    assert is_about_identity(caught.value)


def test_created_once_then_checked(tmp_path: Path) -> None:
    assert check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")
    (tmp_path / "identity.json.new").write_text("left by a crash")
    assert not check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")


@pytest.mark.parametrize(
    ("member_id", "cluster_id", "name", "text"),
    [
        (0xA1, 0xC2, "n1", "belongs to cluster c1, not c2"),
        (0xA2, 0xC1, "n1", "belongs to member a1, not a2"),
    ],
)
def test_another_members_directory_is_refused(
    tmp_path: Path, member_id: int, cluster_id: int, name: str, text: str
) -> None:
    check_or_create(tmp_path, member_id=0xA1, cluster_id=0xC1, name="n1")
    before = (tmp_path / "identity.json").read_bytes()
    with pytest.raises(IdentityError, match=text) as caught:
        check_or_create(tmp_path, member_id=member_id, cluster_id=cluster_id, name=name)
    assert "\n" not in str(caught.value)
    assert (tmp_path / "identity.json").read_bytes() == before


def test_what_a_directory_does_not_say_is_added_and_what_changed_is_kept(tmp_path: Path) -> None:
    ids = {"member_id": 0xA1, "cluster_id": 0xC1}
    check_or_create(tmp_path, **ids, name="n1")
    assert read_identity(tmp_path) == Identity(**ids, name="n1")
    for name, url in (("n1", "http://a:1"), ("other", "http://b:2")):
        members = (Member(0xA1, name, (url,)), Member(0xA2, "n2", ("http://c:1", "http://d:1")))
        assert not check_or_create(tmp_path, **ids, name=name, members=members, coin_secret=b"s")
        assert read_identity(tmp_path) == Identity(
            **ids, name=name, members=members, coin_secret=b"s"
        )


AS_BEFORE = """{
  "version": 1,
  "member_id": "a1",
  "cluster_id": "c1",
  "name": "n1",
  "members": [
    {
      "id": "a1",
      "name": "n1",
      "peer_urls": [
        "http://a:1"
      ]
    },
    {
      "id": "b2",
      "name": "n2",
      "peer_urls": [
        "http://b:1"
      ]
    }
  ],
  "coin_secret": "73"
}
"""


def test_only_where_members_have_changed_is_the_format_another_one(tmp_path: Path) -> None:
    """Earlier versions go on with a directory as long as they would understand the log."""
    path = tmp_path / "identity.json"
    path.write_text(AS_BEFORE)
    known = read_identity(tmp_path)
    assert (known.members[1], known.changes) == (Member(0xB2, "n2", ("http://b:1",)), 0)
    path.unlink()
    check_or_create(tmp_path, **known._asdict())
    assert path.read_text() == AS_BEFORE
    vacant = known._replace(members=(known.members[0], Member(0, "", ())), changes=1)
    check_or_create(tmp_path, **vacant._asdict())
    assert read_identity(tmp_path) == vacant
    assert '"version": 2' in path.read_text()


def test_earlier_versions_are_kept_from_a_directory_with_an_origin(tmp_path: Path) -> None:
    """They would forget it."""
    path = tmp_path / "identity.json"
    path.write_text(AS_BEFORE)
    known = read_identity(tmp_path)
    assert known.origin == 0
    check_or_create(tmp_path, **known._replace(origin=2**64 - 1)._asdict())
    assert read_identity(tmp_path) == known._replace(origin=2**64 - 1)
    assert '"version": 4' in path.read_text()


@pytest.mark.parametrize(
    ("content", "text"),
    [
        ("", "damaged"),
        ("[]", "damaged"),
        ('{"version": 1, "member_id": 7}', "damaged"),
        ('{"version": 1, "member_id": "7", "cluster_id": "1", "members": 3}', "damaged"),
        (
            '{"version": 1, "member_id": "7", "cluster_id": "1", "name": "a", '
            '"members": [{"id": "8", "name": "b", "peer_urls": []}]}',
            "damaged: it is not one of the members",
        ),
        ('{"version": 1, "member_id": "-7"}', "damaged: -7 is out of range"),
        (
            '{"version": 4, "member_id": "7", "cluster_id": "1", "name": "a", "origin": "-1"}',
            "damaged: -1 is out of range",
        ),
        ('{"version": 5}', "format version 5 is newer than 4"),
    ],
)
def test_what_cannot_be_read_is_refused_in_one_line(
    tmp_path: Path, content: str, text: str
) -> None:
    (tmp_path / "identity.json").write_text(content)
    with pytest.raises(IdentityError, match=text) as caught:
        check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")
    assert "\n" not in str(caught.value)


def test_a_second_holder_is_refused_until_the_first_lets_go(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    with DirectoryLock(directory):
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700
        with pytest.raises(IdentityError, match="is in use by another process"):
            DirectoryLock(directory)
    DirectoryLock(directory).close()


@pytest.mark.process
def test_the_lock_outlasts_its_file(tmp_path):
    with DirectoryLock(tmp_path):
        check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")
        (tmp_path / "LOCK").unlink()
        for take in (DirectoryLock, DirectoryLock, DirectoryLock.shared):
            with pytest.raises(IdentityError, match="in use"):
                take(tmp_path)
    DirectoryLock(tmp_path).close()


def test_a_wrapper_may_lock_the_directory(tmp_path):
    wrapper = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(wrapper, fcntl.LOCK_EX)
    for _ in range(2):
        with DirectoryLock(tmp_path):
            check_or_create(tmp_path, member_id=1, cluster_id=2, name="n1")
            with pytest.raises(IdentityError, match="in use"):
                DirectoryLock(tmp_path)
    os.close(wrapper)


def test_a_killed_process_leaves_no_lock(tmp_path: Path) -> None:
    code = (
        "import sys; from racos.storage.identity import DirectoryLock;"
        "lock = DirectoryLock(sys.argv[1]); print('locked', flush=True); sys.stdin.read()"
    )
    with running(
        [sys.executable, "-c", code, str(tmp_path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=Path(__file__).parents[2],
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"locked\n"
        with pytest.raises(IdentityError, match="in use"):
            DirectoryLock(tmp_path)
        process.kill()
    DirectoryLock(tmp_path).close()


def test_a_path_that_is_no_directory(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(IdentityError, match="file: File exists"):
        DirectoryLock(tmp_path / "file")


@pytest.fixture
def synced(monkeypatch):
    paths, sync = set(), os.fsync
    monkeypatch.setattr(
        os, "fsync", lambda fd: paths.add(Path(f"/proc/self/fd/{fd}").resolve()) or sync(fd)
    )
    return paths


def test_what_a_killed_process_has_renamed_is_durable_before_it_is_used(tmp_path, synced):
    with DirectoryLock(tmp_path):
        assert tmp_path.resolve() in synced


def test_every_directory_that_is_made_on_the_way_is_durable(tmp_path, synced):
    with DirectoryLock(tmp_path / "a" / "b" / "c"):
        assert synced >= {tmp_path.resolve() / below for below in ("", "a", "a/b")}


def test_the_sync_comes_when_no_other_process_can_rename_any_more(tmp_path, monkeypatch):
    def sync(_disk):
        with pytest.raises(IdentityError, match="in use"):
            DirectoryLock.shared(tmp_path)
        raise OSError(errno.EIO, "Input/output error")

    with monkeypatch.context() as patch:
        patch.setattr(OsDisk, "sync_directory", sync)
        with pytest.raises(IdentityError, match="Input/output error"):
            DirectoryLock(tmp_path)
    DirectoryLock(tmp_path).close()
