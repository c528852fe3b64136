"""Makes a backup of what the stopped members of one cluster have left.

For a cluster that has lost more members than it can: no quorum will ever say again what is newest.
The state is taken from the newest index, with what the logs have behind it (racos.salvage.state),
and large values from the fragments in all directories. What is known to be lost is counted, and
left out only if that was asked for.
"""

import asyncio
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

from racos.backup.contents import Facts, MemberFacts
from racos.backup.snapshot import Snapshot
from racos.errors import Corrupt, ShelfError, ShelfFull
from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.view import View
from racos.node.disk.datadir import LOG_FOLDER, aside
from racos.node.settings.identity import recall
from racos.paths import exists, is_dir
from racos.salvage.differences import differing
from racos.salvage.remains import Remains
from racos.salvage.state import State, common_generations
from racos.salvage.strangers import strangers
from racos.salvage.survivor import BadIndex, Progress, Survivor
from racos.salvage.values import Values
from racos.storage.identity import IDENTITY_NAME, DirectoryLock, Identity, IdentityError
from racos.storage.staging import index_path
from racos.whole_file import PRIVATE, is_special, whole_file

__all__ = ["NotSalvaged", "Salvaged", "Source", "salvage"]

NAMED_MAX: Final = 20  # keys that are named
_KEYS_PER_STEP: Final = 256


class NotSalvaged(Exception):
    """Nothing can be made of these directories; one line says why."""


class _Behind(Exception):
    """The logs do not lead as far as the damaged index of this one was: begin again with that."""

    def __init__(self, survivor: Survivor) -> None:
        super().__init__()
        self.survivor = survivor


class Source(NamedTuple):
    """One directory that was read."""

    directory: Path
    name: str  # of its member
    written_at: float  # when its log was written last, in seconds since 1970; 0: it has none
    damage: Sequence[str]  # a line each


class Salvaged(NamedTuple):
    """What was found, and whether it is in the backup."""

    sources: Sequence[Source]
    members: int  # with a vote in that cluster
    has_state: bool  # not if all began anew, and had taken nothing from others yet
    is_complete: bool  # these logs must have every write that was acknowledged
    revision: int
    keys: int
    guessed: int  # batches of writes taken that no log knows as decided
    lost_batches: int  # of writes, that cannot be read
    lost_writes: int  # that compare a value which is lost
    gaps: int  # where newer writes are known as decided, but not what comes before them
    is_cut: bool  # the newer ones were left out, as too much is missing before them
    lost_values: int  # of versions of keys, present and past
    lost_keys: int  # whose present value is lost
    named: Sequence[bytes]  # the first of them
    size: int | None  # bytes of the backup; None: none was written, because of what is lost
    cut_logs: Sequence[str] = ()  # members whose last records are lost, and may be in no other log
    remains: Remains | None = None  # the state is what a damaged index had left

    @property
    def is_whole(self) -> bool:
        """Whether nothing is known to be lost."""
        lost = self.lost_values or self.lost_batches or self.lost_writes or self.cut_logs
        return self.has_state and not (lost or self.gaps or self.is_cut or self.remains)


def salvage(
    directories: Sequence[Path],
    target: Path,
    *,
    accept_loss: bool = False,
    is_locked: bool = False,
    progress: Progress = lambda _text: None,
) -> Salvaged:
    """Write a backup to `target`, if nothing is lost or that is accepted.

    `is_locked`: the caller holds the directories' locks. Raises NotSalvaged or OSError; no backup
    is there then, and `target` is as it was.
    """
    if is_special(target):  # the work is done beside it
        raise NotSalvaged(f"{target}: not a file: give the name of one")
    with ExitStack() as stack:
        survivors: list[Survivor] = []
        for directory, identity in _identities(directories):
            if not is_locked and (lock := _lock(directory)) is not None:
                stack.enter_context(lock)
            for place in (directory, *aside(directory)):
                if is_dir(place / LOG_FOLDER) or is_dir(index_path(place)):
                    survivors.append(Survivor(place, identity, is_aside=place != directory))
                    stack.callback(survivors[-1].close)
        if not survivors:
            raise NotSalvaged("none of these directories has a log or an index")
        if pair := strangers(survivors):
            raise NotSalvaged(
                f"{pair[1]} is of another cluster than {pair[0]}, though both were founded with "
                "the same flags: leave out the directories of the former one"
            )
        # It is removed unasked, so it has a name that nobody gives to a copy of their data.
        scratch = target.with_name(f"{target.name}.racos-scratch")
        stack.callback(shutil.rmtree, scratch, ignore_errors=True)
        base = _newest(survivors)
        if base is not None and (other := differing(base, survivors, scratch, progress)):
            raise NotSalvaged(
                f"{base.directory} and {other.directory} have different keys after the same "
                "writes: move `index` out of the one that you take to be wrong"
            )
        return _attempts(survivors, scratch, target, progress, accept_loss)


def _attempts(
    survivors: Sequence[Survivor],
    scratch: Path,
    target: Path,
    progress: Progress,
    accept_loss: bool,
) -> Salvaged:
    """With one index after the other; what is left of a damaged one is the last resort."""
    base = _newest(survivors)
    while True:
        shutil.rmtree(scratch, ignore_errors=True)  # of an attempt that did not end
        try:
            return _Run(survivors, base, scratch, target, progress).run(accept_loss)
        except _Behind as behind:
            base = behind.survivor
            continue
        except BadIndex as error:
            error.survivor.condemn(str(error))
        except (Corrupt, ShelfError) as error:
            if base is None or isinstance(error, ShelfFull):
                raise NotSalvaged(str(error)) from None
            # The copy will be gone, and its files are those of the index.
            why = str(error).replace(str(scratch), str(base.index_path))
            why = f"{base.index_path}: {why.removeprefix(f'{base.index_path}: ')}"
            if base.remains is None:
                base.condemn(why)
            else:
                base.damage.append(why)
                base.drop_remains()
        base = _newest(survivors)


def _identities(directories: Sequence[Path]) -> Iterator[tuple[Path, Identity]]:
    """Whose directories these are: of one cluster."""
    cluster: Identity | None = None
    seen: set[Path] = set()
    for directory in directories:
        try:
            identity = recall(directory, "lanes")
        except IdentityError as error:
            raise NotSalvaged(str(error)) from None
        if identity is None and exists(directory / IDENTITY_NAME):
            raise NotSalvaged(
                f"{directory}: an earlier version wrote it, which did not note the members: start "
                "it once with the --initial-... flags that it had, for which it needs no quorum"
            )
        if identity is None:
            raise NotSalvaged(f"{directory}: not the data directory of a member")
        if cluster is not None and identity.cluster_id != cluster.cluster_id:
            raise NotSalvaged(f"{directory} is of another cluster than {directories[0]}")
        if cluster is not None and identity.origin != cluster.origin:
            raise NotSalvaged(
                f"{directory} is of another cluster than {directories[0]}: "
                "they were not restored from the same backup"
            )
        cluster = identity
        if directory.resolve() not in seen:
            seen.add(directory.resolve())
            yield directory, identity


def _lock(directory: Path) -> DirectoryLock | None:
    try:
        return DirectoryLock.shared(directory)
    except IdentityError as error:
        raise NotSalvaged(str(error)) from None


def _newest(survivors: Sequence[Survivor]) -> Survivor | None:
    """Whose index has applied most; None if none can be used."""
    usable = [each for each in survivors if each.index is not None]
    return max(usable, key=attrgetter("position"), default=None)


class _Run:
    """One attempt, on the index of `base`."""

    def __init__(
        self,
        survivors: Sequence[Survivor],
        base: Survivor | None,
        scratch: Path,
        target: Path,
        progress: Progress,
    ) -> None:
        self._survivors = survivors
        self._target = target
        self._progress = progress
        self._values = Values(survivors)
        self._generations = common_generations(survivors)
        position = 0 if base is None else base.position
        for survivor in survivors:
            if survivor.identity.generation <= self._generations.newest.number:
                survivor.read(self._generations, position, progress)
            else:
                survivor.ignore("the index is lost that tells how many members voted when")
        self._base = survivors[0] if base is None else base
        self._state = State(base, survivors, self._values, self._generations, scratch, progress)
        # Of versions: round, lane and index of their values.
        self._lost: set[tuple[int, int, int]] = set()
        self._lost_keys = 0
        self._named: list[bytes] = []
        self._keys = 0

    def run(self, accept_loss: bool) -> Salvaged:
        with closing(self._state) as state:
            state.catch_up(is_complete=self._is_complete)
            ahead = [each for each in self._survivors if each.position > state.proven]
            if damaged := [each for each in ahead if each.remains is not None]:
                raise _Behind(max(damaged, key=attrgetter("position")))
            state.is_cut |= any(each.position > state.position for each in ahead)
            self._count_unreadable()
            with closing(state.store.view()) as view:
                self._check(view)
            found = self._found()
            if not found.is_whole:
                if not accept_loss:
                    return found
                # With holes in it the past would show what never was: only the present is kept.
                state.store.compact_revision = state.store.revision
            return found._replace(size=asyncio.run(self._write()))

    @property
    def _is_complete(self) -> bool:
        """Whether n-f members are here with all that they ever promised."""
        quorum = self._generations.newest.quorum
        voters = {member.id for member in self._base.identity.members[: quorum.total]}
        sound = [each for each in self._survivors if each.has_memory and not each.has_lost_records]
        return len(voters & {each.identity.member_id for each in sound}) >= quorum.answers

    def _found(self) -> Salvaged:
        state = self._state
        sources = [
            Source(
                each.directory,
                each.identity.name,
                each.written_at,
                tuple(dict.fromkeys(each.damage)),
            )
            for each in self._survivors
        ]
        cut = [each for each in self._survivors if each.has_lost_end and each.has_memory]
        return Salvaged(
            sources=sources,
            members=self._generations.newest.total,
            has_state=state.position > 0 or any(each.has_memory for each in self._survivors),
            is_complete=self._is_complete and not state.regroups,
            revision=state.store.revision,
            keys=self._keys,
            guessed=state.guessed,
            lost_batches=state.lost_batches,
            lost_writes=state.lost_writes,
            gaps=state.gaps,
            is_cut=state.is_cut,
            lost_values=len(self._lost),
            lost_keys=self._lost_keys,
            named=tuple(self._named),
            size=None,
            cut_logs=() if self._is_complete else tuple(each.identity.name for each in cut),
            remains=state.remains,
        )

    def _count_unreadable(self) -> None:
        """Keys that a damaged index names without their values, unless they were put since."""
        remains, store = self._state.remains, self._state.store
        if remains is not None:
            lost = [key for key in remains.unreadable if store.present([key]) == [None]]
            self._keys += len(lost)
            self._lost_keys += len(lost)
            self._named += lost[:NAMED_MAX]

    def _check(self, view: View) -> None:
        """Rebuild every large value once, to know what is lost before anything is written."""
        above: bytes | None = b""
        while above is not None:
            versions, above = view.versions(above, _KEYS_PER_STEP)
            for key, group in groupby(versions, key=attrgetter("key")):
                is_lost = False
                for kv in group:
                    is_lost = not self._has(kv)
                self._keys += kv.version > 0
                self._lost_keys += is_lost
                if is_lost and len(self._named) < NAMED_MAX:
                    self._named.append(key)
            self._progress(f"has checked the values of {self._keys} keys")

    def _has(self, kv: KeyValue) -> bool:
        value = kv.value
        if not isinstance(value, CodedValue) or self._values.load(value) is not None:
            return True
        self._lost.add((value.round, value.lane, value.index))
        return False

    def _is_lost(self, kv: KeyValue) -> bool:
        value = kv.value
        if not isinstance(value, CodedValue):
            return False
        return (value.round, value.lane, value.index) in self._lost

    async def _write(self) -> int:
        """The backup; its size in bytes."""
        store = self._state.store
        snapshot = Snapshot(store.view(), self._load, self._facts(), leave_out=self._is_lost)
        try:
            await snapshot.prepare()
            with whole_file(self._target, PRIVATE, ".part") as file:
                async for block in snapshot.blocks():
                    file.write(block)
                    self._progress(f"has written {file.tell()} of {snapshot.size} bytes")
        finally:
            snapshot.close()
        return self._target.stat().st_size

    async def _load(self, values: Sequence[CodedValue]) -> list[bytes]:
        found = []
        for value in values:
            data = self._values.load(value)
            if data is None:
                raise NotSalvaged("a value that was there a moment ago cannot be read any more")
            found.append(data)
        return found

    def _facts(self) -> Facts:
        store = self._state.store
        members = [MemberFacts(*each[:4]) for each in self._base.identity.members if each.id]
        return Facts(
            compact_revision=store.compact_revision,
            leases=store.leases.ttls(),
            alarms=list(store.alarms),
            members=members,
            applied_index=self._state.position + 1,
            accounts=store.accounts.everything(),
        )
