"""Keys as topics and back: the escape, and the templates that say which becomes which.

A topic is UTF-8 without wildcards, control characters and NUL, and does not begin with `$`. What a
key has of these, and `%` itself, is written as %XX per byte.
"""

import re
from hashlib import sha256
from typing import Final, NamedTuple, Self

from ..spec import ClusterError

__all__ = ["KeyTemplate", "TopicTemplate", "escape", "fixed_part", "overlap", "unescape"]

TOPIC_BYTES_MAX: Final = 65_535
_HEAD_CHARACTERS: Final = 1000  # that a topic keeps of a key which is too long
# Besides what the standard forbids, what it lets brokers refuse: control characters and those that
# are none. Bytes that are not UTF-8 come as U+DC80 to U+DCFF.
_PLANES: Final = "".join(
    f"{chr(plane + 0xFFFE)}{chr(plane + 0xFFFF)}" for plane in range(0, 0x110000, 0x10000)
)
_UNFIT: Final = re.compile(f"[%+#\x00-\x1f\x7f-\x9f\udc80-\udcff\ufdd0-\ufdef{_PLANES}]")
_ESCAPED: Final = re.compile(rb"%(25|2B|23|24|7F|[01][0-9A-F]|[89A-F][0-9A-F])")
_EMPTY: Final = "%"  # a topic has at least one character, and this one never stands alone
_FIELD: Final = re.compile(r"\{([^{}]*)\}")


def escape(key: bytes) -> str:
    """A part of a topic."""
    text = key.decode("utf-8", "surrogateescape")
    return _UNFIT.sub(_hexadecimal, text) if _UNFIT.search(text) else text


def unescape(text: str) -> bytes:
    """The inverse of `escape`. What `escape` never writes stays as it is."""
    if text == _EMPTY:
        return b""
    return _ESCAPED.sub(lambda found: bytes.fromhex(found[1].decode()), text.encode())


def _hexadecimal(found: re.Match[str]) -> str:
    return "".join(f"%{byte:02X}" for byte in found[0].encode("utf-8", "surrogateescape"))


class _Template(NamedTuple):
    """Text with one field in it."""

    before: str
    field: str
    after: str

    @classmethod
    def read(cls, option: str, text: str, fields: tuple[str, str]) -> Self:
        found = _FIELD.findall(text)
        if len(found) != 1 or found[0] not in fields:
            either = " or ".join(f"{{{field}}}" for field in fields)
            raise ClusterError(f"{option} {text!r}: it needs {either}, once, and no other braces")
        before, after = text.split(f"{{{found[0]}}}")
        if "{" in before + after or "}" in before + after:
            raise ClusterError(f"{option} {text!r}: braces stand only around a field")
        return cls(before, found[0], after)


class TopicTemplate:
    """The topic of each key below a prefix."""

    def __init__(self, text: str, prefix: bytes) -> None:
        self._parts = _Template.read("--topic", text, ("key", "name"))
        fixed = self._parts.before + self._parts.after
        if _UNFIT.search(fixed) or text.startswith("$"):
            raise ClusterError(
                f"--topic {text!r}: no topic has + # % or control characters, or begins with $"
            )
        if len(fixed.encode()) > TOPIC_BYTES_MAX // 2:
            raise ClusterError("--topic is too long")
        self.text = text
        self._cut = len(prefix) if self._parts.field == "name" else 0
        self.beginning = self._parts.before + escape(prefix[self._cut :])  # of all topics

    def topic(self, key: bytes) -> str:
        topic = f"{self._parts.before}{escape(key[self._cut :])}{self._parts.after}"
        if topic.startswith("$"):
            topic = f"%24{topic[1:]}"
        # No character takes more than four bytes.
        if len(topic) > TOPIC_BYTES_MAX // 4 and len(topic.encode()) > TOPIC_BYTES_MAX:
            return f"{topic[:_HEAD_CHARACTERS]}%~{sha256(key).hexdigest()}{self._parts.after}"
        return topic or _EMPTY

    def is_cut(self, key: bytes) -> bool:
        """Whether the topic has the key's hash instead of its end."""
        return len(key) > TOPIC_BYTES_MAX // 6 and "%~" in self.topic(key)


class KeyTemplate:
    """The key of each topic of a subscription."""

    def __init__(self, text: str, subscription: str) -> None:
        self._parts = _Template.read("--into", text, ("topic", "name"))
        fixed = fixed_part(subscription)
        self._cut = len(fixed) if self._parts.field == "name" else 0
        self.beginning = (self._parts.before + fixed[self._cut :]).encode()  # of all keys

    def key(self, topic: str) -> bytes:
        return (
            self._parts.before.encode() + unescape(topic[self._cut :]) + self._parts.after.encode()
        )


def fixed_part(subscription: str) -> str:
    """What stands before its first wildcard. No topic has the group of a shared one."""
    return re.split("[+#]", re.sub(r"^\$share/[^/]*/", "", subscription), maxsplit=1)[0]


def overlap(one: str | bytes, other: str | bytes) -> bool:
    """Whether something may begin with both."""
    length = min(len(one), len(other))
    return one[:length] == other[:length]
