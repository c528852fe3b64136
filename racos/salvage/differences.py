"""Finds members whose keys are not the same after the same writes.

Of such two the newer index would be taken, be it right or wrong. The older one is brought as far as
that, by the logs, and then their sums are compared (racos.mvcc.sums). Leases, users and history are
left out, and so is an index that is damaged, of an earlier version, or too far behind.
"""

import shutil
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path

from racos.errors import Corrupt, ShelfError
from racos.mvcc.encoding import COUNTERS, SUMS
from racos.mvcc.sums import Sums, same_sum
from racos.salvage.state import State, common_generations
from racos.salvage.survivor import BadIndex, Progress, Survivor
from racos.salvage.values import Values

__all__ = ["differing"]

# Whoever uses that index finds it again, and names it.
_DAMAGE = (BadIndex, Corrupt, ShelfError)


def differing(
    base: Survivor, survivors: Sequence[Survivor], scratch: Path, progress: Progress
) -> Survivor | None:
    """One whose keys are not those of `base`, which has the newest index."""
    keys = _sum_of_keys(base)
    if keys is None:
        return None
    for other in survivors:
        if other is base or (its := _sum_of_keys(other)) is None:
            continue
        if other.position < base.position:
            its = _sum_at(base.position, other, survivors, scratch, progress)
        if its is not None and not same_sum(its, keys):
            return other
    return None


def _sum_of_keys(survivor: Survivor) -> int | None:
    """None of an index that was put aside: its member has not gone on with that."""
    if (index := survivor.index) is None or survivor.is_aside:
        return None
    with suppress(*_DAMAGE):
        if sums := Sums.decode(index.get(SUMS), index.get(COUNTERS) or b""):
            return sums.live
    return None


def _sum_at(
    position: int, older: Survivor, survivors: Sequence[Survivor], scratch: Path, progress: Progress
) -> int | None:
    """What its keys add up to with all below that applied."""
    generations = common_generations(survivors)
    if any(each.identity.generation > generations.newest.number for each in survivors):
        return None
    if older.position < generations.newest.start_position:
        return None  # between two generations a state changes without a command
    for survivor in survivors:
        survivor.read(generations, older.position, progress)
    shutil.rmtree(scratch, ignore_errors=True)  # of an attempt that did not end
    with suppress(*_DAMAGE):
        state = State(older, survivors, Values(survivors), generations, scratch, progress)
        with closing(state):
            if state.reach(position):
                return state.store.sums.live
    return None
