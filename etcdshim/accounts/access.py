"""Who calls, and whether that one may: what the services ask while users are on.

A member may not have heard yet of the latest users and roles. So nobody is refused for what is
known here alone: first this member catches up with the others.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from etcdshim.accounts.tokens import Tokens
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, InvalidToken, translate
from etcdshim.rpc.call import Call
from racos.mvcc.auth.commands import NOBODY, Caller
from racos.mvcc.auth.errors import AuthError, OldAuthRevision, UserEmpty
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import ByUser, Command, Plain, Range, Result, Txn

TRIES_MAX = 4  # of a command while users and roles change under it

_BEARER = "bearer "


class _Outcome(asyncio.Future[Result]):
    def __init__(self, deadline: float, transit_seconds: float) -> None:
        super().__init__()
        self._deadline = deadline
        self.transit_seconds = transit_seconds

    def seconds_left(self) -> float:
        return self._deadline - self.get_loop().time()


class Access:
    """`gate.accounts.enabled` says whether there is anything to ask."""

    __slots__ = ("_backend", "_tokens", "gate")

    def __init__(self, backend: Backend, tokens: Tokens) -> None:
        self._backend = backend
        self._tokens = tokens
        self.gate = backend.gate

    def caller(self, call: Call) -> Caller:
        """Who calls; NOBODY if the call does not say. Raises InvalidToken."""
        shown = call.header(b"token") or call.header(b"authorization")
        if shown is None:
            name = common_name(call)
            return Caller(name, self.gate.accounts.revision) if name else NOBODY
        token = shown.decode("utf-8", "replace")
        if token[: len(_BEARER)].lower() == _BEARER:
            token = token[len(_BEARER) :]
        caller = self._tokens.caller(token)
        if caller is None:
            raise InvalidToken
        return caller

    def check(self, asked: Plain | Range | Txn, call: Call) -> None:
        """Raise an AuthError if the caller may not do or see this, as far as is known here."""
        if self.gate.accounts.enabled:
            self.gate.guard.check(asked, self.caller(call))

    def vouch(self, asked: Iterable[Plain | Range], call: Call) -> Caller | None:
        """The caller, if it is known here that it may do all of this; else nothing is said yet.

        It names the very users and roles that were asked. So commands that it signs are refused
        all alike if these have changed by their turn, and else none is for a key of its own."""
        check = self.gate.guard.check
        try:
            caller = self.caller(call)
            for each in asked:
                check(each, caller)
        except AuthError:
            return None
        return caller if caller.revision == self.gate.accounts.revision else None

    async def admit(self, asked: Range | Txn, call: Call) -> None:
        """Raise an AuthError unless the caller may read this. If that is so, nothing else happens
        before the caller of this goes on."""
        await self._demand(call, lambda guard, caller: guard.check(asked, caller))

    def passes(self, call: Call, check: Callable[[Guard, Caller], None]) -> bool:
        """Whether it is known here that the caller passes a check. If not, ask `demand`."""
        try:
            check(self.gate.guard, self.caller(call))
        except AuthError:
            return False
        return True

    async def demand(self, call: Call, check: Callable[[Guard, Caller], None]) -> None:
        """Raise GrpcError unless the caller passes a check."""
        try:
            await self._demand(call, check)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def _demand(self, call: Call, check: Callable[[Guard, Caller], None]) -> None:
        gate = self.gate
        try:
            if gate.accounts.enabled:
                check(gate.guard, self.caller(call))
        except AuthError:
            await self._backend.barrier()
            if gate.accounts.enabled:
                check(gate.guard, self.caller(call))

    def propose(self, command: Plain, call: Call) -> Awaitable[Result]:
        """As `Backend.propose`, for the caller: fails with an AuthError if that one may not."""
        if self.gate.accounts.enabled or call.header(b"token") is not None or common_name(call):
            return self._propose(command, call)
        return self.send(command, call)

    def send(self, command: Command, call: Call) -> Awaitable[Result]:
        """As `Backend.propose`; the backend learns how long the caller is going to wait."""
        if call.deadline is None or not hasattr(self._backend, "submit"):
            return self._backend.propose(command)
        outcome = _Outcome(call.deadline, call.transit_seconds)
        self._backend.submit(command, outcome)
        return outcome

    async def _propose(self, command: Plain, call: Call) -> Result:
        tries = 0
        while True:
            try:
                signed = self._signed(command, call)
            except AuthError:
                await self._backend.barrier()
                signed = self._signed(command, call)
            try:
                return await self.send(signed, call)
            except OldAuthRevision, UserEmpty:  # something was changed while it was on its way
                tries += 1
                if tries == TRIES_MAX:
                    raise

    def _signed(self, command: Plain, call: Call) -> Command:
        """The command with its caller, who may do that as far as is known here."""
        if not self.gate.accounts.enabled:
            return command
        caller = self.caller(call)
        self.gate.guard.check(command, caller)
        return ByUser(command, caller)


def common_name(call: Call) -> str:
    """The name in the client's certificate, which was verified; "" without one, and for what came
    through a gateway, whose certificate it is."""
    name: str = getattr(call, "common_name", "")
    return "" if name and call.header(b"grpcgateway-accept") is not None else name
