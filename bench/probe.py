"""Single questions to running servers: version, member, leader, a backup."""

import asyncio
from collections.abc import Sequence
from hashlib import sha256
from time import monotonic
from typing import Final, NamedTuple

from etcdshim.pb import rpc_pb2

from .feeds import Feed
from .frames import Outcome
from .h2 import Exchange, connect
from .workload import framed
from .workload import message as _unframed

_STATUS_PATH: Final = "/etcdserverpb.Maintenance/Status"
_SNAPSHOT_PATH: Final = "/etcdserverpb.Maintenance/Snapshot"
_TIMEOUT_S: Final = 10.0


class MemberStatus(NamedTuple):
    endpoint: str
    version: str
    leads: bool  # whether it names itself the leader (in Racos a nominal one)
    revision: int
    used_bytes: int = 0  # of its store: dbSizeInUse
    quota_bytes: int = 0  # 0: not told
    size_bytes: int = 0  # dbSize: with free pages, which etcd counts against its quota


class _Call(Exchange):
    """One call with a future, where its cost does not matter."""

    __slots__ = ("response",)

    def __init__(self) -> None:
        super().__init__()
        self.started = monotonic()
        self.response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def answered(self, outcome: Outcome, now: float) -> None:  # noqa: ARG002 (an Exchange's shape)
        if outcome.status != 0:
            self._refuse(f"status {outcome.status}: {outcome.message}")
        elif not self.response.done():
            self.response.set_result(_unframed(self.body))

    def failed(self, reason: str, now: float) -> None:  # noqa: ARG002 (an Exchange's shape)
        self._refuse(reason)

    def _refuse(self, reason: str) -> None:
        if not self.response.done():
            self.response.set_exception(ConnectionError(reason))


class _Backup(Feed):
    """Keeps nothing: its last message is the SHA-256 of all before it."""

    __slots__ = ("_digest", "_last", "is_whole")

    def __init__(self) -> None:
        super().__init__()
        self._digest = sha256()
        self._last = b""
        self.is_whole: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def received(self, message: bytes, now: float) -> None:  # noqa: ARG002 (a Feed's shape)
        self._digest.update(self._last)
        self._last = rpc_pb2.SnapshotResponse.FromString(_unframed(message)).blob

    def ended(self, reason: str, now: float) -> None:  # noqa: ARG002 (a Feed's shape)
        if self.is_whole.done():
            return
        if self._last == self._digest.digest():
            self.is_whole.set_result(None)
        else:
            self.is_whole.set_exception(ConnectionError(f"a backup is not whole: {reason}"))


async def back_up(endpoint: str, timeout: float) -> None:
    """Have a whole backup sent; raises ConnectionError or TimeoutError."""
    connection = await connect(endpoint, (_SNAPSHOT_PATH,), _TIMEOUT_S)
    try:
        backup = _Backup()
        connection.open(backup, 0)
        connection.write(backup, framed(b""))
        connection.half_close(backup)
        connection.flush()
        async with asyncio.timeout(timeout):
            await backup.is_whole
    finally:
        connection.close()


async def ask(endpoint: str, path: str, request: bytes, timeout: float = _TIMEOUT_S) -> bytes:
    """One call on a connection of its own; raises ConnectionError or TimeoutError."""
    connection = await connect(endpoint, (path,), timeout)
    try:
        call = _Call()
        connection.send(call, framed(request))
        connection.flush()
        async with asyncio.timeout(timeout):
            return await call.response
    except TimeoutError:
        raise TimeoutError(f"{endpoint}: no answer in {timeout:g} s") from None
    finally:
        connection.close()


async def member_status(endpoint: str) -> MemberStatus:
    """Ask one member; raises ConnectionError or TimeoutError."""
    status = rpc_pb2.StatusResponse.FromString(await ask(endpoint, _STATUS_PATH, b""))
    leads = status.leader != 0 and status.leader == status.header.member_id
    return MemberStatus(
        endpoint,
        status.version,
        leads,
        status.header.revision,
        status.dbSizeInUse,
        status.dbSizeQuota,
        status.dbSize,
    )


async def leader_position(endpoints: Sequence[str]) -> int:
    """Which endpoint is the leader's; the first if none claims to be."""
    for position, endpoint in enumerate(endpoints):
        if (await member_status(endpoint)).leads:
            return position
    return 0
