"""How a value is kept that no request has room for: in pieces, with a manifest in its place.

The pieces are ordinary keys. Their names begin with the user's key, so that whoever may read and
write keys that begin with `app/` can be given the same right to their pieces.
"""

import re
from typing import Final, NamedTuple, Self

__all__ = ["VALUES", "Group", "Manifest", "group_of", "is_manifest"]

VALUES: Final = b"racos.client/values/"

_HEAD: Final = b"racos: a value in pieces, version "
_TEXT: Final = re.compile(
    _HEAD + rb"1\nsize (\d{1,18})\npieces (\d{1,8})\nsha256 ([0-9a-f]{64})\nid ([0-9a-f]{16})\n"
)
_NAME: Final = re.compile(rb"(.*)#([0-9a-f]{16})/(?:\d{8}|open)", re.DOTALL)


class Group(NamedTuple):
    """The keys that belong to one value of a key. `id` is random, and no other value ever has it.

    So nothing else begins with `prefix`, either: a user's key would have to have this id in it.
    """

    key: bytes
    id: bytes

    @property
    def prefix(self) -> bytes:
        return VALUES + self.key + b"#" + self.id + b"/"

    @property
    def claim(self) -> bytes:
        """Is there from before the first piece until the manifest is: somebody is at work."""
        return self.prefix + b"open"

    def piece(self, number: int) -> bytes:
        return b"%s%08d" % (self.prefix, number)


class Manifest(NamedTuple):
    """Stands as the value of the user's key."""

    id: bytes
    size: int  # bytes of the whole value
    pieces: int
    sha256: str  # of the whole value

    def encode(self) -> bytes:
        text = f"1\nsize {self.size}\npieces {self.pieces}\nsha256 {self.sha256}\nid "
        return _HEAD + text.encode() + self.id + b"\n"

    @classmethod
    def parse(cls, value: bytes) -> Self:
        """Raises ValueError if it is none, or one that this version does not know."""
        match = _TEXT.fullmatch(value)
        if match is None:
            raise ValueError("its manifest is damaged, or of a later version")
        size, pieces, sha256, id_ = match.groups()
        return cls(id_, int(size), int(pieces), sha256.decode())


def is_manifest(value: bytes | bytearray) -> bool:
    """Whether a value as it is stored is to be read as a manifest, or named as a bad one. A user's
    own text that begins so is stored in pieces, however short it is."""
    return value.startswith(_HEAD)


def group_of(name: bytes) -> Group | None:
    """To which value a key below VALUES belongs; None: it is not of this client."""
    match = _NAME.fullmatch(name, len(VALUES))
    return Group(match[1], match[2]) if match else None
