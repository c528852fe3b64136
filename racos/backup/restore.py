"""Makes the data directory of a new cluster's member from a backup.

The state becomes the beginning of the member's log: batches that load it piece by piece (see
racos.mvcc.load), recorded as decided. So a restored member is a member that has these batches, and
nothing else is special about it: it replays them, serves them to one that is behind, heals their
fragments and codes values as any other. The pieces depend on the file and on the cluster's shape
alone, so all members that are restored from one file have the same ones.

A digest of the pieces is the cluster's origin, and members talk only to those with the same. The
ids cannot tell them apart: with the old token and URLs, the new cluster has those of the old one.

The files get their places when they are complete, so nobody starts from what a crash leaves.
"""

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from racos.backup.draft import DRAFT, install, is_unfinished
from racos.backup.source import BackupError, Source, State
from racos.core.messages import AppliedRecord, PayRecord
from racos.core.quorum import Quorum
from racos.erasure.codec import Codec
from racos.mvcc.auth.commands import Accounts
from racos.mvcc.command import Command, KeyValue, Load
from racos.node.disk.datadir import LOG_FOLDER, takes_vow
from racos.node.log.records import encode
from racos.node.requests.batch_codec import BatchEncoder
from racos.node.settings.config import NodeConfig
from racos.node.settings.identity import Identity, identify, remember
from racos.paths import exists, is_dir
from racos.storage.disk import OsDisk
from racos.storage.identity import IDENTITY_NAME, LOCK_NAME, DirectoryLock
from racos.storage.log import Log
from racos.storage.vow import open_vow

__all__ = ["Restored", "restore", "write_member"]

INLINE_LIMIT = 4096  # bytes; fixed, since the members' pieces must not differ
_PIECE_VERSIONS_MAX = 1000
_PIECE_BYTES_MAX = 1 << 20  # of keys and values, but never less than one revision
_PIECE_LEASES_MAX = 10_000
_PIECE_ACCOUNTS_MAX = 1000
_QUEUE_BYTES_MAX = 16 << 20
_REVISION_MAX = (1 << 63) - 1
_OF_A_VOLUME = "lost+found"


class Restored(NamedTuple):
    """What was made."""

    directory: Path
    versions: int
    leases: int
    revision: int
    compact_revision: int


def restore(
    source: Source,
    config: NodeConfig,
    *,
    bump_revision: int = 0,
    mark_compacted: bool = False,
    progress: Callable[[int], None] = lambda _versions: None,
) -> Restored:
    """Restore into config.data_dir, which must be empty or not there.

    Raises BackupError, BadDatabase, ConfigError, IdentityError, LogError or OSError; nothing is in
    config.data_dir then. `progress` is told now and then how many versions are written.
    """
    if mark_compacted != (bump_revision > 0):
        raise BackupError("--mark-compacted required if --revision-bump > 0")
    state = _bumped(source.state(), bump_revision)
    target = config.data_dir
    _check_empty(target)
    is_new = not exists(target)
    with DirectoryLock(target):
        _check_empty(target)  # another one may have had the lock until now
        try:
            _clear(target)  # of an attempt that did not end
            versions = write_member(target / DRAFT, source, state, (), config, progress)
            install(target)
        except BaseException:
            with suppress(OSError):
                (target / IDENTITY_NAME).unlink(missing_ok=True)
                _clear(target)
                (target / LOCK_NAME).unlink()
                if is_new:
                    target.rmdir()
            raise
    return Restored(target, versions, len(state.leases), state.revision, state.compact_revision)


def _check_empty(target: Path) -> None:
    """Raise BackupError unless all that is there may go, or is not in the way."""
    known = {LOCK_NAME, _OF_A_VOLUME}
    if is_unfinished(target):
        known.add(DRAFT)
        if exists(target / DRAFT / IDENTITY_NAME):
            known.add(LOG_FOLDER)  # it was moved already
    if exists(target) and (
        not is_dir(target) or any(each.name not in known for each in target.iterdir())
    ):
        raise BackupError(f'data-dir "{target}" not empty or could not be read')


def _clear(target: Path) -> None:
    """The draft last: it tells whose the log is."""
    for name in (LOG_FOLDER, DRAFT):
        if exists(target / name):
            shutil.rmtree(target / name)


def _bumped(state: State, bump: int) -> State:
    if not bump:
        return state
    revision = state.revision + bump
    if bump < 0 or revision >= _REVISION_MAX:
        raise BackupError(f"--bump-revision {bump} is out of range")
    return state._replace(revision=revision, compact_revision=revision)


def write_member(
    directory: Path,
    source: Source,
    state: State,
    commands: Sequence[Command],
    config: NodeConfig,
    progress: Callable[[int], None] = lambda _versions: None,
) -> int:
    """Write the files of config's member into a directory; returns the number of versions.

    `commands` come on top of the source's state.
    """
    identity = identify(config)
    with DirectoryLock(directory):
        remember(directory, identity, config.k)
        disk = OsDisk(directory / LOG_FOLDER)
        open_vow(disk, may_ask=takes_vow(config))  # it may replace one that has spoken since
        log = Log.open(
            disk,
            member_id=identity.member_id,
            cluster_id=identity.cluster_id,
        )
        try:
            for _ in log.replay():
                raise AssertionError("a new log is empty")
            writer = _Writer(log, config, identity)
            versions = 0
            for piece in _pieces(source, state):
                writer.add(piece)
                versions += len(piece.versions)
                progress(versions)
            for command in commands:
                writer.add(command)
            writer.flush()
        finally:
            log.close()
        if config.n > 1:  # whoever joins a lone member gets a new id
            remember(directory, identity._replace(origin=writer.origin))
    OsDisk(directory).sync_directory()
    return versions


def _pieces(source: Source, state: State) -> Iterator[Load]:
    """Leases, alarms, users and roles, then versions, then the word that this was all."""
    compacted = state.compact_revision
    yield Load(alarms=state.alarms, compact_revision=compacted)
    for accounts in _pieces_of(state.accounts):
        yield Load(compact_revision=compacted, accounts=accounts)
    for start in range(0, len(state.leases), _PIECE_LEASES_MAX):
        leases = state.leases[start : start + _PIECE_LEASES_MAX]
        yield Load(leases=leases, compact_revision=compacted)
    taken: list[KeyValue] = []
    size = 0
    for kv in source.versions():
        full = len(taken) >= _PIECE_VERSIONS_MAX or size >= _PIECE_BYTES_MAX
        if full and kv.mod_revision > taken[-1].mod_revision:  # a revision stays in one piece
            yield Load(tuple(taken), compact_revision=compacted)
            taken, size = [], 0
        taken.append(kv)
        size += len(kv.key) + len(kv.value)
    yield Load(tuple(taken), compact_revision=compacted, revision=state.revision)


def _pieces_of(accounts: Accounts) -> Iterator[Accounts]:
    """None for a state that never had any: it is the same as one of before there were any."""
    if accounts == Accounts(False, 1):
        return
    enabled, revision, users, roles = accounts
    for start in range(0, max(len(users), len(roles), 1), _PIECE_ACCOUNTS_MAX):
        end = start + _PIECE_ACCOUNTS_MAX
        yield Accounts(enabled, revision, users[start:end], roles[start:end])


class _Writer:
    """Puts commands into the log's first slots, each a batch with this member's part of it."""

    def __init__(self, log: Log, config: NodeConfig, identity: Identity) -> None:
        self._log = log
        self._quorum = Quorum(config.n, config.f, config.k)
        self._encoder = BatchEncoder(Codec(config.k, config.n), INLINE_LIMIT)
        self._held = self._quorum.share(identity.lane, 1)
        self._position = 0
        self._digest = sha256()

    @property
    def origin(self) -> int:
        """Of a cluster that begins with what was added; never 0."""
        return int.from_bytes(self._digest.digest()[:8], "big") or 1

    def add(self, command: Command) -> None:
        payload = self._encoder.prepare([command]).payload
        self._digest.update(payload.descriptor)  # which has the digests of coded values
        round_, lane = divmod(self._position, self._quorum.total)
        for record in (
            PayRecord(lane, round_, payload, self._held, says_one=False),
            AppliedRecord(self._position, self._position + 1, (self._position,)),
        ):
            self._log.append(*encode(record))
        self._position += 1
        if self._log.queued_bytes >= _QUEUE_BYTES_MAX:
            self.flush()

    def flush(self) -> None:
        """Make durable what was added."""
        batch = self._log.take()
        if batch is not None:
            batch.run()
            self._log.done(batch)
