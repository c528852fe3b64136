"""What replicas say most, with each number at a fixed place: a batch, "I say 1 about this slot",
"nothing of mine here", a sign of life, the questions of reads and their answers.

Parsing protobuf into objects costs several times as much as the rest of hearing such a statement.
Each begins with a zero and its kind. They stand at the beginning of a frame's header, before its
protobuf, which never begins with a zero. Only members that read all kinds (`Hello.short_kinds`) are
sent any; others are told the same in protobuf.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from struct import Struct
from typing import Any, Final

from racos.core.messages import Beat, Buffer, Message, Pay, Payload, Probe, ProbeReply, Skip, State
from racos.core.quorum import bits
from racos.node.peers import pay_parts
from racos.node.peers.fragment_messages import AboutFragments, FragmentReply, FragmentRequest
from racos.node.peers.whole import WholePay

Said = Pay | State | Skip | Probe | ProbeReply | Beat | AboutFragments
Outgoing = Message | WholePay | AboutFragments

ZERO: Final = b"\x00"  # how a header with any begins
KINDS: Final = 9
# Other versions read these: a kind keeps its number and its layout.
_SKIP, _ONE, _PAY, _PROBE, _PROBE_REPLY, _BEAT, _REQUEST, _REPLY, _CODED_PAY = range(KINDS)
# The first three: zero, kind, lane, held, and two rounds. These are previous and upto; first and
# last; previous and round.
_STATEMENT = Struct("<BBBxIqq")
_BYTES = _STATEMENT.size
_REPLY_HEAD = Struct("<BBQI")  # zero, kind, number, bit set of fragments; a blob for each
_CODED_HEAD = Struct("<BBBQqIII?")  # zero, kind, `pay_parts.Head`
# Those that are their fields, in order, behind zero and kind.
_PLAIN: Final[dict[int, tuple[Any, Struct]]] = {
    _PROBE: (Probe, Struct("<BBQ")),
    _PROBE_REPLY: (ProbeReply, Struct("<BBQq")),
    _BEAT: (Beat, Struct("<BBqQQQ?")),
    _REQUEST: (FragmentRequest, Struct("<BBQQII33p?")),
}
_PLAIN_BY_TYPE: Final = {type_: (kind, layout) for kind, (type_, layout) in _PLAIN.items()}
_new = tuple.__new__  # makes a named tuple without a call of Python


def encode(messages: Iterable[Outgoing], blobs: list[Buffer]) -> tuple[bytes, list[Outgoing]]:
    """The statements among the messages, and the other messages; batches and fragments go to
    `blobs`."""
    parts: list[bytes] = []
    others: list[Outgoing] = []
    for message in messages:
        if type(message) is State and message.value == 1 and not message.phase:
            lane, first, last, _, _, held = message
            parts.append(_STATEMENT.pack(0, _ONE, lane, held, first, last))
        elif type(message) is Skip:
            lane, previous, upto = message
            parts.append(_STATEMENT.pack(0, _SKIP, lane, 0, previous, upto))
        elif type(message) is Pay and not message.payload.coded:
            lane, round_, previous, payload, held = message
            parts.append(_STATEMENT.pack(0, _PAY, lane, held, previous, round_))
            blobs.append(payload.descriptor)
        elif type(message) in _PLAIN_BY_TYPE:
            kind, layout = _PLAIN_BY_TYPE[type(message)]
            parts.append(layout.pack(0, kind, *message))
        elif type(message) is Pay or type(message) is WholePay:
            parts.append(_CODED_HEAD.pack(0, _CODED_PAY, *pay_parts.split(message, blobs)))
        elif type(message) is FragmentReply:
            held = 0
            for index in sorted(message.fragments):
                held |= 1 << index
                blobs.append(message.fragments[index])
            parts.append(_REPLY_HEAD.pack(0, _REPLY, message.number, held))
        else:
            others.append(message)
    return b"".join(parts), others


def decode(
    header: bytes, blobs: Sequence[Buffer], total: int
) -> tuple[list[Said], bytes, Sequence[Buffer]]:
    """The statements that a frame begins with, the rest of its header, and of its blobs. ValueError
    if they make no sense."""
    said: list[Said] = []
    at, end, rest = 0, len(header), iter(blobs)
    try:
        while at < end and not header[at]:
            kind = header[at + 1]
            if kind > _PAY:
                message, at = _other(header, at, rest, total)
                said.append(message)
                continue
            _, _, lane, held, first, last = _STATEMENT.unpack_from(header, at)
            at += _BYTES
            if lane >= total or held >> total or last < 0 or first < -1:
                raise ValueError(f"a statement about rounds {first} to {last} of lane {lane}")
            if kind == _ONE:
                said.append(_new(State, (lane, first, last, 0, 1, held)))
            elif kind == _SKIP:
                said.append(_new(Skip, (lane, first, last)))
            else:
                said.append(_new(Pay, (lane, last, first, Payload(bytes(next(rest))), held)))
    except IndexError, struct.error:
        raise ValueError("a statement is cut off") from None
    except StopIteration:
        raise ValueError("frame has fewer blobs than it names") from None
    return said, header[at:], [*rest]


def _other(header: bytes, at: int, blobs: Iterator[Buffer], total: int) -> tuple[Said, int]:
    """A statement that has a layout of its own, and where it ends."""
    kind = header[at + 1]
    if kind in _PLAIN:
        type_, layout = _PLAIN[kind]
        return _new(type_, layout.unpack_from(header, at)[2:]), at + layout.size
    if kind == _CODED_PAY:
        head = _CODED_HEAD.unpack_from(header, at)[2:]
        return pay_parts.joined(head, blobs, total), at + _CODED_HEAD.size
    if kind == _REPLY:
        _, _, number, held = _REPLY_HEAD.unpack_from(header, at)
        fragments = {index: next(blobs) for index in bits(held)}
        return _new(FragmentReply, (number, fragments)), at + _REPLY_HEAD.size
    raise ValueError(f"a statement of unknown kind {kind}")
