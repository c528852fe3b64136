"""The newest state that the survivors prove: an index, and what the logs have behind it."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from typing import Final

from racos.core.generations import Generations, Regroup
from racos.core.messages import AppliedRecord
from racos.core.settings import ROUNDS_MAX
from racos.mvcc.command import Command, Puts, Signed, Swaps
from racos.mvcc.compared import Compared
from racos.mvcc.errors import StoreError
from racos.mvcc.store import Store
from racos.node.requests.batch_codec import coded_values, decode, unpack
from racos.salvage.remains import Remains, copy_remains
from racos.salvage.survivor import Progress, Survivor
from racos.salvage.values import Values
from racos.salvage.votes import Slot, taken
from racos.storage.frozen import thaw
from racos.storage.index import Index

__all__ = ["State", "common_generations"]

_BATCHES_PER_STEP: Final = 64  # applied between two steps of the index


class State:
    """The store at the newest position. `base` is whose index it begins with; None: with nothing.

    Its files are in `scratch`, which is made, and is removed when this is closed.
    """

    def __init__(
        self,
        base: Survivor | None,
        survivors: Sequence[Survivor],
        values: Values,
        generations: Generations,
        scratch: Path,
        progress: Progress,
    ) -> None:
        """ShelfError if the index of `base` cannot be used."""
        ids = survivors[0].identity if base is None else base.identity
        if base is not None and base.remains is None:
            thaw(base.index_path, scratch)
        self._index = Index(scratch, member_id=ids.member_id, cluster_id=ids.cluster_id)
        self._survivors = survivors
        self._values = values
        self._generations = generations
        self._steps = 0
        self.remains: Remains | None = None  # if it began with a damaged index
        try:
            if base is not None and base.remains is not None:
                self.remains = copy_remains(base.remains, self._index, progress)
            self.store = Store(self._index)
        except BaseException:
            self.close()  # the next attempt needs its lock
            raise
        self.position = 0 if base is None else base.position
        self.proven = self.position  # below it, no batch is missing or guessed
        self.guessed = 0  # batches taken that no log knows as decided
        self.lost_batches = 0  # decided ones that cannot be read
        self.lost_writes = 0  # that compare a value which is lost
        self.gaps = 0  # some slots of which no log tells what was decided, with decided ones behind
        self.is_cut = False  # too many of those: what is behind was left out
        self.regroups = False  # the number of voters was about to change

    def catch_up(self, *, is_complete: bool) -> None:
        """Apply what the logs have. `is_complete`: they have every acknowledged write."""
        for record in self._told():
            if record.start > self.position:
                if record.start - self.position > ROUNDS_MAX * self._generations.newest.total:
                    self.is_cut = True
                    break
                self.gaps += 1
                self._guess(record.start, is_complete=False)
            for position in record.ones:
                if position >= self.position:
                    self._apply_decided(position)
            self.position = max(self.position, record.end)
            if not (self.gaps or self.lost_batches):
                self.proven = self.position
        else:
            self._guess(None, is_complete=is_complete and not self.regroups)
        self._step()

    def reach(self, end: int) -> bool:
        """Apply what was decided below `end`; whether the logs had all of that."""
        for record in self._told():
            if record.start > self.position:
                break
            for position in record.ones:
                if self.position <= position < end:
                    self._apply_decided(position)
            self.position = max(self.position, min(record.end, end))
        self._step()
        return self.position == end and not (self.lost_batches or self.lost_writes)

    def _told(self) -> list[AppliedRecord]:
        """By all logs together: of the same slots each tells what the others do."""
        told = [record for survivor in self._survivors for record in survivor.applied]
        return sorted(told, key=attrgetter("start"))

    def _apply_decided(self, position: int) -> None:
        descriptor = self._descriptor(position)
        if descriptor is None:
            self.lost_batches += 1
        else:
            self._apply(position, descriptor)

    def _guess(self, end: int | None, *, is_complete: bool) -> None:
        """Go on below `end`, or to the end of the logs, where none of them tells what was
        decided."""
        batches = self._undecided(end, is_complete)
        votes = [vote for survivor in self._survivors for vote in survivor.votes]
        for slot, but in taken(batches, votes, is_complete=is_complete):
            self.guessed += 1
            self.position = self._generations.position(*slot)
            self._apply(self.position, batches[slot], but)
            self.position += 1

    def close(self) -> None:
        self._index.discard()

    def _undecided(self, end: int | None, is_complete: bool) -> dict[Slot, bytes]:
        """What the logs have of these slots. Logs that have all acknowledged batches have enough of
        each to rebuild it, so others are of no interest then."""
        found: dict[Slot, bytes] = {}
        for position in {each for survivor in self._survivors for each in survivor.batches}:
            is_asked = position >= self.position and (end is None or position < end)
            descriptor = self._descriptor(position) if is_asked else None
            if descriptor is None:
                continue
            slot = self._generations.slot(position)
            values = coded_values(descriptor, *slot) if is_complete else ()
            if all(self._values.load(value) is not None for value in values):
                found[slot] = descriptor
        return found

    def _descriptor(self, position: int) -> bytes | None:
        found = (survivor.descriptor(position) for survivor in self._survivors)
        return next((each for each in found if each is not None), None)

    def _apply(self, position: int, descriptor: bytes, but: Collection[int] = ()) -> None:
        """Apply a batch; `but`: the indexes of commands to leave out."""
        slot = self._generations.slot(position)
        commands, change = unpack(descriptor, *slot)
        self.regroups |= isinstance(change, Regroup)
        if but:
            all_ = decode(descriptor, *slot)
            commands = [command for at, command in enumerate(all_) if at not in but]
        for command in commands:
            with suppress(StoreError):  # refused, as it was everywhere
                if isinstance(command, Puts):
                    self.store.put_all(command)
                elif isinstance(command, Swaps):
                    self.store.swap_all(command, want_results=False)
                elif isinstance(command, Signed):
                    self.store.apply_signed(command, want_results=False)
                else:
                    self._apply_one(command)
        self._steps += 1
        if not self._steps % _BATCHES_PER_STEP:
            self._step()

    def _apply_one(self, command: Command) -> None:
        compared = Compared(command)
        compared.want(self.store.values_needed(command))
        while compared.wanted:
            group = compared.wanted[0]
            found = {each: data for each in group if (data := self._values.load(each)) is not None}
            if len(found) < len(group):
                self.lost_writes += 1
                return
            compared.add(found.items())
        self.store.apply(command, compared.loaded, want_result=False)

    def _step(self) -> None:
        self.store.commit(self._steps)
        while self._index.durable(self._steps):
            pass


def common_generations(survivors: Sequence[Survivor]) -> Generations:
    """What the one that knows most of them knows; all agree on those that they know."""
    known = [each.generations for each in survivors if each.generations is not None]
    if known:
        return max(known, key=lambda generations: generations.newest.number)
    return Generations.founded(survivors[0].founding)
