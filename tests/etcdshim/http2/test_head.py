"""What is remembered of a client's header blocks never changes what a later one means."""

import itertools

import hpack
from hpack.huffman import HuffmanEncoder
from hpack.huffman_constants import REQUEST_CODES, REQUEST_CODES_LENGTH
from hypothesis import given
from hypothesis import strategies as st

from etcdshim.http2.head import Heads
from etcdshim.http2.hpack import Decoder, Field, encode

_huffman = HuffmanEncoder(REQUEST_CODES, REQUEST_CODES_LENGTH).encode
REQUEST = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/")]  # all in every table


def field(name: bytes, value: bytes, *, coded: bool) -> bytes:
    """A literal that enters no table."""
    if not coded:
        return encode([(name, value)])
    name, value = _huffman(name), _huffman(value)
    return b"\x00" + bytes((0x80 | len(name),)) + name + bytes((0x80 | len(value),)) + value


# Values that look like a timeout of their own.
_NOTES = [b"", b"x"] + [
    field(b"grpc-timeout", value, coded=coded)
    for value, coded in itertools.product((b"1S", b"2S"), (False, True))
]
_TIMEOUTS = st.sampled_from([b"59999987u", b"59999986u", b"5S", b"soon"])


@given(st.lists(st.tuples(_TIMEOUTS, st.sampled_from(_NOTES), st.booleans(), st.booleans())))
def test_calls_that_differ_in_their_timeouts(calls: list[tuple[bytes, bytes, bool, bool]]) -> None:
    heads = Heads()
    for timeout, note, coded, is_last in calls:
        timed, noted = field(b"grpc-timeout", timeout, coded=coded), encode([(b"x-note", note)])
        block = encode(REQUEST) + (noted + timed if is_last else timed + noted)
        head = heads.get(block) or heads.decode(block)
        head.route = head.route or "somewhere"  # as for unary calls
        assert (head.timeout, head.headers) == (timeout, {b"x-note": note})


def test_a_table_that_changes_between_them() -> None:
    heads, encoder = Heads(), hpack.Encoder()
    timed = field(b"grpc-timeout", b"5S", coded=True)
    for number in range(5):
        fields: list[Field] = [*REQUEST, (b"x-note", b"%d" % number)]
        for _ in range(3):  # first it enters the table, then it is a place there: always the same
            block = encoder.encode(fields) + timed
            head = heads.get(block) or heads.decode(block)
            head.route = "somewhere"
            assert (head.timeout, head.headers) == (b"5S", {b"x-note": b"%d" % number})


def test_the_head_of_a_stream_is_known_again_with_another_timeout(monkeypatch) -> None:
    heads, block = Heads(), encode(REQUEST) + field(b"grpc-timeout", b"5S", coded=True)
    for _ in range(2):
        heads.decode(block)
    other = encode(REQUEST) + field(b"grpc-timeout", b"6S", coded=True)
    scope = Heads().decode(other).scope(None, None)
    monkeypatch.delattr(Decoder, "decode")
    head = heads.decode(other)
    assert (head.timeout, head.scope(None, None)) == (b"6S", scope)
