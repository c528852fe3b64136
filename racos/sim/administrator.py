"""Somebody who turns users on, and changes what they may do while they work."""

import random
from collections.abc import Iterator, Sequence

from racos.mvcc.auth.commands import (
    ROOT,
    AuthCommand,
    AuthSwitch,
    Caller,
    PermissionKind,
    RoleAdd,
    RoleGrant,
    RoleRevoke,
    UserAdd,
    UserGrant,
)
from racos.mvcc.command import ByUser, Command, Result, unsigned
from racos.node.driver import Driver
from racos.sim.events import Events
from racos.sim.machine import Machine
from racos.sim.options import Options

_CHANGE_SECONDS = 0.15  # mean time from one change to the next
_NAMES = (b"call/", b"call0")  # the keys by which transactions name their call
# All other keys of all kinds of clients, cut so that each of them is refused only some.
_PARTS = ((b"k", b"k01"), (b"k01", b"kh"), (b"kh", b"ko0020"), (b"ko0020", b"l"))
_KINDS = (PermissionKind.READ, PermissionKind.WRITE, *[PermissionKind.READWRITE] * 6)


def user_of(client: int, users: int) -> str:
    """Who a client is. The first is root, who alone may compact; each other user has one role, of
    the same name."""
    number = client % (users + 1)
    return f"u{number}" if number else ROOT


def by_root(command: Command, driver: Driver) -> Command:
    """As root would send it to that node."""
    accounts = driver.store.accounts
    if not accounts.enabled:
        return command
    return ByUser(unsigned(command), Caller(ROOT, accounts.revision))


class Unheard:
    """The model takes these commands from the decided order; the state shows what they came to."""

    def done(self) -> bool:
        return False

    def set_result(self, _result: Result, /) -> None: ...

    def set_exception(self, _error: Exception, /) -> None: ...


class Administrator:
    """Goes by what the node knows that it asks, which may be old: so some changes are refused."""

    def __init__(self, options: Options, events: Events, machines: Sequence[Machine]) -> None:
        self.stopped = False
        self._events = events
        self._machines = machines
        self._source = random.Random(f"administrator {options.seed}")
        self._users = [user_of(client, options.users) for client in range(1, options.users + 1)]
        events.after(0.0, self._step)

    def _step(self) -> None:
        if not self.stopped:
            self._source.choice(self._machines).call(self._ask)
            self._events.after(self._source.expovariate(1 / _CHANGE_SECONDS), self._step)

    def _ask(self, driver: Driver) -> None:
        commands = [self._draw_change()] if driver.store.accounts.enabled else self._set_up()
        for command in commands:
            driver.submit(by_root(command, driver), Unheard())

    def _set_up(self) -> Iterator[AuthCommand]:
        yield from (UserAdd(ROOT), UserGrant(ROOT, ROOT))
        for user in self._users:
            yield from (UserAdd(user), RoleAdd(user), UserGrant(user, user))
            for part in (_NAMES, *_PARTS):
                yield RoleGrant(user, PermissionKind.READWRITE, *part)
        yield AuthSwitch(on=True)

    def _draw_change(self) -> AuthCommand:
        source = self._source
        kind, role, part = source.random(), source.choice(self._users), source.choice(_PARTS)
        if kind < 0.05:
            return AuthSwitch(on=False)
        if kind < 0.2:
            return RoleRevoke(role, *part)
        return RoleGrant(role, source.choice(_KINDS), *part)
