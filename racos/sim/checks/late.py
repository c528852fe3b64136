"""P-15: what was proposed, against what its callers know by then."""

from collections.abc import Iterable, Sequence

from racos.core.messages import PayRecord
from racos.node.requests import batch_codec as batches
from racos.pb import batch_pb2 as pb
from racos.sim.history import Call, Names, Outcome
from racos.sim.violation import Violation


class Late:
    """Verifies, for every batch that a node proposes, that somebody still waits for each command in
    it. So a write whose caller was told that it failed, or has left, takes effect only if it was in
    flight by then; and what is in flight is settled as soon as a quorum can do so (P-14).

    Not verified: compactions, changes of users, renewals and expiries, which have no name and may
    be repeated; and batches of a member without a vote, which are in flight once it has sent them.
    """

    def __init__(self, calls: Sequence[Call], heads: dict[bytes, int]) -> None:
        self._calls = calls
        self._names = Names(calls, heads)
        self._proposed: set[tuple[int, int]] = set()  # a disk that was lost gets them back

    def wrote(self, lane: int, records: Iterable[object]) -> None:
        """A node is about to put these into its log."""
        for record in records:
            if not isinstance(record, PayRecord) or record.lane != lane:
                continue
            if (lane, record.round) not in self._proposed:
                self._proposed.add((lane, record.round))
                self._check(lane, record)

    def _check(self, lane: int, record: PayRecord) -> None:
        if pb.Batch.FromString(record.payload.descriptor).tag:
            return
        for command in batches.decode(record.payload.descriptor, record.round, lane):
            number = self._names.of(command)
            if number is not None and self._calls[number].outcome is not Outcome.OPEN:
                text = f"n{lane} proposes what nobody waits for any more: {self._calls[number]}"
                raise Violation("P-15", text)
