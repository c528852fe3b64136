"""What became of a call, told by type.

A write either returns `Committed`, or raises `NotExecuted` (it never took effect, and never will)
or `Unknown` (it may have taken effect, or may yet; its key tells later which).
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from racos.client.markers import WriteKey


class Committed(NamedTuple):
    """The write took effect, once, at this revision."""

    revision: int


class ClientError(Exception):
    """Any failure of this client."""


class NotExecuted(ClientError):
    """The write surely had no effect, and never will have one."""


class Conflict(NotExecuted):
    """A compare failed: these keys are not as the write demands."""

    def __init__(self, keys: Sequence[bytes]) -> None:
        super().__init__(f"changed meanwhile: {', '.join(map(repr, keys))}")
        self.keys = tuple(keys)


class Refused(NotExecuted):
    """The cluster refused the request; `text` is etcd's."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class NotTaken(NotExecuted):
    """No member took the request in time: none could be reached, or those that could were busy."""


class Fenced(NotExecuted):
    """Somebody resolved the write's key before it took effect, and so ruled it out."""


class Unknown(ClientError):
    """Whether the write took effect is not known. `Client.resolve(error.key)` settles it."""

    def __init__(self, key: WriteKey, reason: str) -> None:
        super().__init__(f"outcome unknown ({reason}); resolve it by its key {key}")
        self.key = key
        self.reason = reason


class Forgotten(ClientError):
    """The marker of a write is gone: whether it took effect cannot be told. It cannot any more."""


class Unavailable(ClientError):
    """Something that is no write got no answer in time."""


class Compacted(ClientError):
    """What was asked for is no longer kept; `revision` is the lowest that can be read, 0 if the
    cluster did not say."""

    def __init__(self, revision: int = 0) -> None:
        super().__init__(f"history is compacted up to revision {revision or '?'}")
        self.revision = revision


class Damaged(ClientError):
    """A value that was put in pieces cannot be had, as some are missing or are not the right ones;
    or what stands for it is no manifest that this version knows."""

    def __init__(self, key: bytes, reason: str) -> None:
        super().__init__(f"the value of {key!r} cannot be read: {reason}")
        self.key = key


class LeaseLost(ClientError):
    """A lease has ended, or may have: what hung on it is not ours any more."""
