"""From one generation to the next (racos.core.generations, docs/protocol.md).

Once the change is decided, everything below the generation's end is settled and applied. Then the
table of members is that of the next one, and that is written to the index in one step, with the
position where it begins. When that is durable, and not before, a new driver goes on from there, as
after a restart: so no restart can fall back into a generation that this replica has left behind.
What waits here goes on waiting there.
"""

from typing import TYPE_CHECKING, NamedTuple

from racos.core.config import Config
from racos.core.generations import Regroup
from racos.core.quorum import Quorum
from racos.core.replica import Settings
from racos.mvcc.members.regrouping import regrouped
from racos.mvcc.members.table import Members, read_members
from racos.mvcc.shelf import Shelf
from racos.node.growth.kept import Kept, read_kept, write_begun, write_kept
from racos.node.log.checkpoint import read_applied, write_applied, write_configs
from racos.node.log.index_step import IndexStep
from racos.storage.vow import VowFile

if TYPE_CHECKING:
    from racos.node.driver import Driver


class Standing(NamedTuple):
    """What a replica is according to its index."""

    quorum: Quorum
    lane: int  # the number of lanes if it has none
    is_new: bool  # it can be nothing before it has taken the state of another


def standing(
    shelf: Shelf, told: Quorum, lane: int, member_id: int, generation: int = 0
) -> Standing:
    """`told`, `lane` and `generation` are what it knows without an index: that of a cluster whose
    members never changed may have nothing else."""
    newest = read_kept(shelf, told).generations.newest
    if read_applied(shelf) == (0, 0) and (lane >= told.total or generation > newest.number):
        return Standing(told, told.total, is_new=True)
    members = read_members(shelf)
    if members.positions:
        ids = [each.id if each is not None else 0 for each in members.positions]
        if member_id in ids:
            lane = ids.index(member_id)
        elif generation != newest.number:  # else it may not have applied yet that it was added
            lane = newest.total
    return Standing(newest.quorum, min(lane, newest.total), is_new=False)


def settle_vow(shelf: Shelf, file: VowFile, founding: Quorum, member_id: int) -> None:
    """Before a replica begins: a directory that was given a vote has said nothing before that."""
    named = dict(read_kept(shelf, founding).directories).get(member_id)
    written = file.written
    if not written.kept and named == written.nonce:
        file.write(written._replace(fresh=False, kept=True, upto=-1))


def quorum_of(members: Members, before: Quorum) -> Quorum:
    """Of a table's members: as many fragments rebuild a value as can be, or as before."""
    most = Quorum.of(len(members.positions))
    if before.data == before.answers:
        return most
    return Quorum(most.total, most.faults, min(before.data, most.data))


class Succession:
    """The end of one driver's generation. Call `turn` at the end of each of the driver's turns."""

    __slots__ = (
        "_driver",
        "_settings",
        "_step",
        "end",
        "is_closing",
        "is_over",
        "kept",
    )

    def __init__(self, driver: Driver, settings: Settings, shelf: Shelf) -> None:
        self._driver = driver
        self._settings = settings
        self.kept: Kept = read_kept(shelf, settings.quorum)
        self._step: IndexStep | None = None  # with which the next generation begins
        # The round before which this generation ends; 0 if it goes on.
        self.end = self.kept.generations.newest.end
        self.is_closing = False  # nothing more is said in this generation
        self.is_over = False  # durably: another driver goes on

    def decided(self, regroup: Regroup, position: int) -> int | None:
        """A batch with that was handed out, or found in the log: the end, if it acts."""
        newest = self.kept.generations.newest
        if regroup.generation != newest.number or newest.end:
            return None
        end = position // newest.total + self._settings.rounds_max + 1
        self.kept, self.end = self.kept.ended(regroup, end), end
        write_kept(self._driver.shelf, self.kept)
        self._driver.catalog.dirty = True
        return end

    # -- the end -----------------------------------------------------------------------------------

    def turn(self) -> None:
        """Go on as far as that is possible now."""
        if self._step is None and self._is_settled():
            self._step, self.is_closing = self._close(), True
        if self._step is not None and not self.is_over:
            self.is_over = self._step.is_durable()

    def _is_settled(self) -> bool:
        driver, end = self._driver, self.kept.generations.newest.end_position
        applier = driver.applier
        return (
            driver.frontier >= end
            and applier.between_batches
            and not (applier.waiting or applier.is_under_way or driver.store.owes)
            and applier.position == driver.checkpoint.position
        )

    def _close(self) -> IndexStep:
        """The step of the index behind which the next generation begins."""
        driver, shelf = self._driver, self._driver.shelf
        driver.forget_vow()  # what was found out about earlier lives is of this generation
        table = driver.store.members
        ready = {id_ for id_, _ in self.kept.directories}
        table.replace(regrouped(table.members, ready, self.kept.informed, pairs=self.kept.pairs))
        quorum = quorum_of(table.members, driver.quorum)
        generations = self.kept.generations.succeeded(quorum, self._settings.rounds_max)
        voters = {each.id for each in table.members.positions if each is not None}
        named = tuple([each for each in self.kept.directories if each[0] in voters])
        # A record of its own: when the index is known to rest on it, this step is in it.
        sequence = driver.keeper.writer.reserve_again()
        write_kept(shelf, Kept(generations, named))
        write_begun(shelf, sequence)
        newest = generations.newest
        epoch = driver.replica.configs.newest.epoch + 1
        write_configs(shelf, [Config(epoch, newest.first)])
        write_applied(shelf, newest.start_position, sequence)
        driver.store.commit(sequence)
        return IndexStep(shelf, driver.log, sequence)
