"""Response headers, and the check that every call passes first."""

from typing import Final

from etcdshim.backend import Backend
from etcdshim.errors import Refusal
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call
from etcdshim.rpc.wire import frame_head
from racos.varint import varint

_HEADER_TAG: Final = b"\x0a"  # the field of every response that holds its header
_REVISION_TAG: Final = b"\x18"
_TERM_TAG: Final = b"\x20"
_LOW_BITS: Final = [bytes((byte,)) for byte in range(256)]


class Headers:
    """Stamps headers from one reused template: cheaper than setting four fields each time."""

    __slots__ = ("_after", "_backend", "_before", "_high", "_template", "_term")

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._template = pb.ResponseHeader(
            cluster_id=backend.cluster_id, member_id=backend.member_id
        )
        self._before = self._after = b""  # in `encoded`, of the revision's lowest seven bits
        self._high = self._term = -1  # the revision's other bits, and the term, that these are for

    def stamp(self, header: pb.ResponseHeader, revision: int) -> None:
        """Fill `header` for an answer given at `revision`."""
        template = self._template
        template.raft_term = self._backend.term
        template.revision = revision
        header.CopyFrom(template)

    def encoded(self, revision: int) -> bytes:
        """The same header as a response's first field: the bytes that protobuf would write."""
        high, term = revision >> 7, self._backend.term
        if high != self._high or term != self._term:
            self._renew(high, term)
        return self._before + _LOW_BITS[revision & 0x7F | (0x80 if high else 0)] + self._after

    def framed(self, first: int, count: int) -> list[bytes]:
        """Responses that are a header and nothing else, for so many revisions from `first` on."""
        found: list[bytes] = []
        revision, end = first, first + count
        while revision < end:
            prefix = frame_head(len(self.encoded(revision)))
            before, after = prefix + self._before, self._after
            low = revision & 0x7F | (0x80 if self._high else 0)
            alike = min(end, (revision | 0x7F) + 1) - revision
            found += [before + bits + after for bits in _LOW_BITS[low : low + alike]]
            revision += alike
        return found

    def now(self) -> bytes:
        """The same at the store's current revision."""
        return self.encoded(self._backend.revision)

    def _renew(self, high: int, term: int) -> None:
        self._high, self._term = high, term
        ids = pb.ResponseHeader(
            cluster_id=self._backend.cluster_id, member_id=self._backend.member_id
        ).SerializeToString()
        self._after = (varint(high) if high else b"") + _TERM_TAG + varint(term)
        size = len(ids) + len(_REVISION_TAG) + 1 + len(self._after)
        self._before = _HEADER_TAG + varint(size) + ids + _REVISION_TAG

    def current(self) -> pb.ResponseHeader:
        """A header of its own at the store's current revision."""
        header = pb.ResponseHeader()
        self.stamp(header, self._backend.revision)
        return header


def wants_leader(call: Call) -> bool:
    return call.header(b"hasleader") == b"true"


def check_call(call: Call, backend: Backend) -> None:
    """Refuse a client version that is not text, and a call that insists on a quorum while this
    member knows of none."""
    version = call.header(b"client-api-version")
    if version is not None and not version.isascii() and not _is_text(version):
        raise Refusal.INVALID_CLIENT_VERSION.error()
    if call.header(b"hasleader") == b"true" and backend.leader() == 0:
        raise Refusal.NO_LEADER.error()


def _is_text(value: bytes) -> bool:
    try:
        value.decode()
    except UnicodeDecodeError:
        return False
    return True
