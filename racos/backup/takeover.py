"""Starts a member from the data directory of the one etcd whose place it takes.

What etcd's database holds, and what its log has on top of it, becomes the beginning of the member's
log, as with a restored backup. Its files stay as they are, with the member's beside them: those get
their places when they are complete, the identity last, so that what a crash leaves is gone on with
or done again. A note says how far etcd was, so that nobody misses what it is told after that.
"""

import json
import logging
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import DecodeError

from racos.backup.disputes import disputed
from racos.backup.draft import DRAFT, install
from racos.backup.member import EtcdMember, has_etcd
from racos.backup.reader import BadDatabase, Database
from racos.backup.restore import write_member
from racos.backup.source import BackupError, Source, State
from racos.backup.wal import BadLog, read_tail
from racos.mvcc.auth.commands import AuthSwitch
from racos.mvcc.command import Command, unsigned
from racos.node.disk.datadir import LOG_FOLDER
from racos.node.settings.config import NodeConfig
from racos.paths import exists
from racos.storage.disk import OsDisk
from racos.storage.identity import IDENTITY_NAME, DirectoryLock

__all__ = ["Requests", "take_over"]

log = logging.getLogger(__name__)

_NOTE = "etcd.json"
_GRANT_ANYTHING = ("3.2.", "3.3.", "3.4.", "3.5.")  # some releases of these
_GUIDE = "docs/backup.md tells how to move from etcd"


class Requests(NamedTuple):
    """What the requests in etcd's log come to."""

    commands: tuple[Command, ...]  # in order
    has_invalid_grant: bool = False  # of a permission; it is not among them


_Read = Callable[[Sequence[bytes]], Requests]


def take_over(config: NodeConfig, read: _Read) -> str:
    """Take over the data of an etcd in config.data_dir, if there is any and that was not done.

    A line for the operator, or nothing. `read` knows etcd's requests. Raises BackupError,
    IdentityError, LogError or OSError; the directory is as it was then.
    """
    target = config.data_dir
    if not has_etcd(target):
        return ""
    is_begun = exists(target / DRAFT / IDENTITY_NAME)
    if exists(target / IDENTITY_NAME) or (exists(target / LOG_FOLDER) and not is_begun):
        return _compare(target, read)
    with DirectoryLock(target):
        told = f"{target}: took etcd's data over"
        if not exists(target / LOG_FOLDER):
            try:
                told = _write(config, read)
            except (BadDatabase, BadLog, DecodeError) as error:
                raise BackupError(
                    f"etcd's data cannot be taken over: {error}; start etcd on {target} once more "
                    f"and stop it, or restore a snapshot: {_GUIDE}"
                ) from None
        install(target, _NOTE)
    return told


def _compare(target: Path, read: _Read) -> str:
    """Refuse to go on if etcd was used again: what it was told since would be missed."""
    try:
        data = (target / _NOTE).read_bytes()
    except FileNotFoundError:
        return f"{target / 'member'} is an etcd's data, of which this member has nothing: {_GUIDE}"
    try:
        note = json.loads(data)
        with Database(target / "member" / "snap" / "db") as database:
            if database.transaction == note["transaction"]:
                return ""
        if not read(read_tail(target / "member" / "wal", note["index"]).requests).commands:
            return ""
    except BadDatabase, BadLog, DecodeError, FileNotFoundError, ValueError:
        pass  # so much was written that the log begins later, or nobody can tell
    raise BackupError(
        f"{target}: etcd was used again after its data was taken over, and what it was told since "
        f"is not here: move {target / 'member'} away to go on without that, or into a directory "
        "of its own to begin with it there"
    )


def _write(config: NodeConfig, read: _Read) -> str:
    """Make the member's files in the draft."""
    target = config.data_dir
    draft = target / DRAFT
    log.info("takeover.begin %s", target / "member")
    with EtcdMember(target) as member:
        requests = read(member.requests)
        state = member.source.state()
        _check(config, member)
        _check_outcomes(target, member.source, state, requests)
        if exists(draft):
            shutil.rmtree(draft)
        draft.mkdir(mode=0o700)
        try:
            versions = write_member(draft, member.source, state, _commands(state, requests), config)
        except BaseException:
            shutil.rmtree(draft, ignore_errors=True)  # the disk may be full of it
            raise
        note = {"index": member.last_index, "transaction": member.source.transaction}
    file = OsDisk(draft).create(_NOTE)
    file.write_sync([json.dumps(note).encode()], 0)
    file.close()
    left = []
    if member.has_v2_keys:
        left.append("keys of the API before v3")
    if member.is_torn:
        left.append("a last record that was never written whole")
    return (
        f"{target}: took etcd's data over: {versions} versions and {len(state.leases)} leases at "
        f"revision {state.revision}, and {len(requests.commands)} later requests from its log; "
        + (f"left out: {', '.join(left)}; " if left else "")
        + "etcd's own files stay as they are"
    )


def _commands(state: State, requests: Requests) -> Sequence[Command]:
    """Who asked is of interest only if callers were asked who they are."""
    plain = [unsigned(command) for command in requests.commands]
    is_asked = state.accounts.enabled or any(isinstance(each, AuthSwitch) for each in plain)
    return requests.commands if is_asked else plain


def _check_outcomes(target: Path, source: Source, state: State, requests: Requests) -> None:
    what = disputed(state, source.versions(), _commands(state, requests))
    if requests.has_invalid_grant and source.cluster_version.startswith(_GRANT_ANYTHING):
        what = "a grant of an invalid permission"
    if what:
        # etcd 3.4 notes how far it has got only when it changes something.
        raise BackupError(
            f"etcd's data cannot be taken over: its log has {what}, which some releases of etcd "
            f"apply and others refuse; start the same etcd on {target} once more, put or delete "
            f"a key, and stop it: {_GUIDE}"
        )


def _check(config: NodeConfig, member: EtcdMember) -> None:
    target = config.data_dir
    if len(member.members) > 1 or config.n > 1:
        raise BackupError(
            f"{target}: etcd's data of one of {len(member.members)} members is here, and members "
            f"must begin with the same: take one snapshot with `etcdctl snapshot save` and give it "
            f"to `racos restore` for each of the {config.n} members: {_GUIDE}"
        )
