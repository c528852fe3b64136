"""Reads a backup: an etcd database file, with or without the SHA-256 that a backup ends with.

Everything in it is checked before it is handed out, and what does not fit is an error that names
the place. Refused in etcd's words where etcd refuses it, too.
"""

import os
import stat
from collections.abc import Callable, Iterator
from hashlib import sha256
from struct import Struct
from types import TracebackType
from typing import NamedTuple

from google.protobuf.message import DecodeError, Message

from racos.backup.accounts import accounts_in
from racos.backup.contents import BUCKETS, GHOST, KEYS, revision_key
from racos.backup.kind import HEAD_BYTES, not_a_backup
from racos.backup.reader import BadDatabase, Database
from racos.mvcc.auth.commands import Accounts
from racos.mvcc.command import Alarm, KeyValue, LeaseGrant
from racos.pb import backup_pb2 as pb
from racos.whole_file import naming

__all__ = ["BackupError", "Source", "State"]

_TRAILER_BYTES = 32
_SECTOR_BYTES = 512  # a database is a multiple of it; what is left over is the trailer
_COPY_BYTES = 1 << 20
_REVISION = Struct(">QcQ")
_REVISION_MAX = (1 << 63) - 1


class BackupError(Exception):
    """The file cannot be restored; one line says why."""


class State(NamedTuple):
    """What a backup says besides keys."""

    revision: int  # the newest
    compact_revision: int  # -1: none
    leases: tuple[LeaseGrant, ...]
    alarms: tuple[Alarm, ...]
    accounts: Accounts
    applied_index: int  # of the raft log: what is above it is not in here
    members: frozenset[int]  # ids


class Source:
    """A backup, open. Use as a context manager. Raises BackupError, BadDatabase or OSError."""

    def __init__(
        self,
        path: str | os.PathLike[str],
        *,
        skip_hash_check: bool = False,
        is_strict: bool = False,
    ) -> None:
        """`is_strict`: also refuse what etcd itself never writes. A backup may have it, if it was
        made of what was left, or by other tools."""
        self.path = os.fspath(path)
        self._is_strict = is_strict
        found = os.stat(path)
        if stat.S_ISFIFO(found.st_mode):
            raise BadDatabase(
                f"{self.path}: a backup is not read in order: save the pipe to a file"
            )
        size = found.st_size
        with naming(self.path), open(path, "rb") as file:
            if why := not_a_backup(file.read(HEAD_BYTES), size):
                raise BadDatabase(f"{self.path}: {why}")
        has_trailer = size % _SECTOR_BYTES == _TRAILER_BYTES
        if not has_trailer and not skip_hash_check:
            raise BackupError(f"{self.path}: snapshot missing hash but --skip-hash-check=false")
        if has_trailer:
            size -= _TRAILER_BYTES
            if not skip_hash_check:
                self._check_hash(size)
        self._database = Database(path, size)

    def __enter__(self) -> Source:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._database.__exit__(kind, error, trace)

    @property
    def size(self) -> int:
        """Bytes of the database."""
        return self._database.size

    @property
    def transaction(self) -> int:
        """See Database."""
        return self._database.transaction

    @property
    def cluster_version(self) -> str:
        """Such as 3.5.0, whatever the last number of the release; empty if it is not noted."""
        noted = dict(self._database.entries(b"cluster"))
        return noted.get(b"clusterVersion", b"").decode(errors="replace")

    def entries(self) -> Iterator[tuple[bytes, bytes | None, bytes]]:
        """Everything, as etcd's `snapshot status` goes through it: (bucket, key, value) of each
        entry, and (bucket, None, b"") where a bucket begins."""
        for bucket in self._database.buckets:
            yield bucket, None, b""
            for key, value in self._database.entries(bucket):
                yield bucket, key, value

    def state(self) -> State:
        if KEYS not in self._database.buckets:
            raise BackupError(f"{self.path}: not a backup of etcd: it has no bucket of keys")
        meta = dict(self._database.entries(b"meta"))
        compacted = max(self._revision_in(meta, name) for name in _COMPACTIONS)
        newest = self._database.last_key(KEYS)
        newest_revision = self._parse_revision(newest)[0] if newest else 1
        if self._is_strict:
            self._check_names()
            if newest and _APPLIED not in meta:  # all of the log would be applied once more
                raise self._bad("it does not say up to which entry of the log it goes")
        return State(
            max(newest_revision, compacted, 1),
            compacted,
            tuple(self._leases()),
            tuple(self._alarms()),
            self._accounts(),
            int.from_bytes(meta.get(_APPLIED, b""), "big"),
            frozenset(self._members()),
        )

    def versions(self) -> Iterator[KeyValue]:
        """Every version in revision order; a tombstone has version 0."""
        last = max(self.state().compact_revision, 1)
        for key, value in self._database.entries(KEYS):
            main, is_tombstone = self._parse_revision(key)
            if main > last + (1 if self._is_strict and value != GHOST else _GAP_MAX):
                raise self._bad(f"there is nothing between revisions {last} and {main}")
            last = max(last, main)
            if value == GHOST:
                continue  # holds the place of a revision, as etcd's --bump-revision leaves one
            found = self._message(pb.KeyValue, value, f"revision {main}")
            if not found.key:
                raise self._bad(f"revision {main} holds a version without a key")
            if is_tombstone:
                yield KeyValue(found.key, 0, main, 0, b"", 0)
                continue
            if found.mod_revision != main or not 0 < found.create_revision <= main:
                raise self._bad(f"revision {main} holds a version of {found.mod_revision}")
            if found.version <= 0:
                raise self._bad(f"revision {main} holds version {found.version} of a key")
            yield KeyValue(
                found.key,
                found.create_revision,
                main,
                found.version,
                found.value,
                found.lease,
            )

    def _check_names(self) -> None:
        """A name that is damaged would take all leases away, or let in every caller."""
        for name in self._database.buckets:
            if name not in BUCKETS:
                raise self._bad(f"etcd has no bucket {name!r}")
        for key, value in self._database.entries(b"auth"):
            if key != b"authRevision" and (key != b"authEnabled" or value not in (b"\0", b"\1")):
                raise self._bad(f"{key!r} in bucket b'auth' makes no sense")

    def _leases(self) -> Iterator[LeaseGrant]:
        for key, value in self._database.entries(b"lease"):
            lease = self._message(pb.Lease, value, f"lease {key.hex()}")
            if not lease.id or lease.ttl <= 0 or lease.id.to_bytes(8, "big", signed=True) != key:
                raise self._bad(f"lease {key.hex()} makes no sense")
            yield LeaseGrant(lease.id, lease.ttl)

    def _accounts(self) -> Accounts:
        buckets = (self._database.entries(name) for name in (b"auth", b"authUsers", b"authRoles"))
        try:
            return accounts_in(*buckets)
        except (DecodeError, ValueError) as error:
            raise self._bad(f"users and roles cannot be read: {error}") from None

    def _alarms(self) -> Iterator[Alarm]:
        for key, _ in self._database.entries(b"alarm"):
            alarm = self._message(pb.AlarmMember, key, "an alarm")
            yield Alarm(alarm.member, alarm.alarm)

    def _members(self) -> Iterator[int]:
        for key, _ in self._database.entries(b"members"):
            try:
                yield int(key, 16)
            except ValueError:
                raise self._bad(f"{key!r} is no member's id") from None

    def _revision_in(self, meta: dict[bytes, bytes], name: bytes) -> int:
        key = meta.get(name)
        if key == revision_key(0, 0, False):  # nothing is written at 0, but one can compact there
            return 0
        return -1 if key is None else self._parse_revision(key)[0]

    def _parse_revision(self, key: bytes) -> tuple[int, bool]:
        is_tombstone = len(key) == _REVISION.size + 1 and key[-1:] == b"t"
        if len(key) == _REVISION.size or is_tombstone:
            main, middle, _ = _REVISION.unpack_from(key)
            if middle == b"_" and 0 < main < _REVISION_MAX:
                return main, is_tombstone
        raise self._bad(f"{key.hex()} is no revision")

    def _message[Parsed: Message](
        self, kind: Callable[[], Parsed], data: bytes, what: str
    ) -> Parsed:
        message = kind()
        try:
            message.ParseFromString(data)
        except DecodeError:
            raise self._bad(f"{what} cannot be read") from None
        return message

    def _check_hash(self, size: int) -> None:
        digest = sha256()
        with naming(self.path), open(self.path, "rb") as file:
            for start in range(0, size, _COPY_BYTES):
                digest.update(file.read(min(_COPY_BYTES, size - start)))
            expected = file.read(_TRAILER_BYTES)
        if digest.digest() != expected:
            raise BackupError(
                f"{self.path}: expected sha256 {expected.hex()}, got {digest.hexdigest()}"
            )

    def _bad(self, reason: str) -> BadDatabase:
        return BadDatabase(f"{self.path}: damaged database file: {reason}")


# Every revision above the last compaction changed something, except where etcd was told to go on at
# a higher one. All that are left out here have their place in the history.
_GAP_MAX = 1_000_000
_APPLIED = b"consistent_index"
_COMPACTIONS = (b"scheduledCompactRev", b"finishedCompactRev")
