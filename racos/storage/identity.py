"""Whose data directory this is, and that only one process uses it."""

import fcntl
import json
import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

from racos.storage.disk import OsDisk

__all__ = [
    "IDENTITY_NAME",
    "LOCK_NAME",
    "DirectoryLock",
    "Identity",
    "IdentityError",
    "Member",
    "check_or_create",
    "find_identity",
    "read_identity",
]

# 1: the members are those with whom the cluster began; 2: they have changed since; 3: so has the
# number of those with a vote; 4: the cluster has an origin.
IDENTITY_VERSION = 4
IDENTITY_NAME = "identity.json"
_TEMPORARY = "identity.json.new"
LOCK_NAME = "LOCK"
_HINT = (
    "; it was made before directories named the members: start it once with the --initial-cluster "
    "and --initial-cluster-token of then, and they may change afterwards"
)


class IdentityError(Exception):
    """The data directory is not this process's to use; one line says why."""


class Member(NamedTuple):
    """One of the cluster, as it was last known."""

    id: int  # 0: nobody is at this position
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...] = ()  # as far as it has told them
    directory: int = 0  # the number of the one that it had last (racos.storage.vow); 0: not known

    def as_json(self) -> dict[str, object]:
        fields: dict[str, object] = {
            "id": f"{self.id:x}",
            "name": self.name,
            "peer_urls": self.peer_urls,
        }
        if self.client_urls:  # earlier versions pass them over, so they need no version
            fields["client_urls"] = self.client_urls
        if self.directory:  # likewise
            fields["directory"] = f"{self.directory:x}"
        return fields

    @classmethod
    def from_json(cls, fields: Any) -> Member:
        """Raises ValueError, KeyError or TypeError."""
        return cls(
            _u64(fields["id"]),
            str(fields["name"]),
            tuple(map(str, fields["peer_urls"])),
            tuple(map(str, fields.get("client_urls", ()))),
            _u64(fields.get("directory", "0")),
        )


class Identity(NamedTuple):
    """What a directory says. The ids stay for ever; names and addresses may change."""

    member_id: int
    cluster_id: int
    name: str
    # Not in directories of the first version, until a start learns them from its flags:
    members: tuple[Member, ...] = ()  # by position; that is by id as long as nothing has changed
    coin_secret: bytes = b""
    changes: int = 0  # of the members, since the cluster began
    voters: int = 0  # so many positions have a vote; 0: all
    generation: int = 0  # how often their number had changed when it was written
    data_fragments: int = 0  # k when the directory was made; 0: made before that was noted
    origin: int = 0  # u64, names the backup with which the cluster began; 0: none is noted


class DirectoryLock:
    """Held as long as this object is open; the kernel drops it when the process ends, however.

    The lock is on a file. One on the directory itself stands in if somebody removes that file, and
    keeps systemd-tmpfiles from removing what is old.
    """

    _held: ExitStack

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        """Make the directory (mode 0700) if it is missing, and lock it. IdentityError if taken."""
        try:
            disk = OsDisk(directory)
            self._take(directory, os.O_RDWR | os.O_CREAT, fcntl.LOCK_EX)
            with self._held as held:
                # An earlier process may have ended between a rename and its sync.
                disk.sync_directory()
                self._held = held.pop_all()
        except OSError as error:
            raise IdentityError(f"data directory {directory}: {error.strerror}") from None

    @classmethod
    def shared(cls, directory: str | os.PathLike[str]) -> DirectoryLock | None:
        """As `DirectoryLock(directory)`, but nothing is made, and several may look at once; None
        if no process ever used the directory."""
        lock = cls.__new__(cls)
        try:
            lock._take(directory, os.O_RDONLY, fcntl.LOCK_SH)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise IdentityError(f"data directory {directory}: {error.strerror}") from None
        return lock

    def close(self) -> None:
        self._held.close()

    def __enter__(self) -> DirectoryLock:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _take(self, directory: str | os.PathLike[str], flags: int, how: int) -> None:
        folder, is_taken = Path(directory), False
        with ExitStack() as held:
            with suppress(OSError):  # not every file system locks directories
                # Other programs do so, too: as long as the file is there, that alone counts.
                if not _lock(held, folder, os.O_RDONLY | os.O_DIRECTORY, how):
                    names = os.listdir(folder)
                    is_taken = IDENTITY_NAME in names and LOCK_NAME not in names
            if is_taken or not _lock(held, folder / LOCK_NAME, flags, how):
                raise IdentityError(f"data directory {directory} is in use by another process")
            self._held = held.pop_all()


def _lock(held: ExitStack, path: Path, flags: int, how: int) -> bool:
    """False if somebody else has it."""
    fd = os.open(path, flags | os.O_CLOEXEC, 0o600)
    held.callback(os.close, fd)
    try:
        fcntl.flock(fd, how | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def check_or_create(
    directory: str | os.PathLike[str],
    *,
    member_id: int,
    cluster_id: int,
    name: str,
    members: Sequence[Member] = (),
    coin_secret: bytes = b"",
    changes: int = 0,
    voters: int = 0,
    generation: int = 0,
    data_fragments: int = 0,
    origin: int = 0,
) -> bool:
    """Check that the directory is this member's, or make it so; returns whether it was made. What
    it does not say yet, and names and addresses that have changed, are written. `data_fragments`
    counts for a new one alone: of another, nobody knows whether the flags are still right.

    Hold the directory's lock. IdentityError names both ids when they differ.
    """
    found = find_identity(directory)
    since = changes, voters, generation, data_fragments if found is None else found.data_fragments
    wanted = Identity(member_id, cluster_id, name, tuple(members), coin_secret, *since, origin)
    if found is not None:
        _compare(Path(directory), found, wanted)
        if not members:
            wanted = found._replace(name=name)
    if found != wanted:
        _write(directory, wanted)
    return found is None


def find_identity(directory: str | os.PathLike[str]) -> Identity | None:
    """As `read_identity`; None if the directory is new, or not there."""
    try:
        data = (Path(directory) / IDENTITY_NAME).read_bytes()
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise IdentityError(f"{Path(directory) / IDENTITY_NAME}: {error.strerror}") from None
    return _parse(Path(directory) / IDENTITY_NAME, data)


def read_identity(directory: str | os.PathLike[str]) -> Identity:
    """Whose directory it is. IdentityError if that cannot be read."""
    path = Path(directory) / IDENTITY_NAME
    try:
        return _parse(path, path.read_bytes())
    except OSError as error:
        raise IdentityError(f"{path}: {error.strerror}") from None


def _parse(path: Path, data: bytes) -> Identity:
    try:
        fields = json.loads(data)
        version = int(fields["version"])
        if version > IDENTITY_VERSION:
            raise IdentityError(
                f"{path}: format version {version} is newer than {IDENTITY_VERSION}"
            )
        member_id = _u64(fields["member_id"])
        members = tuple(map(Member.from_json, fields.get("members", ())))
        if members and member_id not in (member.id for member in members):
            raise ValueError("it is not one of the members")
        return Identity(
            member_id,
            _u64(fields["cluster_id"]),
            str(fields["name"]),
            members,
            bytes.fromhex(fields.get("coin_secret", "")),
            int(fields.get("changes", 0)),
            int(fields.get("voters", 0)),
            int(fields.get("generation", 0)),
            int(fields.get("data_fragments", 0)),
            _u64(fields.get("origin", "0")),
        )
    except (ValueError, KeyError, TypeError) as error:
        raise IdentityError(f"{path}: damaged: {error}") from None


def _u64(text: str) -> int:
    number = int(text, 16)
    if not 0 <= number < 1 << 64:
        raise ValueError(f"{text} is out of range")
    return number


def _compare(directory: Path, found: Identity, wanted: Identity) -> None:
    if found.cluster_id != wanted.cluster_id:
        difference = f"cluster {found.cluster_id:x}, not {wanted.cluster_id:x}"
    elif found.member_id != wanted.member_id:
        difference = f"member {found.member_id:x}, not {wanted.member_id:x}"
    else:
        return
    hint = "" if found.members else _HINT
    raise IdentityError(f"{directory}: data directory belongs to {difference}{hint}")


def _version(identity: Identity) -> int:
    """The lowest that can say it, so that earlier versions go on where they can."""
    if identity.origin:
        return 4
    return 3 if identity.voters else 2 if identity.changes else 1


def _write(directory: str | os.PathLike[str], identity: Identity) -> None:
    """All or nothing, also across a power loss."""
    fields: dict[str, object] = {
        "version": _version(identity),
        "member_id": f"{identity.member_id:x}",
        "cluster_id": f"{identity.cluster_id:x}",
        "name": identity.name,
    }
    if identity.members:
        fields["members"] = [member.as_json() for member in identity.members]
        fields["coin_secret"] = identity.coin_secret.hex()
    if identity.changes:
        fields["changes"] = identity.changes
    if identity.voters:
        fields["voters"] = identity.voters
        fields["generation"] = identity.generation
    if identity.data_fragments:  # earlier versions pass it over, so it needs no version
        fields["data_fragments"] = identity.data_fragments
    if identity.origin:
        fields["origin"] = f"{identity.origin:x}"
    try:
        _replace(OsDisk(directory), json.dumps(fields, indent=2).encode() + b"\n")
    except OSError as error:
        error.filename = error.filename or os.path.join(directory, _TEMPORARY)
        raise


def is_about_identity(error: OSError) -> bool:
    """Whether it came from writing that file."""
    return os.path.basename(str(error.filename)) == _TEMPORARY


def _replace(disk: OsDisk, data: bytes) -> None:
    if _TEMPORARY in disk.list():
        disk.remove(_TEMPORARY)
    file = disk.create(_TEMPORARY)
    file.write_sync([data], 0)
    file.close()
    disk.rename(_TEMPORARY, IDENTITY_NAME)
    disk.sync_directory()
