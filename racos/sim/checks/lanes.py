"""Configuration epochs: what is said where a lane is off, and who believes what."""

from collections.abc import Iterable, Sequence

from racos.core.config import Change, Config
from racos.core.messages import Hold, Message, Pay, Payload, Record, State, StateRecord, Vote
from racos.node.requests import config_changes
from racos.pb import batch_pb2 as pb
from racos.sim.violation import Violation


class Lanes:
    """Verifies, with epochs reckoned here anew from the order of batches:

    - nobody says anything (PAY, STATE, VOTE, HOLD) about a slot whose lane is off, and nobody had
      done so before the lane was switched off;
    - a replica without a veto says 0 in phase 0 only where one with a veto has written that down;
    - no replica takes another epoch to be in force than the batches it applied say;
    - never more than f lanes are off.

    Not verified: what is never delivered, and whether switching was wise.
    """

    def __init__(self, total: int, faults: int, delay: int) -> None:
        self.configs = [Config()]
        self._faults = faults
        self._delay = delay  # W
        self._total = total
        self._applied = -1  # the highest position any replica applied
        self._spoken = [-1] * total  # per lane, the highest round anybody spoke about
        self._zeros: set[tuple[int, int]] = set()  # (round, lane), since there was an epoch

    def received(self, sender: int, message: Message) -> None:
        """A message reached a replica."""
        if isinstance(message, State | Vote):
            self._said(sender, message.lane, range(message.first, message.last + 1))
        elif isinstance(message, Pay | Hold):
            self._said(sender, message.lane, range(message.round, message.round + 1))

    def _said(self, sender: int, lane: int, rounds: Sequence[int]) -> None:
        self._spoken[lane] = max(self._spoken[lane], rounds[-1])
        if len(self.configs) == 1:
            return
        for round_ in rounds:
            if self._at(round_).off >> lane & 1:
                raise Violation("epochs", f"n{sender} speaks of r{round_}.l{lane}, which is off")

    def wrote(self, replica: int, records: Sequence[Record]) -> None:
        """A replica hands these to its log."""
        for record in records if len(self.configs) > 1 else ():
            if isinstance(record, StateRecord) and not (record.phase or record.value):
                for round_ in range(record.first, record.last + 1):
                    self._wrote_zero(replica, round_, record.lane)

    def _wrote_zero(self, replica: int, round_: int, lane: int) -> None:
        if not self._at(round_).vetoless >> replica & 1:
            self._zeros.add((round_, lane))
        elif (round_, lane) not in self._zeros:
            text = f"n{replica} has no veto, and is the first to say 0 about r{round_}.l{lane}"
            raise Violation("epochs", text)

    def _at(self, round_: int) -> Config:
        return next(each for each in reversed(self.configs) if each.first <= round_)

    def applied(self, batches: Iterable[tuple[int, Payload]]) -> None:
        """A replica applies these batches; each does so in order, and without gaps."""
        for position, payload in batches:
            if position > self._applied:
                self._applied = position
                self._apply(position // self._total, bytes(payload.descriptor))

    def _apply(self, round_: int, descriptor: bytes) -> None:
        change = config_changes.found_in(pb.Batch.FromString(descriptor))
        epoch, _, off, vetoless = self.configs[-1]
        if (
            not isinstance(change, Change)
            or change.epoch != epoch
            or change.on != bool(off >> change.lane & 1)
        ):
            return
        off ^= 1 << change.lane
        if off.bit_count() > self._faults:
            return
        first = round_ + self._delay + 1
        vetoless = vetoless & ~(1 << change.lane) | change.vetoless << change.lane
        self.configs.append(Config(epoch + 1, first, off, vetoless))
        if not change.on and self._spoken[change.lane] >= first:
            text = f"somebody spoke of r{self._spoken[change.lane]}.l{change.lane} already"
            raise Violation("epochs", f"lane {change.lane} is off from r{first} on; {text}")

    def look(self, lane: int, known: Iterable[Config]) -> None:
        """A replica holds these epochs to be in force."""
        for config in known:
            if config not in self.configs:
                raise Violation("epochs", f"n{lane} believes in {config}; there is {self.configs}")
            if config.off.bit_count() > self._faults:
                raise Violation("epochs", f"n{lane} has more than f lanes off: {config}")
