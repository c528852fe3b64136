"""Which of its transitions the code took in a run: a rule that is never used is not tested.

The core counts its own (racos.core.transitions); here is what one sees from outside, and what many
runs together must have done.
"""

from collections import Counter
from collections.abc import Iterable, Mapping

from racos.core.effects import Effects
from racos.core.messages import AppliedRecord, ReserveRecord
from racos.core.transitions import NAMES
from racos.mvcc.command import Command, unsigned
from racos.mvcc.swaps import swap_of

# A handful in 60 seeds: whether these have one at all depends on chance. (Bad fragments that reads
# find, and scrubs, have a test of their own.)
RARE = (
    "coin_1_given_up",
    "votes_unsure_cover",
    "starts refused",
    "watches compacted",
    "bad fragments found",
)

# What hundreds of seeds must have done at least once each; and 60, but for the rare ones.
EXPECTED = (
    *NAMES,
    "rounds reserved",
    "slots applied",
    "own batch rejected",
    "chunk served",
    "reads done",
    "lanes_off",
    "lanes_on",
    "fragments healed",
    "fragments pruned",
    "bad fragments found",
    "fragments dropped by a scrub",
    "starts refused",
    "states taken",
    "states found wrong",
    "alarms raised",
    "refused for want of space",
    "disks lost",
    "disks rebuilt",
    "members replaced",
    "ballast bytes given",
    "records replayed",
    "leases granted",
    "leases renewed",
    "leases expired",
    "leases revoked",
    "leases ended with keys",
    "expiries that came too late",
    "watches compacted",
    "backups",
    "long lists",
    "parts of frames",
    "contested",
    "swaps that put",
    "swaps that delete",
    "users admitted",
    "users refused: OldAuthRevision",
    "users refused: PermissionDenied",
    "users refused: UserEmpty",
)


class Transitions:
    """Of all replicas and all their lives."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()

    def note(self, effects: Effects) -> None:
        """One turn of a replica."""
        counts = self.counts
        for record in effects.records:
            if isinstance(record, AppliedRecord):
                counts["slots applied"] += record.end - record.start
            elif isinstance(record, ReserveRecord):
                counts["rounds reserved"] += 1
        for name, happened in (
            ("own batch rejected", effects.rejected),
            ("chunk served", effects.serves),
            ("reads done", effects.reads),
        ):
            if happened:
                counts[name] += len(happened)

    def note_order(self, order: Iterable[Command], verdicts: Mapping[str, int]) -> None:
        """All commands of a run, and what the model has said to their callers."""
        for command in order:
            if swap := swap_of(unsigned(command)):
                self.counts["swaps that delete" if swap[2] is None else "swaps that put"] += 1
        for refusal, count in verdicts.items():
            self.counts[f"users refused: {refusal}" if refusal else "users admitted"] = count
