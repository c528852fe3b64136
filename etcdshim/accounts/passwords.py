"""Hashes of passwords: slow by design, so they are made and compared beside the event loop."""

import asyncio
from base64 import b64decode
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import bcrypt

from etcdshim.errors import Refusal
from etcdshim.waiting import Bounds, Places

COST = 10
COST_MIN, COST_MAX = 4, 31
BYTES_MAX = 72  # bcrypt looks at no more
THREADS = 2
WAITING_MAX = 256  # a second is worth about ten


def read_hash(text: str) -> bytes | None:
    """One that a caller has made; None if it is no base64. As in etcd, lines may be broken."""
    try:
        return b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
    except ValueError:
        return None


def _fits(data: bytes, hashed: bytes) -> bool:
    try:
        return bcrypt.checkpw(data, hashed)
    except ValueError:  # it is no hash: somebody else made it
        return False


class Passwords:
    """One thread or two, and a bound of how many wait for them."""

    def __init__(self, cost: int = COST) -> None:
        self._cost = cost
        self._threads = ThreadPoolExecutor(THREADS, "password")
        self._is_closed = False
        self._places = Places(THREADS, Bounds(calls=WAITING_MAX - THREADS))

    @property
    def waiting(self) -> int:
        return self._places.waiting

    async def hash(self, password: str) -> bytes:
        """Raises GrpcError for one that is too long, or if too many wait."""
        data = password.encode()
        if len(data) > BYTES_MAX:
            raise Refusal.PASSWORD_TOO_LONG.error()
        return await self._run(lambda: bcrypt.hashpw(data, bcrypt.gensalt(self._cost, b"2a")))

    async def fits(self, password: str, hashed: bytes, deadline: float | None = None) -> bool:
        """Whether the hash is of that password. Raises GrpcError if too many wait."""
        data = password.encode()[:BYTES_MAX]
        return bool(hashed) and await self._run(lambda: _fits(data, hashed), deadline)

    async def _run[T](self, work: Callable[[], T], deadline: float | None = None) -> T:
        async with self._places.take(deadline):
            if self._is_closed:
                raise Refusal.STOPPED.error()
            return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    def close(self) -> None:
        self._is_closed = True
        self._threads.shutdown(wait=False, cancel_futures=True)
