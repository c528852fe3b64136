# mypy: disable-error-code="type-arg"
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Frame(_message.Message):
    __slots__ = ("pays", "states", "votes", "decides", "holds", "skips", "asks", "probes", "probe_replies", "beat", "chunk", "fragment_requests", "fragment_replies", "hello", "behind", "state_request", "state_chunk", "vow_requests", "vow_replies", "lease_asks", "lease_grants", "notices", "noted", "relayed", "declined", "read_asks", "read_answers", "hash_requests", "hash_replies", "samples", "absences", "bridged", "descriptor_requests", "descriptor_replies", "parcel_requests", "ballots", "settled", "pulls")
    PAYS_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    VOTES_FIELD_NUMBER: _ClassVar[int]
    DECIDES_FIELD_NUMBER: _ClassVar[int]
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    SKIPS_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    PROBES_FIELD_NUMBER: _ClassVar[int]
    PROBE_REPLIES_FIELD_NUMBER: _ClassVar[int]
    BEAT_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    FRAGMENT_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    FRAGMENT_REPLIES_FIELD_NUMBER: _ClassVar[int]
    HELLO_FIELD_NUMBER: _ClassVar[int]
    BEHIND_FIELD_NUMBER: _ClassVar[int]
    STATE_REQUEST_FIELD_NUMBER: _ClassVar[int]
    STATE_CHUNK_FIELD_NUMBER: _ClassVar[int]
    VOW_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    VOW_REPLIES_FIELD_NUMBER: _ClassVar[int]
    LEASE_ASKS_FIELD_NUMBER: _ClassVar[int]
    LEASE_GRANTS_FIELD_NUMBER: _ClassVar[int]
    NOTICES_FIELD_NUMBER: _ClassVar[int]
    NOTED_FIELD_NUMBER: _ClassVar[int]
    RELAYED_FIELD_NUMBER: _ClassVar[int]
    DECLINED_FIELD_NUMBER: _ClassVar[int]
    READ_ASKS_FIELD_NUMBER: _ClassVar[int]
    READ_ANSWERS_FIELD_NUMBER: _ClassVar[int]
    HASH_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    HASH_REPLIES_FIELD_NUMBER: _ClassVar[int]
    SAMPLES_FIELD_NUMBER: _ClassVar[int]
    ABSENCES_FIELD_NUMBER: _ClassVar[int]
    BRIDGED_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTOR_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTOR_REPLIES_FIELD_NUMBER: _ClassVar[int]
    PARCEL_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    BALLOTS_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    PULLS_FIELD_NUMBER: _ClassVar[int]
    pays: _containers.RepeatedCompositeFieldContainer[Pay]
    states: _containers.RepeatedCompositeFieldContainer[State]
    votes: _containers.RepeatedCompositeFieldContainer[Vote]
    decides: _containers.RepeatedCompositeFieldContainer[Decide]
    holds: _containers.RepeatedCompositeFieldContainer[Hold]
    skips: _containers.RepeatedCompositeFieldContainer[Skip]
    asks: _containers.RepeatedScalarFieldContainer[int]
    probes: _containers.RepeatedScalarFieldContainer[int]
    probe_replies: _containers.RepeatedCompositeFieldContainer[ProbeReply]
    beat: Beat
    chunk: Chunk
    fragment_requests: _containers.RepeatedCompositeFieldContainer[FragmentRequest]
    fragment_replies: _containers.RepeatedCompositeFieldContainer[FragmentReply]
    hello: Hello
    behind: Behind
    state_request: StateRequest
    state_chunk: StateChunk
    vow_requests: _containers.RepeatedCompositeFieldContainer[VowRequest]
    vow_replies: _containers.RepeatedCompositeFieldContainer[VowReply]
    lease_asks: _containers.RepeatedScalarFieldContainer[int]
    lease_grants: _containers.RepeatedScalarFieldContainer[int]
    notices: _containers.RepeatedCompositeFieldContainer[Notice]
    noted: _containers.RepeatedScalarFieldContainer[int]
    relayed: Relayed
    declined: _containers.RepeatedScalarFieldContainer[bytes]
    read_asks: _containers.RepeatedScalarFieldContainer[int]
    read_answers: _containers.RepeatedCompositeFieldContainer[ReadAnswer]
    hash_requests: _containers.RepeatedCompositeFieldContainer[HashRequest]
    hash_replies: _containers.RepeatedCompositeFieldContainer[HashReply]
    samples: _containers.RepeatedCompositeFieldContainer[Sample]
    absences: _containers.RepeatedCompositeFieldContainer[Absence]
    bridged: _containers.RepeatedScalarFieldContainer[int]
    descriptor_requests: _containers.RepeatedScalarFieldContainer[int]
    descriptor_replies: _containers.RepeatedScalarFieldContainer[int]
    parcel_requests: _containers.RepeatedCompositeFieldContainer[ParcelRequest]
    ballots: _containers.RepeatedCompositeFieldContainer[Ballot]
    settled: _containers.RepeatedCompositeFieldContainer[Settled]
    pulls: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, pays: _Optional[_Iterable[_Union[Pay, _Mapping]]] = ..., states: _Optional[_Iterable[_Union[State, _Mapping]]] = ..., votes: _Optional[_Iterable[_Union[Vote, _Mapping]]] = ..., decides: _Optional[_Iterable[_Union[Decide, _Mapping]]] = ..., holds: _Optional[_Iterable[_Union[Hold, _Mapping]]] = ..., skips: _Optional[_Iterable[_Union[Skip, _Mapping]]] = ..., asks: _Optional[_Iterable[int]] = ..., probes: _Optional[_Iterable[int]] = ..., probe_replies: _Optional[_Iterable[_Union[ProbeReply, _Mapping]]] = ..., beat: _Optional[_Union[Beat, _Mapping]] = ..., chunk: _Optional[_Union[Chunk, _Mapping]] = ..., fragment_requests: _Optional[_Iterable[_Union[FragmentRequest, _Mapping]]] = ..., fragment_replies: _Optional[_Iterable[_Union[FragmentReply, _Mapping]]] = ..., hello: _Optional[_Union[Hello, _Mapping]] = ..., behind: _Optional[_Union[Behind, _Mapping]] = ..., state_request: _Optional[_Union[StateRequest, _Mapping]] = ..., state_chunk: _Optional[_Union[StateChunk, _Mapping]] = ..., vow_requests: _Optional[_Iterable[_Union[VowRequest, _Mapping]]] = ..., vow_replies: _Optional[_Iterable[_Union[VowReply, _Mapping]]] = ..., lease_asks: _Optional[_Iterable[int]] = ..., lease_grants: _Optional[_Iterable[int]] = ..., notices: _Optional[_Iterable[_Union[Notice, _Mapping]]] = ..., noted: _Optional[_Iterable[int]] = ..., relayed: _Optional[_Union[Relayed, _Mapping]] = ..., declined: _Optional[_Iterable[bytes]] = ..., read_asks: _Optional[_Iterable[int]] = ..., read_answers: _Optional[_Iterable[_Union[ReadAnswer, _Mapping]]] = ..., hash_requests: _Optional[_Iterable[_Union[HashRequest, _Mapping]]] = ..., hash_replies: _Optional[_Iterable[_Union[HashReply, _Mapping]]] = ..., samples: _Optional[_Iterable[_Union[Sample, _Mapping]]] = ..., absences: _Optional[_Iterable[_Union[Absence, _Mapping]]] = ..., bridged: _Optional[_Iterable[int]] = ..., descriptor_requests: _Optional[_Iterable[int]] = ..., descriptor_replies: _Optional[_Iterable[int]] = ..., parcel_requests: _Optional[_Iterable[_Union[ParcelRequest, _Mapping]]] = ..., ballots: _Optional[_Iterable[_Union[Ballot, _Mapping]]] = ..., settled: _Optional[_Iterable[_Union[Settled, _Mapping]]] = ..., pulls: _Optional[_Iterable[int]] = ...) -> None: ...

class Pay(_message.Message):
    __slots__ = ("lane", "round", "previous", "held", "values", "coded", "spare")
    LANE_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    CODED_FIELD_NUMBER: _ClassVar[int]
    SPARE_FIELD_NUMBER: _ClassVar[int]
    lane: int
    round: int
    previous: int
    held: int
    values: int
    coded: bool
    spare: int
    def __init__(self, lane: _Optional[int] = ..., round: _Optional[int] = ..., previous: _Optional[int] = ..., held: _Optional[int] = ..., values: _Optional[int] = ..., coded: _Optional[bool] = ..., spare: _Optional[int] = ...) -> None: ...

class State(_message.Message):
    __slots__ = ("lane", "first", "last", "phase", "value", "held")
    LANE_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    lane: int
    first: int
    last: int
    phase: int
    value: int
    held: int
    def __init__(self, lane: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., phase: _Optional[int] = ..., value: _Optional[int] = ..., held: _Optional[int] = ...) -> None: ...

class Vote(_message.Message):
    __slots__ = ("lane", "first", "last", "phase", "value")
    LANE_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    lane: int
    first: int
    last: int
    phase: int
    value: int
    def __init__(self, lane: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., phase: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...

class Decide(_message.Message):
    __slots__ = ("lane", "first", "last", "value")
    LANE_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    lane: int
    first: int
    last: int
    value: int
    def __init__(self, lane: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...

class Hold(_message.Message):
    __slots__ = ("lane", "round", "held", "holder")
    LANE_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    lane: int
    round: int
    held: int
    holder: int
    def __init__(self, lane: _Optional[int] = ..., round: _Optional[int] = ..., held: _Optional[int] = ..., holder: _Optional[int] = ...) -> None: ...

class VowRequest(_message.Message):
    __slots__ = ("nonce", "number", "upto")
    NONCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    UPTO_FIELD_NUMBER: _ClassVar[int]
    nonce: int
    number: int
    upto: int
    def __init__(self, nonce: _Optional[int] = ..., number: _Optional[int] = ..., upto: _Optional[int] = ...) -> None: ...

class VowReply(_message.Message):
    __slots__ = ("nonce", "number", "own", "fresh", "met", "round")
    NONCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    OWN_FIELD_NUMBER: _ClassVar[int]
    FRESH_FIELD_NUMBER: _ClassVar[int]
    MET_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    nonce: int
    number: int
    own: int
    fresh: bool
    met: bool
    round: int
    def __init__(self, nonce: _Optional[int] = ..., number: _Optional[int] = ..., own: _Optional[int] = ..., fresh: _Optional[bool] = ..., met: _Optional[bool] = ..., round: _Optional[int] = ...) -> None: ...

class Skip(_message.Message):
    __slots__ = ("lane", "previous", "upto")
    LANE_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    UPTO_FIELD_NUMBER: _ClassVar[int]
    lane: int
    previous: int
    upto: int
    def __init__(self, lane: _Optional[int] = ..., previous: _Optional[int] = ..., upto: _Optional[int] = ...) -> None: ...

class ProbeReply(_message.Message):
    __slots__ = ("number", "position")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    number: int
    position: int
    def __init__(self, number: _Optional[int] = ..., position: _Optional[int] = ...) -> None: ...

class Notice(_message.Message):
    __slots__ = ("number", "position")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    number: int
    position: int
    def __init__(self, number: _Optional[int] = ..., position: _Optional[int] = ...) -> None: ...

class Beat(_message.Message):
    __slots__ = ("round", "frontier", "whole", "epoch", "back")
    ROUND_FIELD_NUMBER: _ClassVar[int]
    FRONTIER_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    BACK_FIELD_NUMBER: _ClassVar[int]
    round: int
    frontier: int
    whole: int
    epoch: int
    back: bool
    def __init__(self, round: _Optional[int] = ..., frontier: _Optional[int] = ..., whole: _Optional[int] = ..., epoch: _Optional[int] = ..., back: _Optional[bool] = ...) -> None: ...

class Chunk(_message.Message):
    __slots__ = ("start", "end", "frontier", "positions", "coded", "names")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    FRONTIER_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    CODED_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    start: int
    end: int
    frontier: int
    positions: _containers.RepeatedScalarFieldContainer[int]
    coded: _containers.RepeatedScalarFieldContainer[bool]
    names: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, start: _Optional[int] = ..., end: _Optional[int] = ..., frontier: _Optional[int] = ..., positions: _Optional[_Iterable[int]] = ..., coded: _Optional[_Iterable[bool]] = ..., names: _Optional[_Iterable[int]] = ...) -> None: ...

class FragmentRequest(_message.Message):
    __slots__ = ("number", "position", "value_index", "want", "whole", "unchecked")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    VALUE_INDEX_FIELD_NUMBER: _ClassVar[int]
    WANT_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    UNCHECKED_FIELD_NUMBER: _ClassVar[int]
    number: int
    position: int
    value_index: int
    want: int
    whole: bytes
    unchecked: bool
    def __init__(self, number: _Optional[int] = ..., position: _Optional[int] = ..., value_index: _Optional[int] = ..., want: _Optional[int] = ..., whole: _Optional[bytes] = ..., unchecked: _Optional[bool] = ...) -> None: ...

class ParcelRequest(_message.Message):
    __slots__ = ("number", "positions", "runs", "want")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    WANT_FIELD_NUMBER: _ClassVar[int]
    number: int
    positions: _containers.RepeatedScalarFieldContainer[int]
    runs: _containers.RepeatedScalarFieldContainer[int]
    want: int
    def __init__(self, number: _Optional[int] = ..., positions: _Optional[_Iterable[int]] = ..., runs: _Optional[_Iterable[int]] = ..., want: _Optional[int] = ...) -> None: ...

class FragmentReply(_message.Message):
    __slots__ = ("number", "held")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    number: int
    held: int
    def __init__(self, number: _Optional[int] = ..., held: _Optional[int] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ("name", "client_urls", "listens", "compares", "shorthand", "accounts", "members", "grows", "directory", "gathers", "short_kinds", "member_id", "life", "pairs", "sync_micros", "trip_micros", "pause_micros", "vetoes", "runs", "repacks", "lacks_room", "parcels", "reads_from", "held_micros", "recoded")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLIENT_URLS_FIELD_NUMBER: _ClassVar[int]
    LISTENS_FIELD_NUMBER: _ClassVar[int]
    COMPARES_FIELD_NUMBER: _ClassVar[int]
    SHORTHAND_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    GROWS_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    GATHERS_FIELD_NUMBER: _ClassVar[int]
    SHORT_KINDS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    LIFE_FIELD_NUMBER: _ClassVar[int]
    PAIRS_FIELD_NUMBER: _ClassVar[int]
    SYNC_MICROS_FIELD_NUMBER: _ClassVar[int]
    TRIP_MICROS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MICROS_FIELD_NUMBER: _ClassVar[int]
    VETOES_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    REPACKS_FIELD_NUMBER: _ClassVar[int]
    LACKS_ROOM_FIELD_NUMBER: _ClassVar[int]
    PARCELS_FIELD_NUMBER: _ClassVar[int]
    READS_FROM_FIELD_NUMBER: _ClassVar[int]
    HELD_MICROS_FIELD_NUMBER: _ClassVar[int]
    RECODED_FIELD_NUMBER: _ClassVar[int]
    name: str
    client_urls: _containers.RepeatedScalarFieldContainer[str]
    listens: bool
    compares: bool
    shorthand: bool
    accounts: bool
    members: bool
    grows: bool
    directory: int
    gathers: bool
    short_kinds: int
    member_id: int
    life: int
    pairs: bool
    sync_micros: int
    trip_micros: int
    pause_micros: int
    vetoes: bool
    runs: bool
    repacks: bool
    lacks_room: bool
    parcels: bool
    reads_from: int
    held_micros: int
    recoded: int
    def __init__(self, name: _Optional[str] = ..., client_urls: _Optional[_Iterable[str]] = ..., listens: _Optional[bool] = ..., compares: _Optional[bool] = ..., shorthand: _Optional[bool] = ..., accounts: _Optional[bool] = ..., members: _Optional[bool] = ..., grows: _Optional[bool] = ..., directory: _Optional[int] = ..., gathers: _Optional[bool] = ..., short_kinds: _Optional[int] = ..., member_id: _Optional[int] = ..., life: _Optional[int] = ..., pairs: _Optional[bool] = ..., sync_micros: _Optional[int] = ..., trip_micros: _Optional[int] = ..., pause_micros: _Optional[int] = ..., vetoes: _Optional[bool] = ..., runs: _Optional[bool] = ..., repacks: _Optional[bool] = ..., lacks_room: _Optional[bool] = ..., parcels: _Optional[bool] = ..., reads_from: _Optional[int] = ..., held_micros: _Optional[int] = ..., recoded: _Optional[int] = ...) -> None: ...

class Relayed(_message.Message):
    __slots__ = ("life", "tag")
    LIFE_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    life: int
    tag: bytes
    def __init__(self, life: _Optional[int] = ..., tag: _Optional[bytes] = ...) -> None: ...

class ReadAnswer(_message.Message):
    __slots__ = ("number", "frontier")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    FRONTIER_FIELD_NUMBER: _ClassVar[int]
    number: int
    frontier: int
    def __init__(self, number: _Optional[int] = ..., frontier: _Optional[int] = ...) -> None: ...

class Behind(_message.Message):
    __slots__ = ("floor",)
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    floor: int
    def __init__(self, floor: _Optional[int] = ...) -> None: ...

class StateRequest(_message.Message):
    __slots__ = ("number", "after", "have")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    HAVE_FIELD_NUMBER: _ClassVar[int]
    number: int
    after: bytes
    have: int
    def __init__(self, number: _Optional[int] = ..., after: _Optional[bytes] = ..., have: _Optional[int] = ...) -> None: ...

class StateChunk(_message.Message):
    __slots__ = ("number", "frontier", "last", "keys", "values", "whole", "offset")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    FRONTIER_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    number: int
    frontier: int
    last: bool
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    values: _containers.RepeatedScalarFieldContainer[bytes]
    whole: int
    offset: int
    def __init__(self, number: _Optional[int] = ..., frontier: _Optional[int] = ..., last: _Optional[bool] = ..., keys: _Optional[_Iterable[bytes]] = ..., values: _Optional[_Iterable[bytes]] = ..., whole: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Sample(_message.Message):
    __slots__ = ("position", "state", "past", "asks")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PAST_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    position: int
    state: int
    past: int
    asks: bool
    def __init__(self, position: _Optional[int] = ..., state: _Optional[int] = ..., past: _Optional[int] = ..., asks: _Optional[bool] = ...) -> None: ...

class Absence(_message.Message):
    __slots__ = ("number", "milliseconds")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    MILLISECONDS_FIELD_NUMBER: _ClassVar[int]
    number: int
    milliseconds: int
    def __init__(self, number: _Optional[int] = ..., milliseconds: _Optional[int] = ...) -> None: ...

class HashRequest(_message.Message):
    __slots__ = ("number",)
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    number: int
    def __init__(self, number: _Optional[int] = ...) -> None: ...

class HashReply(_message.Message):
    __slots__ = ("number", "hash", "known")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    HASH_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    number: int
    hash: int
    known: bool
    def __init__(self, number: _Optional[int] = ..., hash: _Optional[int] = ..., known: _Optional[bool] = ...) -> None: ...

class Ballot(_message.Message):
    __slots__ = ("slot", "step", "value", "name")
    SLOT_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    slot: int
    step: int
    value: int
    name: int
    def __init__(self, slot: _Optional[int] = ..., step: _Optional[int] = ..., value: _Optional[int] = ..., name: _Optional[int] = ...) -> None: ...

class Settled(_message.Message):
    __slots__ = ("slot", "name")
    SLOT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    slot: int
    name: int
    def __init__(self, slot: _Optional[int] = ..., name: _Optional[int] = ...) -> None: ...
