"""What a member of an etcd cluster left on its disk. It is only read."""

import fcntl
import os
import re
from pathlib import Path
from types import TracebackType

from racos.backup.reader import BadDatabase
from racos.backup.source import BackupError, Source
from racos.backup.wal import CHANGE, REQUEST, BadLog, read_tail
from racos.paths import exists, matching
from racos.pb import backup_pb2 as pb

__all__ = ["EtcdMember", "has_etcd"]

_ADD, _REMOVE, _LEARNER = 0, 1, 3  # kinds of changes of the members

# What gives away keys of the API before v3: nodes in a raft snapshot's JSON, requests in the log.
_V2_NODE = b'"Path":"/1/'
_V2_REQUEST = re.compile(rb"\x12.(?:PUT|POST)\x1a..?/1/", re.DOTALL)


def has_etcd(data_dir: Path) -> bool:
    """Whether an etcd ever wrote anything there."""
    member = data_dir / "member"
    return exists(member / "snap" / "db") or any(matching(member / "wal", "*.wal"))


class EtcdMember:
    """An etcd's data directory, kept from being used by etcd as long as this is open.

    Use as a context manager. Raises BackupError, BadDatabase, BadLog or OSError.
    """

    def __init__(self, data_dir: Path) -> None:
        snapshots = data_dir / "member" / "snap"
        path = snapshots / "db"
        if not exists(path):
            raise BadDatabase(f"{path} is missing")
        self._lock = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            self._take_lock(data_dir)
            self.source = Source(path, skip_hash_check=True, is_strict=True)
            try:
                state = self.source.state()
                tail = read_tail(data_dir / "member" / "wal", state.applied_index)
            except BaseException:
                self.source.__exit__(None, None, None)
                raise
        except BaseException:
            os.close(self._lock)
            raise
        self.last_index = tail.last_index
        self.is_torn = tail.is_torn
        self.requests = tail.requests
        self.members = set(state.members)
        for entry in tail.entries:
            if entry.type != REQUEST:
                self._change(entry)
        self.has_v2_keys = any(
            _V2_NODE in path.read_bytes() for path in matching(snapshots, "*.snap")[-1:]
        ) or any(
            _V2_REQUEST.search(path.read_bytes())
            for path in matching(data_dir / "member" / "wal", "*.wal")
        )

    def __enter__(self) -> EtcdMember:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.source.__exit__(kind, error, trace)
        os.close(self._lock)

    def _take_lock(self, data_dir: Path) -> None:
        """etcd holds its database locked as long as it runs."""
        try:
            fcntl.flock(self._lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise BackupError(f"{data_dir}: an etcd is running on it: stop it first") from None

    def _change(self, entry: pb.Entry) -> None:
        if entry.type != CHANGE:
            raise BadLog(f"entry {entry.index} of the log is of unknown kind {entry.type}")
        change = pb.ConfChange.FromString(entry.data)
        if change.type in (_ADD, _LEARNER):
            self.members.add(change.node_id)
        elif change.type == _REMOVE:
            self.members.discard(change.node_id)
