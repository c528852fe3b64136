"""The first frame each way on a connection between replicas: who is speaking to whom. No I/O."""

import struct
from collections.abc import Callable, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

__all__ = [
    "HANDSHAKE_BYTES_MAX",
    "PROTOCOL_VERSION",
    "Address",
    "Joining",
    "MutualRefusal",
    "OtherCode",
    "OtherFounding",
    "Refused",
    "Removed",
    "Self",
    "Stranger",
    "Unconnected",
    "answer_to",
    "asked_urls",
    "check_answer",
    "enclosed_hello",
    "joining",
    "parse_url",
    "passes_on",
    "question",
    "refusal",
    "told_urls",
    "unconnected",
]

PROTOCOL_VERSION = 2  # 2: the window; vows
HANDSHAKE_BYTES_MAX = 1024

_HELLO = b"HELO"
_ALSO = b"ALSO"  # a hello over a second network: earlier versions refuse it, and lose nothing
_RESTORED = b"REST"  # a hello with an origin: earlier versions refuse it, and have none
_PASS = b"PASS"  # before a hello that is for another member
_WELCOME = b"WELC"
_REFUSAL = b"NOPE"
_QUESTION = b"WHO?"  # of a new member, which has no id yet: and where it is reached
_ANSWER = b"THEY"
_REMOVED = "which was removed from this cluster"
# The flags with which a member founded its cluster found it once more on an empty directory.
_ALONE = (
    ". The one that it calls is a cluster by itself: if that has lost its directory, stop it now, "
    "and see docs/storage.md"
)
_START = struct.Struct("<4sI")  # kind, protocol version
# and: cluster id, sender's member id, receiver's member id, rounds of the window
_LAYOUT = struct.Struct("<4sIQQQI")
_TOKEN = struct.Struct("<Q")  # behind a welcome, but not of earlier versions
_FRAGMENTS = struct.Struct("<B")  # behind the token, likewise
_PASSES_ON = b"\x01"  # behind these, likewise: it takes such a hello
_ORIGIN = struct.Struct("<Q")  # behind the hello of a restored cluster's member
_JOINING = struct.Struct("<QB")  # behind a hello over a second network
_UNCONNECTED = "is not connected by another way"


class Address(NamedTuple):
    host: str
    port: int
    is_secure: bool = False  # reached by TLS


class Refused(Exception):
    """The two ends do not belong together; the text completes "peer ..."."""


class Removed(Refused):
    """The other end knows that this member has left the cluster."""


class Stranger(Refused):
    """The other end names this cluster and this member, and is not known here."""

    def __init__(self, member_id: int, urls: tuple[str, ...], hint: str) -> None:
        super().__init__(f"is member {member_id:x}, which is no peer here{hint}")
        self.member_id = member_id
        self.urls = urls  # where it says that it is reached


class MutualRefusal(Refused):
    """Each end lets the other in, and refuses its welcome."""


class OtherFounding(MutualRefusal):
    """The other end is of another cluster with the same ids."""

    def __init__(self) -> None:
        super().__init__(
            "is of another cluster that was founded with the same flags: stop all members of the "
            "former one, and start them on empty directories (docs/storage.md)"
        )


class OtherCode(MutualRefusal):
    """The other end would code large values so that this one cannot read them."""


class Unconnected(Refused):
    """The other end has lost the connection that a second one was to join."""


class Joining(NamedTuple):
    """What a second connection of the same member says besides."""

    token: int  # from the welcome of the first
    way: int  # 0 or 1: a new connection on a way takes the place of the former one


class Self(NamedTuple):
    """What a replica says of itself, and checks others against. Whoever gives lists may change
    them: the next handshake goes by what they are then."""

    cluster_id: int
    lane: int
    member_ids: Sequence[int]  # by lane; 0: nobody is there
    window: int = 0  # rounds; all replicas must have the same
    urls: Sequence[str] = ()  # where the others reach this one
    removed: Sequence[int] = ()  # members that have left
    data_fragments: Callable[[], int] = lambda: 0  # all must have the same; 0: need not be compared
    # The backup with which the cluster began, 0 if none; all must have the same. It is given the
    # origin of a member that calls, or 0.
    origin: Callable[[int], int] = lambda _theirs: 0
    id: int = 0  # its own, if the members may get other lanes; else it is looked up
    # By member id: what ends a welcome, but not of earlier versions; and whether this member may go
    # on after it was told that, which may also raise Refused.
    testimony: Callable[[int], bytes] = lambda _id: b""
    on_testimony: Callable[[int, bytes], bool] = lambda _id, _said: True

    @property
    def member_id(self) -> int:
        return self.id or self.member_ids[self.lane]

    def hello(self, lane: int, joins: Joining | None = None) -> bytes:
        """What the dialling end says to the replica it expects in `lane`."""
        if joins is not None:
            return self._pack(_ALSO, self.member_ids[lane]) + _JOINING.pack(*joins)
        if origin := self.origin(0):
            hello = self._pack(_RESTORED, self.member_ids[lane]) + _ORIGIN.pack(origin)
        else:
            hello = self._pack(_HELLO, self.member_ids[lane])
        urls = " ".join(self.urls).encode()
        return hello + urls if len(hello) + len(urls) <= HANDSHAKE_BYTES_MAX else hello

    def detour(self, lane: int) -> bytes:
        """What it says to a third replica instead. Without URLs: they might make it too long."""
        return _PASS + self._replace(urls=()).hello(lane)

    def ends_of(self, hello: bytes) -> tuple[int, int] | None:
        """The lanes of the two peers between which this hello is to pass, if they are such."""
        if len(hello) < _LAYOUT.size or hello[:4] not in (_HELLO, _RESTORED):
            return None
        _, _, cluster_id, sender, receiver, _ = _LAYOUT.unpack_from(hello)
        peers = set(self.member_ids) - {0, self.member_id, *self.removed}
        if cluster_id != self.cluster_id or len({sender, receiver} & peers) < 2:
            return None
        return self.member_ids.index(sender), self.member_ids.index(receiver)

    def admit(self, frame: bytes) -> int:
        """The lane of the replica that says this hello; Refused if it must not come in."""
        sender = self._check(frame, frame[:4] if frame[:4] in (_ALSO, _RESTORED) else _HELLO)
        if sender in self.removed:
            raise Refused(f"is member {sender:x}, {_REMOVED}")
        if not sender or sender not in self.member_ids or sender == self.member_id:
            hint = _ALONE if len(self.member_ids) == 1 else ""
            may_be_new = sender not in (0, self.member_id) and frame[:4] != _ALSO
            raise Stranger(sender, told_urls(frame) if may_be_new else (), hint)
        if frame[:4] != _ALSO:  # that one needs the token of a connection that was let in
            self._check_origin(_told_origin(frame))
        return self.member_ids.index(sender)

    def welcome(self, lane: int, token: int = 0) -> bytes:
        """`token`: for a second connection to name this one by."""
        more = _TOKEN.pack(token) + _FRAGMENTS.pack(self.data_fragments()) + _PASSES_ON
        more += self.testimony(self.member_ids[lane])
        return self._pack(_WELCOME, self.member_ids[lane]) + (more if token else b"")

    def check_welcome(self, frame: bytes, lane: int) -> int:
        """Raise Refused unless this is the welcome of the replica in `lane`. Its token; 0 if it
        takes no second connection."""
        if frame[:4] == _REFUSAL:
            reason = frame[4:].decode(errors="replace")
            if reason == _UNCONNECTED:
                raise Unconnected(f"refused us: {reason}")
            kind = Removed if reason == f"is member {self.member_id:x}, {_REMOVED}" else Refused
            raise kind(f"refused us: {reason}")
        sender = self._check(frame, _WELCOME)
        if sender != self.member_ids[lane]:
            raise Refused(f"is member {sender:x}, not {self.member_ids[lane]:x}")
        rest = frame[_LAYOUT.size :]
        if len(rest) >= _TOKEN.size + _FRAGMENTS.size:
            (theirs,), own = _FRAGMENTS.unpack_from(rest, _TOKEN.size), self.data_fragments()
            if theirs and own and theirs != own:
                raise OtherCode(f"has --data-fragments {theirs}, not {own}: all need the same")
        if not self.on_testimony(sender, rest[_TOKEN.size + _FRAGMENTS.size + len(_PASSES_ON) :]):
            raise Refused("knows of promises that this member has forgotten")
        return int(_TOKEN.unpack_from(rest)[0]) if len(rest) >= _TOKEN.size else 0

    def _check_origin(self, theirs: int) -> None:
        own = self.origin(theirs)
        if theirs != own:
            raise Refused(
                f"{_beginning(theirs)}, while member {self.member_id:x} {_beginning(own)}: restore "
                "all from one file with the same flags, or start the odd one on an empty directory"
            )

    def _pack(self, kind: bytes, receiver: int) -> bytes:
        own = self.cluster_id, self.member_id, receiver, self.window
        return _LAYOUT.pack(kind, PROTOCOL_VERSION, *own)

    def _check(self, frame: bytes, expected: bytes) -> int:
        if len(frame) < _START.size or frame[:4] != expected:
            raise Refused("does not speak the peer protocol")
        version = _START.unpack_from(frame)[1]
        if version != PROTOCOL_VERSION:
            raise Refused(f"speaks peer protocol {version}, not {PROTOCOL_VERSION}")
        if len(frame) < _LAYOUT.size:
            raise Refused("does not speak the peer protocol")
        _, _, cluster_id, sender, receiver, window = _LAYOUT.unpack_from(frame)
        if cluster_id != self.cluster_id:
            raise Refused(f"belongs to cluster {cluster_id:x}, not {self.cluster_id:x}")
        if receiver != self.member_id:
            raise Refused(f"looks for member {receiver:x}, but this is {self.member_id:x}")
        if window != self.window:
            raise Refused(f"has a window of {window} rounds, not of {self.window}")
        return int(sender)


def _told_origin(hello: bytes) -> int:
    if hello[:4] != _RESTORED:
        return 0
    if len(hello) < _LAYOUT.size + _ORIGIN.size:
        raise Refused("does not speak the peer protocol")
    return int(_ORIGIN.unpack_from(hello, _LAYOUT.size)[0])


def _beginning(origin: int) -> str:
    return f"began with backup {origin:x}" if origin else "began with no backup"


def joining(hello: bytes) -> Joining | None:
    """What a good hello says if it joins another connection. Refused if it makes no sense."""
    if hello[:4] != _ALSO:
        return None
    if len(hello) < _LAYOUT.size + _JOINING.size:
        raise Refused("does not speak the peer protocol")
    joins = Joining(*_JOINING.unpack_from(hello, _LAYOUT.size))
    if joins.way > 1:
        raise Refused("does not speak the peer protocol")
    return joins


def passes_on(welcome: bytes) -> bool:
    """Whether the sender of a good welcome can be part of a detour."""
    return welcome.startswith(_PASSES_ON, _LAYOUT.size + _TOKEN.size + _FRAGMENTS.size)


def enclosed_hello(frame: bytes) -> bytes | None:
    """What is to be passed on; None if the frame does not ask for that."""
    return frame[4:] if frame[:4] == _PASS else None


def unconnected() -> Unconnected:
    """Why a second connection is refused whose first one is gone."""
    return Unconnected(_UNCONNECTED)


def told_urls(hello: bytes) -> tuple[str, ...]:
    """Where the sender of a good hello says that it is reached; none if it does not, or badly."""
    start = _LAYOUT.size + (_ORIGIN.size if hello[:4] == _RESTORED else 0)
    urls = tuple(hello[start:].decode(errors="replace").split())
    try:
        for url in urls:
            parse_url(url)
    except ValueError:
        return ()
    return urls


def question(urls: Sequence[str]) -> bytes:
    """What a member that is reached there says to learn who the members are."""
    return _START.pack(_QUESTION, PROTOCOL_VERSION) + " ".join(urls).encode()


def asked_urls(frame: bytes) -> tuple[str, ...] | None:
    """Those of a question; None if the frame is none."""
    if frame[:4] != _QUESTION or len(frame) < _START.size:
        return None
    return tuple(frame[_START.size :].decode(errors="replace").split())


def answer_to(urls: Sequence[str], told: bytes) -> bytes:
    return _ANSWER + told if told else refusal(f"no member is reached at {','.join(urls)}")


def check_answer(frame: bytes) -> bytes:
    """What was told. Raises Refused."""
    if frame[:4] != _ANSWER:
        raise Refused(frame[4:].decode(errors="replace"))
    return frame[4:]


def refusal(reason: str) -> bytes:
    """What the accepting end says before it closes."""
    return _REFUSAL + reason.encode()[: HANDSHAKE_BYTES_MAX - len(_REFUSAL)]


def parse_url(url: str) -> Address:
    """Of http://host:port or https://host:port; ValueError for anything else."""
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        host = port = None
    schemes = ("http", "https")
    if host is None or port is None or parts.scheme not in schemes or parts.path.strip("/"):
        raise ValueError(f"peer url {url!r} is not of the form http://host:port")
    return Address(host, port, parts.scheme == "https")
