"""What a client shows to say who it is, and the kind of it that etcd calls simple.

A simple token is 16 letters, a dot and a number, as etcd's. The number says whose it is and when it
was made; the letters sign that with a key that all members have, and with the user's password hash.
So any member can check a token, and a new password ends all of before. When a token was last used
each member knows for itself, until it restarts; of one that it has not seen, the age counts.
"""

import hmac
import re
import secrets
import time
from collections.abc import Callable
from string import ascii_letters
from typing import NamedTuple, Protocol

from etcdshim.backend import Backend
from racos.mvcc.auth.commands import Caller, TokenKey, User
from racos.mvcc.auth.errors import UserNotFound

TTL_SECONDS = 300  # without a use
USED_MAX = 100_000  # tokens whose last use is remembered
_KEY_BYTES = 32
_LETTERS = 16
_NUMBER_BITS = 32  # of the user's number, below the second in which the token was made
_NUMBER = re.compile(r"\d{1,20}", re.ASCII)


class Tokens(Protocol):
    """Makes and checks one kind of token."""

    async def make(self, user: str) -> str:
        """A token for a user who has shown the password. Raises a BackendFailure or GrpcError."""

    def caller(self, token: str) -> Caller | None:
        """Whose token it is; None if it is worth nothing."""


class _Use(NamedTuple):
    """A token that was found good."""

    user: str
    revision: int  # of users and roles then
    at: float  # by the clock that only goes on


class SimpleTokens:
    """See above. `now` is the time of day, which members have to agree on to within the TTL."""

    def __init__(
        self,
        backend: Backend,
        ttl_seconds: float = TTL_SECONDS,
        now: Callable[[], float] = time.time,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._backend = backend
        self._gate = backend.gate
        self._ttl = ttl_seconds
        self._now = now
        self._clock = clock
        self._used: dict[str, _Use] = {}  # least recently used first

    async def make(self, user: str) -> str:
        if not self._gate.accounts.token_key:
            await self._backend.propose(TokenKey(secrets.token_bytes(_KEY_BYTES)))
        facts = self._gate.accounts.users.get(user)
        if facts is None:
            raise UserNotFound(user)  # it was deleted meanwhile
        number = int(self._now()) << _NUMBER_BITS | facts.number
        return f"{self._signature(number, facts)}.{number}"

    def caller(self, token: str) -> Caller | None:
        revision, now = self._gate.accounts.revision, self._clock()
        use = self._used.pop(token, None)
        if use is None or use.revision != revision:
            user = self._user_of(token, is_in_use=use is not None and now - use.at < self._ttl)
        else:
            user = use.user if now - use.at < self._ttl else None
        if user is None:
            return None
        self._used[token] = _Use(user, revision, now)
        if len(self._used) > USED_MAX:
            del self._used[next(iter(self._used))]
        return Caller(user, revision)

    def _user_of(self, token: str, *, is_in_use: bool) -> str | None:
        """The name of the user that it was made for."""
        accounts = self._gate.accounts
        _, _, digits = token.partition(".")
        if not accounts.token_key or not _NUMBER.fullmatch(digits):
            return None
        number = int(digits)
        made_at, user = number >> _NUMBER_BITS, number & (1 << _NUMBER_BITS) - 1
        if not is_in_use and abs(self._now() - made_at) >= self._ttl:
            return None
        name = accounts.names.get(user)
        if name is None:
            return None
        signed = f"{self._signature(number, accounts.users[name])}.{number}"
        return name if hmac.compare_digest(signed.encode(), token.encode()) else None

    def _signature(self, number: int, user: User) -> str:
        text = b"%d %b" % (number, user.password)
        rest = int.from_bytes(hmac.digest(self._gate.accounts.token_key, text, "sha256"), "big")
        letters = []
        for _ in range(_LETTERS):
            rest, letter = divmod(rest, len(ascii_letters))
            letters.append(ascii_letters[letter])
        return "".join(letters)
