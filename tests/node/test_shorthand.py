"""What is said most is written short, to those who can read it."""

from collections.abc import Sequence

import pytest

from racos.core.messages import (
    Beat,
    Buffer,
    Message,
    Pay,
    Payload,
    Probe,
    ProbeReply,
    Skip,
    State,
    Vote,
)
from racos.core.outbox import ALL
from racos.mvcc.command import Put
from racos.node.peers import shorthand, wire
from racos.node.peers.outbound import Outbound
from racos.node.peers.whole import WholePay
from racos.pb import peer_pb2 as pb
from tests.node.cluster import Cluster, Port

ONE = State(1, 5, 9, 0, 1, 0b010)
SKIP = Skip(2, -1, 40)
BATCH = Pay(0, 7, 5, Payload(b"batch"), 0b100)
CODED = Pay(0, 7, 5, Payload(b"coded", True, {2: [b"part"]}), 0b100)
RARE: list[Message] = [
    State(1, 5, 9, 0, 0, 0b010),
    State(1, 5, 9, 2, 1, 0b010),
    Vote(0, 1, 1, 0, 1),
]


def test_statements_come_back_as_they_were_and_what_is_rare_is_left() -> None:
    blobs: list[Buffer] = []
    header, others = shorthand.encode([ONE, BATCH, *RARE, SKIP], blobs)
    assert others == RARE
    said, rest, left = shorthand.decode(header + b"\x0a", [*blobs, b"next"], 3)
    assert (rest, left) == (b"\x0a", [b"next"])
    one, pay, skip = said
    assert (one, skip) == (ONE, SKIP)
    assert isinstance(pay, Pay)
    assert pay._replace(payload=BATCH.payload) == BATCH
    assert (pay.payload.descriptor, pay.payload.coded) == (b"batch", False)


def test_nonsense_is_refused() -> None:
    blobs: list[Buffer] = []
    one, _ = shorthand.encode([ONE], blobs)
    pay, _ = shorthand.encode([BATCH], blobs)
    skip, _ = shorthand.encode([Skip(0, -2, 3)], blobs)
    unknown = one[:1] + b"\x09" + one[2:]
    for header, total in ((one[:-1], 3), (one, 1), (pay, 3), (skip, 3), (unknown, 3)):
        with pytest.raises(wire.WireError):
            wire.decode(header, [], total)


class Link:
    """Keeps what was sent, by lane."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, bytes, list[Buffer]]] = []

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        self.sent.append((lane, header, list(blobs)))
        return True


def test_a_member_of_an_earlier_version_is_told_in_protobuf_alone() -> None:
    link = Link()
    outbound = Outbound(3, link, 2)
    outbound.reads_short(1, True)
    outbound.send([(ALL, ONE), (1, BATCH), (2, BATCH)], 0b110, 0, 0.0)
    assert [lane for lane, _, _ in link.sent] == [1, 2]
    for _, header, _ in link.sent:
        frame = pb.Frame.FromString(header)
        assert (frame.states[0].last, frame.pays[0].round) == (ONE.last, BATCH.round)


def test_a_frame_can_be_read_however_its_parts_came_together() -> None:
    """What was held in one form, what all are told and what one is told, with and without blobs."""
    link = Link()
    outbound = Outbound(3, link, 2)
    outbound.send([(ALL, Beat(0, 0))], 0b110, 15, 0.0)
    link.sent.clear()
    outbound.send([(ALL, ONE)], 0b110, 15, 0.0)  # held, in protobuf
    assert not link.sent
    for lane in (1, 2):
        outbound.reads_short(lane, True)
    outbound.send([(ALL, SKIP)], 0b110, 15, 0.0)  # held, in shorthand
    outbound.send([(ALL, Beat(3, 4)), (ALL, RARE[2]), (1, CODED), (1, BATCH)], 0b010, 15, 0.0)
    frames = [wire.decode(header, blobs, 3) for lane, header, blobs in link.sent if lane == 1]
    assert frames[0] == [ONE]
    skip, beat, coded, pay, vote = frames[1]
    assert (skip, beat, vote) == (SKIP, Beat(3, 4), RARE[2])
    assert isinstance(pay, Pay)
    assert isinstance(coded, Pay)
    assert pay.payload.descriptor == b"batch"
    assert (coded.payload.descriptor, dict(coded.payload.fragments)) == (b"coded", {2: [b"part"]})


MOST = 2**64 - 1
TWO_VALUES = Payload(b"two", True, {index: [b"a%d" % index, b"b%d" % index] for index in range(9)})
EACH_KIND = [
    ONE,
    SKIP,
    BATCH,
    Probe(MOST),
    ProbeReply(MOST, -1),
    Beat(-1, MOST, 3, 4, back=True),
    wire.FragmentRequest(MOST, 2**40, 70_000, 0b100000001),
    wire.FragmentRequest(1, 2, 3, 4, bytes(range(31)) + b"\0", unchecked=True),
    wire.FragmentReply(MOST, {8: b"last", 0: b"first"}),
    wire.FragmentReply(5, {}),
    Pay(8, 2**40, -1, TWO_VALUES, 0b100000010),
    Pay(1, 2, 1, TWO_VALUES, 0),
    WholePay(Pay(1, 2, 1, TWO_VALUES, 0b100), 0b011),
]
# Their headers and blobs, as members that are running somewhere read them.
WRITTEN = [
    ("000101000200000005000000000000000900000000000000", b""),
    ("0000020000000000ffffffffffffffff2800000000000000", b""),
    ("000200000400000005000000000000000700000000000000", b"batch"),
    ("0003ffffffffffffffff", b""),
    ("0004ffffffffffffffffffffffffffffffff", b""),
    ("0005ffffffffffffffffffffffffffffffff0300000000000000040000000000000001", b""),
    (
        "0006ffffffffffffffff00000000000100007011010001010000"
        "00000000000000000000000000000000000000000000000000000000000000000000",
        b"",
    ),
    (
        "0006010000000000000002000000000000000300000004000000"
        "20000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e0001",
        b"",
    ),
    ("0007ffffffffffffffff01010000", b"first last"),
    ("0007050000000000000000000000", b""),
    ("0008080000000000010000ffffffffffffffff02010000000000000200000001", b"two a1 b1 a8 b8"),
    ("0008010200000000000000010000000000000000000000000000000000000001", b"two"),
    ("0008010200000000000000010000000000000004000000030000000200000001", b"two a2 b2 a0 b0 a1 b1"),
]


def test_each_kind_keeps_its_bytes():
    for message, written in zip(EACH_KIND, WRITTEN, strict=True):
        blobs = []
        header, _ = shorthand.encode([message], blobs)
        assert (header.hex(), b" ".join(blobs)) == written


def heard(header, blobs):
    """What a member of nine makes of a frame, in a form that can be compared."""
    return [
        (
            type(each),
            *(
                (part.descriptor, part.coded, part.fragments) if type(part) is Payload else part
                for part in each
            ),
        )
        for each in wire.decode(header, blobs, 9)
    ]


def test_statements_say_what_protobuf_says():
    blobs = []
    header, others = shorthand.encode(EACH_KIND, blobs)
    assert not others
    assert heard(header, blobs) == [heard(*wire.encode([each]))[0] for each in EACH_KIND]
    kinds = {shorthand.encode([each], [])[0][1] for each in EACH_KIND}
    assert kinds == set(range(shorthand.KINDS))


@pytest.mark.parametrize("message", EACH_KIND, ids=lambda message: type(message).__name__)
def test_a_statement_that_lacks_bytes_or_blobs_is_refused(message):
    blobs = []
    header, _ = shorthand.encode([message], blobs)
    for end in range(1, len(header)):
        with pytest.raises(wire.WireError, match="cut off"):
            heard(header[:end], blobs)
    for end in range(len(blobs)):
        with pytest.raises(wire.WireError, match="fewer blobs"):
            heard(header, blobs[:end])


@pytest.mark.parametrize("message", [Probe(7), Beat(3, 4)])
def test_questions_and_signs_of_life_are_not_held_back(message):
    link = Link()
    outbound = Outbound(3, link, 2)
    outbound.reads_short(1, True)
    outbound.send([(ALL, ONE)], 0b010, 15, 0.0)
    assert not link.sent
    outbound.send([(ALL, SKIP), (ALL, message)], 0b010, 15, 0.0)
    ((_, header, blobs),) = link.sent
    assert shorthand.decode(header, blobs, 3) == ([ONE, SKIP, message], b"", [])


@pytest.mark.parametrize("kinds", [0, shorthand.KINDS, shorthand.KINDS + 1])
def test_only_a_member_that_reads_all_kinds_is_sent_any(kinds, monkeypatch):
    monkeypatch.setattr("racos.node.driver.GREET_SECONDS", 60.0)  # the one made up here is to stand
    cluster = Cluster(3, 1, 2)
    cluster.run(1.0)
    hello = pb.Frame(hello=pb.Hello(name="n", shorthand=True, compares=True, short_kinds=kinds))
    cluster.driver(0).on_frame(1, hello.SerializeToString(), [])
    cluster.driver(0).on_frame(2, *wire.encode([wire.Hello("new", ())]))
    short, send = set(), Port.send

    def noting(port, lane, header, blobs=()):
        if (port.lane, lane) == (0, 1):
            short.update(map(type, shorthand.decode(header, blobs, 3)[0]))
        return send(port, lane, header, blobs)

    monkeypatch.setattr(Port, "send", noting)
    for lane in (0, 1):
        value = bytes([lane]) * 5000
        cluster.do(lane, Put(b"k", value))
        cluster.barrier(lane)
        cluster.run(0.2)
        assert cluster.value(1 - lane, b"k") == value
    assert short == ({type(each) for each in EACH_KIND} - {WholePay} if kinds else set())


@pytest.mark.parametrize("peer", [1, 3], ids=["voter", "guest"])
def test_a_member_that_comes_back_may_be_of_an_earlier_version(peer, monkeypatch):
    cluster = Cluster(3, 1, 2)
    cluster.run(1.0)
    driver, link = cluster.driver(0), Link()
    monkeypatch.setattr(Port, "send", link.send)

    def is_answered_short():
        link.sent.clear()
        driver.values.serve(peer, wire.FragmentRequest(1, 0, 0, 0b1))
        ((_, header, _),) = link.sent
        return header.startswith(shorthand.ZERO)

    driver.on_messages(peer, [wire.Hello("new", ())])
    assert is_answered_short()
    driver.on_down(peer)
    driver.on_up(peer)
    assert not is_answered_short()
