"""Frames: messages of the core, and the node's own, to protobuf and back.

Serialized protobufs that are joined parse as one message, so what goes to every peer is serialized
once and each peer's own part is appended. Descriptors and fragments travel as blobs behind the
header, without a copy, in the order in which `decode` reads them. Messages of a kind that this
version does not know are passed over: newer peers may send them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import ge
from typing import Any, Final, NamedTuple

from racos.core.ballots import NONE, Ballot, Pull, Settled
from racos.core.effects import Chunk
from racos.core.messages import (
    Ask,
    Beat,
    Buffer,
    Decide,
    Hold,
    LeaseAsk,
    LeaseGrant,
    Message,
    Noted,
    Notice,
    Pay,
    Payload,
    Probe,
    ProbeReply,
    Skip,
    State,
    Vote,
    VowReply,
    VowRequest,
)
from racos.core.quorum import bits
from racos.node.peers import pay_parts, shorthand
from racos.node.peers.fragment_messages import AboutDescriptors, DescriptorReply, DescriptorRequest
from racos.node.peers.fragment_messages import FragmentReply as FragmentReply
from racos.node.peers.fragment_messages import FragmentRequest as FragmentRequest
from racos.node.peers.fragment_messages import ParcelRequest as ParcelRequest
from racos.node.peers.relay_messages import (
    TAG_BYTES,
    Declined,
    ReadAnswer,
    ReadAsk,
    Relayed,
    Relaying,
)
from racos.node.peers.shorthand import KINDS
from racos.node.peers.whole import WholePay
from racos.pb import peer_pb2 as pb


class WireError(Exception):
    """A peer sent a frame that does not make sense; its connection is to be dropped."""


class Hello(NamedTuple):
    """When a connection stands, when it changes, and each second: what others cannot know from
    their own configuration."""

    name: str
    client_urls: tuple[str, ...]
    listens: bool = False  # somebody there wants to hear of changes at once
    # What members of earlier versions do not know, and so do not say:
    compares: bool = True  # Sample
    shorthand: bool = True  # racos.node.peers.shorthand
    accounts: bool = True  # users and roles
    members: bool = True  # changes of the members
    grows: bool = True  # changes of the number of voters
    directory: int = 0  # the number of its directory
    gathers: bool = False  # it reads large values as soon as they are written: see whole.py
    short_kinds: int = KINDS  # of statements that it reads; 0 where there were only three
    member_id: int = 0  # whose directory that is
    life: int = 0  # what a `Relayed` has to name; 0 where none is taken
    pairs: bool = True  # it knows how a cluster comes to have two votes, and one again
    sync_micros: int = 0  # these three: see racos.node.stragglers
    trip_micros: int = 0
    pause_micros: int = 0
    vetoes: bool = True  # it knows that a member whose lane is off may lose its veto
    runs: bool = True  # it may be asked for the fragments of several values at once
    repacks: bool = False  # these two: see racos.node.fragments.repacker
    lacks_room: bool = False
    parcels: bool = True  # ParcelRequest
    reads_from: int = 0  # see racos.node.log.long_reads
    held_micros: int = 0  # see racos.node.stragglers
    recoded: int | None = 0  # `Planner.recoded`; None of earlier versions


class Behind(NamedTuple):
    """You asked for history that is forgotten here, below `floor`: take the state instead."""

    floor: int


class StateRequest(NamedTuple):
    """Please send the part of your state that comes after this key (from the first on, if empty).

    `number` names the attempt; all parts of one are of the same moment.
    """

    number: int
    after: bytes
    have: int | None = None  # bytes of the next value; None: earlier versions take whole ones only


class StateChunk(NamedTuple):
    """A part of the state in which all slots below `frontier`, and no others, are applied."""

    number: int
    frontier: int  # 0: forgotten here, begin again; and if not `last`, with another member
    entries: tuple[tuple[bytes, bytes], ...]  # ascending keys
    last: bool
    whole: int = 0  # if not 0, the one entry has a piece of a value with so many bytes
    offset: int = 0  # of that piece


class Sample(NamedTuple):
    """What this replica's state added up to when everything below `position` was applied: see
    racos.mvcc.sums.StateSum."""

    position: int
    state: int
    past: int | None
    asks: bool = False  # please say the same of yours


class Absence(NamedTuple):
    """This replica had no quorum for so long: had you one all that time? An answer is a yes."""

    number: int
    milliseconds: int


class Bridged(NamedTuple):
    """There was a quorum all through your absence."""

    number: int


class HashRequest(NamedTuple):
    """A member of an earlier version wants to compare states in its own way."""

    number: int


class HashReply(NamedTuple):
    """That it cannot be told here."""

    number: int


# What members tell each other beside the protocol.
Remark = Hello | Sample | Absence | Bridged | HashRequest

NodeMessage = (
    Message
    | Chunk
    | FragmentRequest
    | ParcelRequest
    | FragmentReply
    | AboutDescriptors
    | Behind
    | StateRequest
    | StateChunk
    | Remark
    | Relaying
)


OFTEN: Final = (State, Skip, ProbeReply)  # what nearly all messages are
ABOUT_FRAGMENTS: Final = (FragmentRequest, FragmentReply)  # these share frames
FOR_FRAGMENTS: Final = (FragmentRequest, ParcelRequest)


def encode(messages: Iterable[NodeMessage | WholePay | HashReply]) -> tuple[bytes, list[Buffer]]:
    """Header and blobs of one frame; at most one Chunk in it."""
    frame = pb.Frame()
    blobs: list[Buffer] = []
    for message in messages:
        _ADD[type(message)](frame, message, blobs)
    return frame.SerializeToString(), blobs


def _add_pay(frame: pb.Frame, pay: Pay | WholePay, blobs: list[Buffer]) -> None:
    assert not frame.HasField("chunk")
    assert not frame.fragment_replies
    to = frame.pays.add()
    head = pay_parts.split(pay, blobs)
    to.lane, to.round, to.previous, to.held, to.spare, to.values, to.coded = head


def _add_state(frame: pb.Frame, state: State, _blobs: list[Buffer]) -> None:
    lane, first, last, phase, value, held = state
    frame.states.add(lane=lane, first=first, last=last, phase=phase, value=value, held=held)


def _add_vote(frame: pb.Frame, vote: Vote, _blobs: list[Buffer]) -> None:
    lane, first, last, phase, value = vote
    frame.votes.add(lane=lane, first=first, last=last, phase=phase, value=value)


def _add_decide(frame: pb.Frame, decide: Decide, _blobs: list[Buffer]) -> None:
    lane, first, last, value = decide
    frame.decides.add(lane=lane, first=first, last=last, value=value)


def _add_hold(frame: pb.Frame, hold: Hold, _blobs: list[Buffer]) -> None:
    lane, round_, holder, held = hold
    frame.holds.add(lane=lane, round=round_, holder=holder, held=held)


def _add_skip(frame: pb.Frame, skip: Skip, _blobs: list[Buffer]) -> None:
    frame.skips.add(lane=skip.lane, previous=skip.previous, upto=skip.upto)


def _add_ask(frame: pb.Frame, ask: Ask, _blobs: list[Buffer]) -> None:
    frame.asks.append(ask.position)


def _add_probe(frame: pb.Frame, probe: Probe, _blobs: list[Buffer]) -> None:
    frame.probes.append(probe.number)


def _add_probe_reply(frame: pb.Frame, reply: ProbeReply, _blobs: list[Buffer]) -> None:
    frame.probe_replies.add(number=reply.number, position=reply.position)


def _add_lease_ask(frame: pb.Frame, ask: LeaseAsk, _blobs: list[Buffer]) -> None:
    frame.lease_asks.append(ask.number)


def _add_lease_grant(frame: pb.Frame, grant: LeaseGrant, _blobs: list[Buffer]) -> None:
    frame.lease_grants.append(grant.number)


def _add_notice(frame: pb.Frame, notice: Notice, _blobs: list[Buffer]) -> None:
    frame.notices.add(number=notice.number, position=notice.position)


def _add_noted(frame: pb.Frame, noted: Noted, _blobs: list[Buffer]) -> None:
    frame.noted.append(noted.number)


def _add_beat(frame: pb.Frame, beat: Beat, _blobs: list[Buffer]) -> None:
    frame.beat.CopyFrom(pb.Beat(**beat._asdict()))


def _add_vow_request(frame: pb.Frame, request: VowRequest, _blobs: list[Buffer]) -> None:
    frame.vow_requests.add(**request._asdict())


def _add_vow_reply(frame: pb.Frame, reply: VowReply, _blobs: list[Buffer]) -> None:
    frame.vow_replies.add(**reply._asdict())


def _add_ballot(frame: pb.Frame, ballot: Ballot, _blobs: list[Buffer]) -> None:
    slot, step, value, name = ballot
    frame.ballots.add(slot=slot, step=step, value=value, name=name)


def _add_settled(frame: pb.Frame, settled: Settled, _blobs: list[Buffer]) -> None:
    frame.settled.add(slot=settled.slot, name=settled.name)


def _add_pull(frame: pb.Frame, pull: Pull, _blobs: list[Buffer]) -> None:
    frame.pulls.append(pull.name)


def _add_chunk(frame: pb.Frame, chunk: Chunk, blobs: list[Buffer]) -> None:
    assert not frame.HasField("chunk")
    frame.chunk.start, frame.chunk.end = chunk.start, chunk.end
    frame.chunk.frontier = chunk.frontier
    frame.chunk.names.extend(chunk.names)
    for position, payload in chunk.batches:
        frame.chunk.positions.append(position)
        frame.chunk.coded.append(payload.coded)
        blobs.append(payload.descriptor)


def _add_fragment_request(frame: pb.Frame, request: FragmentRequest, _blobs: list[Buffer]) -> None:
    frame.fragment_requests.add(**request._asdict())


def _add_parcel_request(frame: pb.Frame, request: ParcelRequest, _blobs: list[Buffer]) -> None:
    frame.parcel_requests.add(**request._asdict())


def _add_fragment_reply(frame: pb.Frame, reply: FragmentReply, blobs: list[Buffer]) -> None:
    held = sum(1 << index for index in reply.fragments)
    frame.fragment_replies.add(number=reply.number, held=held)
    blobs.extend(reply.fragments[index] for index in bits(held))


def _add_descriptor_request(frame: pb.Frame, ask: DescriptorRequest, _blobs: list[Buffer]) -> None:
    frame.descriptor_requests.append(ask.position)


def _add_descriptor_reply(frame: pb.Frame, reply: DescriptorReply, blobs: list[Buffer]) -> None:
    frame.descriptor_replies.append(reply.position)
    blobs.append(reply.descriptor)


def _add_hello(frame: pb.Frame, hello: Hello, _blobs: list[Buffer]) -> None:
    frame.hello.name = hello.name
    frame.hello.client_urls.extend(hello.client_urls)
    frame.hello.listens = hello.listens
    frame.hello.compares = hello.compares
    frame.hello.shorthand = hello.shorthand
    frame.hello.accounts = hello.accounts
    frame.hello.members = hello.members
    frame.hello.grows, frame.hello.directory = hello.grows, hello.directory
    frame.hello.gathers = hello.gathers
    frame.hello.short_kinds = hello.short_kinds
    frame.hello.member_id = hello.member_id
    frame.hello.life = hello.life
    frame.hello.pairs, frame.hello.vetoes = hello.pairs, hello.vetoes
    frame.hello.sync_micros, frame.hello.trip_micros = hello.sync_micros, hello.trip_micros
    frame.hello.pause_micros, frame.hello.runs = hello.pause_micros, hello.runs
    frame.hello.repacks, frame.hello.lacks_room = hello.repacks, hello.lacks_room
    frame.hello.parcels, frame.hello.reads_from = hello.parcels, hello.reads_from
    frame.hello.held_micros = hello.held_micros
    if hello.recoded is not None:
        frame.hello.recoded = hello.recoded
    frame.hello.SetInParent()


def _add_relayed(frame: pb.Frame, relayed: Relayed, blobs: list[Buffer]) -> None:
    assert not blobs
    frame.relayed.life, frame.relayed.tag = relayed.life, relayed.tag
    blobs.append(relayed.descriptor)


def _add_declined(frame: pb.Frame, declined: Declined, _blobs: list[Buffer]) -> None:
    frame.declined.append(declined.tag)


def _add_read_ask(frame: pb.Frame, ask: ReadAsk, _blobs: list[Buffer]) -> None:
    frame.read_asks.append(ask.number)


def _add_read_answer(frame: pb.Frame, answer: ReadAnswer, _blobs: list[Buffer]) -> None:
    frame.read_answers.add(number=answer.number, frontier=answer.frontier)


def _add_behind(frame: pb.Frame, behind: Behind, _blobs: list[Buffer]) -> None:
    frame.behind.floor = behind.floor
    frame.behind.SetInParent()


def _add_state_request(frame: pb.Frame, request: StateRequest, _blobs: list[Buffer]) -> None:
    frame.state_request.number, frame.state_request.after, have = request
    if have is not None:
        frame.state_request.have = have


def _add_state_chunk(frame: pb.Frame, chunk: StateChunk, _blobs: list[Buffer]) -> None:
    target = frame.state_chunk
    target.number, target.frontier, target.last = chunk.number, chunk.frontier, chunk.last
    target.whole, target.offset = chunk.whole, chunk.offset
    target.keys.extend([key for key, _ in chunk.entries])
    target.values.extend([value for _, value in chunk.entries])


def _add_sample(frame: pb.Frame, sample: Sample, _blobs: list[Buffer]) -> None:
    frame.samples.add(**sample._asdict())


def _add_absence(frame: pb.Frame, absence: Absence, _blobs: list[Buffer]) -> None:
    frame.absences.add(**absence._asdict())


def _add_bridged(frame: pb.Frame, bridged: Bridged, _blobs: list[Buffer]) -> None:
    frame.bridged.append(bridged.number)


def _add_hash_request(frame: pb.Frame, request: HashRequest, _blobs: list[Buffer]) -> None:
    frame.hash_requests.add(number=request.number)


def _add_hash_reply(frame: pb.Frame, reply: HashReply, _blobs: list[Buffer]) -> None:
    frame.hash_replies.add(number=reply.number, known=False)


_ADD: dict[type, Callable[[pb.Frame, Any, list[Buffer]], None]] = {
    Pay: _add_pay,
    WholePay: _add_pay,
    State: _add_state,
    Vote: _add_vote,
    Decide: _add_decide,
    Hold: _add_hold,
    Skip: _add_skip,
    Ask: _add_ask,
    Probe: _add_probe,
    ProbeReply: _add_probe_reply,
    LeaseAsk: _add_lease_ask,
    LeaseGrant: _add_lease_grant,
    Notice: _add_notice,
    Noted: _add_noted,
    Beat: _add_beat,
    VowRequest: _add_vow_request,
    VowReply: _add_vow_reply,
    Ballot: _add_ballot,
    Settled: _add_settled,
    Pull: _add_pull,
    Chunk: _add_chunk,
    FragmentRequest: _add_fragment_request,
    ParcelRequest: _add_parcel_request,
    FragmentReply: _add_fragment_reply,
    DescriptorRequest: _add_descriptor_request,
    DescriptorReply: _add_descriptor_reply,
    Hello: _add_hello,
    Relayed: _add_relayed,
    Declined: _add_declined,
    ReadAsk: _add_read_ask,
    ReadAnswer: _add_read_answer,
    Behind: _add_behind,
    StateRequest: _add_state_request,
    StateChunk: _add_state_chunk,
    Sample: _add_sample,
    Absence: _add_absence,
    Bridged: _add_bridged,
    HashRequest: _add_hash_request,
    HashReply: _add_hash_reply,
}


def decode(header: bytes, blobs: Sequence[Buffer], total: int) -> list[NodeMessage]:
    """The messages of a frame. Raises WireError on anything a correct peer cannot have sent."""
    if header[:1] == shorthand.ZERO:
        try:
            said, header, blobs = shorthand.decode(header, blobs, total)
        except ValueError as error:
            raise WireError(str(error)) from None
        return [*said, *decode(header, blobs, total)] if header else [*said]
    try:
        frame = pb.Frame.FromString(header)
    except Exception as error:
        raise WireError(f"unreadable frame header: {error}") from None
    # Only what is there: a frame has one kind of message or two, and each kind that is asked for
    # costs as much as a message.
    fields = frame.ListFields()
    if len(fields) > 1:
        fields = sorted(fields, key=_rank)
    rest = iter(blobs)
    messages: list[NodeMessage] = []
    try:
        for field, content in fields:
            messages += _READ[field.number](content, rest, total)
    except StopIteration:
        raise WireError("frame has fewer blobs than it names") from None
    return messages


def _checked(lane: int, total: int) -> int:
    if lane >= total:
        raise WireError(f"lane {lane} of {total}")
    return lane


type _Blobs = Iterator[Buffer]


def _pays(pays: Sequence[pb.Pay], blobs: _Blobs, total: int) -> list[Pay]:
    heads = [(p.lane, p.round, p.previous, p.held, p.spare, p.values, p.coded) for p in pays]
    try:
        return [pay_parts.joined(head, blobs, total) for head in heads]
    except ValueError as error:
        raise WireError(str(error)) from None


def _chunk(chunk: pb.Chunk, blobs: _Blobs, _total: int) -> list[Chunk]:
    batches = tuple(
        [
            (position, Payload(bytes(next(blobs)), coded))
            for position, coded in zip(chunk.positions, chunk.coded, strict=True)
        ]
    )
    names = tuple(chunk.names)
    if names and (len(names) != len(batches) or min(names) < 0):
        raise WireError(f"{len(batches)} batches with {len(names)} names")
    return [Chunk(chunk.start, chunk.end, batches, chunk.frontier, names)]


def _fragment_replies(
    replies: Sequence[pb.FragmentReply], blobs: _Blobs, _total: int
) -> list[FragmentReply]:
    """A value of an earlier generation may have more fragments than there are lanes now."""
    return [
        FragmentReply(reply.number, {i: next(blobs) for i in bits(reply.held)}) for reply in replies
    ]


def _skips(skips: Sequence[pb.Skip], _blobs: _Blobs, total: int) -> list[Skip]:
    return [Skip(_checked(skip.lane, total), skip.previous, skip.upto) for skip in skips]


def _states(states: Sequence[pb.State], _blobs: _Blobs, total: int) -> list[State]:
    return [
        State(_checked(s.lane, total), s.first, s.last, s.phase, s.value, s.held) for s in states
    ]


def _holds(holds: Sequence[pb.Hold], _blobs: _Blobs, total: int) -> list[Hold]:
    return [
        Hold(_checked(h.lane, total), h.round, _checked(h.holder, total), h.held) for h in holds
    ]


def _votes(votes: Sequence[pb.Vote], _blobs: _Blobs, total: int) -> list[Vote]:
    return [Vote(_checked(v.lane, total), v.first, v.last, v.phase, v.value) for v in votes]


def _decides(decides: Sequence[pb.Decide], _blobs: _Blobs, total: int) -> list[Decide]:
    return [Decide(_checked(d.lane, total), d.first, d.last, d.value) for d in decides]


def _ballots(ballots: Sequence[pb.Ballot], _blobs: _Blobs, _total: int) -> list[Ballot]:
    for ballot in ballots:
        if (ballot.name == NONE) == (ballot.value == 1) or ballot.name < NONE:
            raise WireError(f"ballot {ballot.value} for batch {ballot.name}")
    return [Ballot(b.slot, b.step, b.value, b.name) for b in ballots]


def _settled(settled: Sequence[pb.Settled], _blobs: _Blobs, _total: int) -> list[Settled]:
    for each in settled:
        if each.name < NONE:
            raise WireError(f"slot decided for batch {each.name}")
    return [Settled(each.slot, each.name) for each in settled]


def _pulls(names: Sequence[int], _blobs: _Blobs, _total: int) -> list[Pull]:
    return [Pull(name) for name in names]


def _asks(positions: Sequence[int], _blobs: _Blobs, _total: int) -> list[Ask]:
    return [Ask(position) for position in positions]


def _probes(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[Probe]:
    return [Probe(number) for number in numbers]


def _probe_replies(
    replies: Sequence[pb.ProbeReply], _blobs: _Blobs, _total: int
) -> list[ProbeReply]:
    return [ProbeReply(reply.number, reply.position) for reply in replies]


def _lease_asks(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[LeaseAsk]:
    return [LeaseAsk(number) for number in numbers]


def _lease_grants(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[LeaseGrant]:
    return [LeaseGrant(number) for number in numbers]


def _notices(notices: Sequence[pb.Notice], _blobs: _Blobs, _total: int) -> list[Notice]:
    return [Notice(notice.number, notice.position) for notice in notices]


def _noted(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[Noted]:
    return [Noted(number) for number in numbers]


def _fragment_requests(
    requests: Sequence[pb.FragmentRequest], _blobs: _Blobs, _total: int
) -> list[FragmentRequest]:
    return [
        FragmentRequest(r.number, r.position, r.value_index, r.want, r.whole, r.unchecked)
        for r in requests
    ]


def _parcel_requests(
    requests: Sequence[pb.ParcelRequest], _blobs: _Blobs, _total: int
) -> list[ParcelRequest]:
    if not all(0 < len(r.positions) == len(r.runs) for r in requests):
        raise WireError("a parcel without a run for each position")
    return [ParcelRequest(r.number, tuple(r.positions), tuple(r.runs), r.want) for r in requests]


def _descriptor_requests(at: Sequence[int], _blobs: _Blobs, _total: int) -> list[DescriptorRequest]:
    return [DescriptorRequest(position) for position in at]


def _descriptor_replies(at: Sequence[int], blobs: _Blobs, _total: int) -> list[DescriptorReply]:
    return [DescriptorReply(position, bytes(next(blobs))) for position in at]


def _beat(beat: pb.Beat, _blobs: _Blobs, _total: int) -> list[Beat]:
    return [Beat(beat.round, beat.frontier, beat.whole, beat.epoch, beat.back)]


def _vow_requests(
    requests: Sequence[pb.VowRequest], _blobs: _Blobs, _total: int
) -> list[VowRequest]:
    return [VowRequest(r.nonce, r.number, r.upto) for r in requests]


def _vow_replies(replies: Sequence[pb.VowReply], _blobs: _Blobs, _total: int) -> list[VowReply]:
    return [VowReply(r.nonce, r.number, r.own, r.fresh, r.met, r.round) for r in replies]


def _hello(hello: pb.Hello, _blobs: _Blobs, _total: int) -> list[Hello]:
    name, urls = hello.name, tuple(hello.client_urls)
    knows = hello.compares, hello.shorthand, hello.accounts, hello.members, hello.grows
    rest = hello.directory, hello.gathers, hello.short_kinds, hello.member_id, hello.life
    times = hello.sync_micros, hello.trip_micros, hello.pause_micros
    later = hello.vetoes, hello.runs, hello.repacks, hello.lacks_room, hello.parcels
    last = hello.reads_from, hello.held_micros, hello.recoded if hello.HasField("recoded") else None
    return [Hello(name, urls, hello.listens, *knows, *rest, hello.pairs, *times, *later, *last)]


def _relayed(relayed: pb.Relayed, blobs: _Blobs, _total: int) -> list[Relayed]:
    if len(relayed.tag) != TAG_BYTES:
        raise WireError(f"a tag of {len(relayed.tag)} bytes")
    return [Relayed(relayed.life, relayed.tag, bytes(next(blobs)))]


def _declined(tags: Sequence[bytes], _blobs: _Blobs, _total: int) -> list[Declined]:
    return [Declined(tag) for tag in tags]


def _read_asks(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[ReadAsk]:
    return [ReadAsk(number) for number in numbers]


def _read_answers(
    answers: Sequence[pb.ReadAnswer], _blobs: _Blobs, _total: int
) -> list[ReadAnswer]:
    return [ReadAnswer(answer.number, answer.frontier) for answer in answers]


def _samples(samples: Sequence[pb.Sample], _blobs: _Blobs, _total: int) -> list[Sample]:
    return [
        Sample(each.position, each.state, each.past if each.HasField("past") else None, each.asks)
        for each in samples
    ]


def _absences(absences: Sequence[pb.Absence], _blobs: _Blobs, _total: int) -> list[Absence]:
    return [Absence(absence.number, absence.milliseconds) for absence in absences]


def _bridged(numbers: Sequence[int], _blobs: _Blobs, _total: int) -> list[Bridged]:
    return [Bridged(number) for number in numbers]


def _hash_requests(
    requests: Sequence[pb.HashRequest], _blobs: _Blobs, _total: int
) -> list[HashRequest]:
    return [HashRequest(request.number) for request in requests]


def _hash_replies(_replies: object, _blobs: _Blobs, _total: int) -> tuple[()]:
    """Answers for members of earlier versions: this one never asked."""
    return ()


def _behind(behind: pb.Behind, _blobs: _Blobs, _total: int) -> list[Behind]:
    return [Behind(behind.floor)]


def _state_request(request: pb.StateRequest, _blobs: _Blobs, _total: int) -> list[StateRequest]:
    have = request.have if request.HasField("have") else None
    return [StateRequest(request.number, request.after, have)]


def _state_chunk(chunk: pb.StateChunk, _blobs: _Blobs, _total: int) -> list[StateChunk]:
    if len(chunk.keys) != len(chunk.values) or any(
        map(ge, chunk.keys, chunk.keys[1:], strict=False)
    ):
        raise WireError("a part of a state without order")
    pairs = tuple(zip(chunk.keys, chunk.values, strict=True))
    if chunk.whole and not (len(pairs) == 1 and 0 < len(pairs[0][1]) <= chunk.whole - chunk.offset):
        raise WireError("a piece of a state that lies outside its value")
    return [StateChunk(chunk.number, chunk.frontier, pairs, chunk.last, chunk.whole, chunk.offset)]


# In the order in which a frame's messages are taken up: first those that have blobs.
_READERS: dict[str, Callable[[Any, _Blobs, int], Sequence[NodeMessage]]] = {
    "relayed": _relayed,
    "pays": _pays,
    "chunk": _chunk,
    "fragment_replies": _fragment_replies,
    "skips": _skips,
    "states": _states,
    "holds": _holds,
    "votes": _votes,
    "decides": _decides,
    "ballots": _ballots,
    "settled": _settled,
    "pulls": _pulls,
    "asks": _asks,
    "probes": _probes,
    "probe_replies": _probe_replies,
    "lease_asks": _lease_asks,
    "lease_grants": _lease_grants,
    "notices": _notices,
    "noted": _noted,
    "fragment_requests": _fragment_requests,
    "parcel_requests": _parcel_requests,
    "beat": _beat,
    "vow_requests": _vow_requests,
    "vow_replies": _vow_replies,
    "hello": _hello,
    "declined": _declined,
    "read_asks": _read_asks,
    "read_answers": _read_answers,
    "samples": _samples,
    "absences": _absences,
    "bridged": _bridged,
    "hash_requests": _hash_requests,
    "hash_replies": _hash_replies,
    "behind": _behind,
    "state_request": _state_request,
    "state_chunk": _state_chunk,
    "descriptor_requests": _descriptor_requests,
    "descriptor_replies": _descriptor_replies,
}
_NUMBERS = {field.name: field.number for field in pb.Frame.DESCRIPTOR.fields}
_READ = {_NUMBERS[name]: reader for name, reader in _READERS.items()}
_RANKS = {_NUMBERS[name]: rank for rank, name in enumerate(_READERS)}


def _rank(field: tuple[Any, Any]) -> int:
    return _RANKS[field[0].number]
