"""Writes that take effect once or not at all, and tell which."""

from collections.abc import Sequence
from typing import Any

from etcdshim.pb import rpc_pb2 as pb
from racos.client.calls import Calls, NoAnswer, Rejected, Tries, Unsent
from racos.client.changes import Change, Delete
from racos.client.markers import Verdict, WriteKey
from racos.client.outcomes import (
    Committed,
    Conflict,
    Fenced,
    Forgotten,
    NotExecuted,
    NotTaken,
    Refused,
    Unavailable,
    Unknown,
)
from racos.client.pool import Pool, key_on

_NO_SPACE = "etcdserver: mvcc: database space exceeded"
_NO_MARKER = "none"


class _MarkerTaken(Exception):
    """The write cannot take effect on its marker, and has not: it may go on another one."""


class _Sending:
    """One write under one key, sent as often as it takes."""

    __slots__ = ("change", "key", "may_arrive")

    def __init__(self, change: Change, key: WriteKey, *, may_arrive: bool) -> None:
        self.change = change
        self.key = key
        self.may_arrive = may_arrive  # a copy without an answer may be on its way

    def request(self) -> pb.TxnRequest:
        """Fences itself when a condition fails while a copy is on its way: the condition might hold
        again when that arrives."""
        operations, conditions = self.change
        last = self.key.look()
        if self.may_arrive:
            last = pb.RequestOp(request_txn=self.key.settle())
        return pb.TxnRequest(
            compare=[self.key.compare(), *(each.message() for each in conditions)],
            success=[*(each.message() for each in operations), self.key.mark()],
            failure=[*_looks(self.change), last],
        )

    def outcome(self, answer: Any, *, fenced: bool) -> Committed:
        """What the answer to a request says; `fenced`: whether that one fences itself."""
        if answer.succeeded:
            return Committed(answer.header.revision)
        last = answer.responses[-1]
        if not fenced:
            verdict = self.key.verdict(last.response_range)
        elif last.response_txn.succeeded:
            verdict = Verdict(open=True)  # it was, until this request
        else:
            verdict = self.key.verdict(last.response_txn.responses[0].response_range)
        if verdict.revision:
            return Committed(verdict.revision)
        if verdict.open:
            raise _conflict(self.change, answer.responses[:-1])
        if verdict.gone and fenced:
            raise Unknown(self.key, "its marker is gone")
        raise _MarkerTaken


def _looks(change: Change) -> list[pb.RequestOp]:
    """At the keys of its conditions, to tell which of them failed."""
    return [
        pb.RequestOp(request_range=pb.RangeRequest(key=each.message().key, keys_only=True))
        for each in change.conditions
    ]


def _conflict(change: Change, looked: Sequence[pb.ResponseOp]) -> Conflict:
    found = zip(change.conditions, looked, strict=True)
    return Conflict([each.message().key for each, kv in found if not each.holds(kv.response_range)])


class Writer:
    __slots__ = ("_attempt", "_calls", "_pool")

    def __init__(self, calls: Calls, pool: Pool, attempt: float) -> None:
        self._calls = calls
        self._pool = pool
        self._attempt = attempt  # seconds of one try

    async def write(self, change: Change, seconds: float, key: WriteKey | None = None) -> Committed:
        """Raises NotExecuted or Unknown. With a key that was reserved, the write takes effect once,
        however often and by whomever it is sent."""
        tries = Tries(seconds, self._attempt)
        if key is not None:
            try:
                return await self._send(_Sending(change, key, may_arrive=True), tries)
            except _MarkerTaken:
                raise Fenced(f"the write {key} was ruled out before") from None
        try:
            return await self._write_marked(change, tries)
        except Refused as refused:
            only_deletes = all(isinstance(each, Delete) for each in change.operations)
            if refused.text != _NO_SPACE or not only_deletes:
                raise
        return await self._write_unmarked(change, tries)

    async def _write_unmarked(self, change: Change, tries: Tries) -> Committed:
        """A full cluster takes no marker, and deletions are what makes room. Sent at most once."""
        request = pb.TxnRequest(
            compare=[each.message() for each in change.conditions],
            success=[each.message() for each in change.operations],
            failure=_looks(change),
        )
        while True:
            try:
                answer = await self._calls.call("Txn", request, tries.left)
            except Unsent as failure:
                if not await tries.again():
                    raise NotTaken(f"no member took the write: {failure}") from None
            except Rejected as refused:
                raise Refused(str(refused)) from None
            except NoAnswer as failure:
                raise Unknown(
                    WriteKey.on(self._pool.prefix + _NO_MARKER, 1), str(failure)
                ) from None
            else:
                if not answer.succeeded:
                    raise _conflict(change, answer.responses)
                return Committed(answer.header.revision)

    async def _write_marked(self, change: Change, tries: Tries) -> Committed:
        while True:
            marker = await self._pool.take(tries)
            sending = _Sending(change, key_on(marker), may_arrive=False)
            try:
                done = await self._send(sending, tries)
            except _MarkerTaken:
                if not await tries.again():
                    raise NotTaken("markers were taken away until time was up") from None
                continue
            except NotExecuted:
                if not sending.may_arrive:
                    self._pool.give_back(marker, marker.base)
                raise
            except Unknown:
                self._pool.is_needed = True
                raise
            self._pool.give_back(marker, done.revision)
            return done

    async def _send(self, sending: _Sending, tries: Tries) -> Committed:
        while True:
            fenced = sending.may_arrive
            request = sending.request()
            try:
                # Until there is an answer; this also holds if the caller is cancelled.
                sending.may_arrive = True
                answer = await self._calls.call("Txn", request, tries.seconds)
            except Unsent as failure:
                sending.may_arrive = fenced
                reason = str(failure)
            except Rejected as refused:
                sending.may_arrive = fenced
                if fenced:
                    return await self._rule_out(sending.key, str(refused), tries)
                raise Refused(str(refused)) from None
            except NoAnswer as failure:
                reason = str(failure)
            else:
                sending.may_arrive = fenced
                return sending.outcome(answer, fenced=fenced)
            if not await tries.again():
                if sending.may_arrive:
                    raise Unknown(sending.key, reason)
                raise NotTaken(f"no member took the write: {reason}")

    async def _rule_out(self, key: WriteKey, refusal: str, tries: Tries) -> Committed:
        """A later copy was refused; the first one may still be on its way."""
        try:
            done = await self._settle(key, tries)
        except Unavailable, Refused, Forgotten:
            raise Unknown(key, refusal) from None
        if done is None:
            raise Refused(refusal)
        return done

    async def reserve(self, seconds: float) -> WriteKey:
        """A key for one write, to be kept before that is sent."""
        marker = await self._pool.take(Tries(seconds, self._attempt))
        self._pool.is_needed = True
        return key_on(marker)

    async def resolve(self, key: WriteKey, seconds: float) -> Committed | None:
        """What became of a write; None: it has not taken effect, and from now on it cannot."""
        return await self._settle(key, Tries(seconds, self._attempt))

    async def _settle(self, key: WriteKey, tries: Tries) -> Committed | None:
        while True:
            try:
                answer = await self._calls.call("Txn", key.settle(), tries.seconds)
            except Rejected as refused:
                raise Refused(str(refused)) from None
            except (Unsent, NoAnswer) as failure:
                if not await tries.again():
                    raise Unavailable(f"not resolved yet: {failure}") from None
                continue
            if answer.succeeded:
                return None
            verdict = key.verdict(answer.responses[0].response_range)
            if verdict.gone:
                raise Forgotten(f"the marker of {key} is gone")
            return Committed(verdict.revision) if verdict.revision else None
