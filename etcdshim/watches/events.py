"""Watch answers as bytes: each event is encoded once and shared by all answers that hold it.

An answer is the concatenation of its fields, so what differs between watchers (the watch id) and
what does not (header, events) are encoded apart and joined.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext

from etcdshim.api import key_value, values
from etcdshim.api.long_work import others_first
from etcdshim.backend import Backend
from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.command import CodedValue, Event, KeyValue
from racos.varint import varint

_HEADER_TAG = b"\x0a"  # field 1, length-delimited
_WATCH_ID_TAG = b"\x10"  # field 2, varint
_EVENT_TAG = b"\x5a"  # field 11, length-delimited
_IS_DELETE = b"\x08\x01"  # of an event: field 1, varint
_KV_TAG, _PREV_KV_TAG = b"\x12", b"\x1a"  # fields 2 and 3, length-delimited
_FRAGMENT_TRUE = b"\x38\x01"  # field 7, varint
_EVENTS_PER_STEP = 256  # about a millisecond
_EVENTS_PER_TRIP = 1024  # at most


class SharedEvent:
    """One event with its encodings, made when first needed: with and without the previous value."""

    __slots__ = ("_bare", "_full", "_size", "event")

    def __init__(self, event: Event) -> None:
        self.event = event
        self._size = 0
        self._bare: bytes | None = None
        self._full: bytes | None = None

    @property
    def size(self) -> int:
        """Bytes, about: for bounds, before the values are at hand."""
        self._size = self._size or _size(self.event)
        return self._size

    def encoded(self, prev_kv: bool) -> bytes | None:
        """The event as a field of an answer; None until `encode` was called for that form."""
        return self._full if prev_kv else self._bare

    def coded_values(self, prev_kv: bool) -> list[CodedValue]:
        """The coded values in that form of the event."""
        kvs: list[KeyValue] = [self.event.kv]
        if prev_kv and self.event.prev_kv is not None:
            kvs.append(self.event.prev_kv)
        return [kv.value for kv in kvs if isinstance(kv.value, CodedValue)]

    def encode(self, prev_kv: bool, loaded: Mapping[CodedValue, bytes]) -> bytes:
        """Make that form; `loaded` has all of its coded values."""
        field = self.try_encode(prev_kv, loaded.__getitem__)
        assert field is not None
        return field

    def try_encode(
        self, prev_kv: bool, cached: Callable[[CodedValue], bytes | None]
    ) -> bytes | None:
        """That form, made if it was not before; None if a value must be loaded first."""
        field = self.encoded(prev_kv)
        if field is not None:
            return field
        is_delete, kv, before = self.event
        parts = [_IS_DELETE] if is_delete else []
        for tag, version in ((_KV_TAG, kv), (_PREV_KV_TAG, before if prev_kv else None)):
            if version is not None:
                value = version.value
                data = cached(value) if isinstance(value, CodedValue) else value
                if data is None:
                    return None
                parts += key_value.field(tag, version, data)
        field = b"".join((_EVENT_TAG, varint(sum(map(len, parts))), *parts))
        if prev_kv:
            self._full = field
        else:
            self._bare = field
        return field


type Form = tuple[SharedEvent, bool]  # whether with the previous value


async def encode_all(forms: Sequence[Form], backend: Backend) -> None:
    """Their values are loaded together. Raises as Backend.load."""
    wanted = [value for event, prev_kv in forms for value in event.coded_values(prev_kv)]
    loaded = await values.load(backend, wanted)
    for event, prev_kv in forms:
        event.encode(prev_kv, loaded)


async def encode_in_steps(
    forms: Sequence[Form], backend: Backend, step: int = _EVENTS_PER_STEP
) -> None:
    """As `encode_all`, so many at a time. Those of one revision may take minutes to come."""
    with values.keeping(backend) if len(forms) > 1 else nullcontext():
        for start in range(0, len(forms), step):
            if start:
                await others_first()
            await encode_all(forms[start : start + step], backend)


def _size(event: Event) -> int:
    size = 0
    for kv in (event.kv, event.prev_kv):
        if kv is not None:
            value = kv.value
            size += 64 + len(kv.key)
            size += value.length if isinstance(value, CodedValue) else len(value)
    return size


class Answer:
    """Events on their way to one watcher, whose values may still have to be loaded."""

    __slots__ = ("_events", "_fragment_bytes", "_header", "_prev_kv", "_watch_id", "size")

    def __init__(
        self,
        header: bytes,
        watch_id: bytes,
        events: Sequence[SharedEvent],
        *,
        prev_kv: bool,
        fragment_bytes: int,  # 0: never split
        size: int = 0,  # of the events, if that is known
    ) -> None:
        self._header = header
        self._watch_id = watch_id
        self._events = events
        self._prev_kv = prev_kv
        self._fragment_bytes = fragment_bytes
        self.size = size or sum(event.size for event in events)

    def encode_if_short(self, backend: Backend) -> Answer | bytes:
        """The one message to send; itself if there are more, or if that would take long."""
        if len(self._events) > _EVENTS_PER_STEP:
            return self
        messages = self.try_encode(backend)
        return self if messages is None or len(messages) > 1 else messages[0]

    def try_encode(self, backend: Backend) -> list[bytes] | None:
        """The messages to send, or None when bytes must be loaded first."""
        for event in self._events:
            if event.try_encode(self._prev_kv, backend.cached) is None:
                return None
        return self._messages()

    async def encode(self, backend: Backend) -> list[bytes]:
        """The messages to send, after what is missing was loaded. Raises as Backend.load."""
        missing = self.missing()
        step = _EVENTS_PER_STEP
        if len(missing) > step:  # each step may take a round trip, and far away that counts more
            fit = values.read_ahead(backend).window * self.count // self.size
            step = min(max(step, fit), _EVENTS_PER_TRIP)
        if missing:
            await encode_in_steps(missing, backend, step)
        return self._messages()

    @property
    def count(self) -> int:
        """Of its events."""
        return len(self._events)

    def missing(self) -> list[Form]:
        """Its events that are not encoded yet."""
        prev_kv = self._prev_kv
        return [(event, prev_kv) for event in self._events if event.encoded(prev_kv) is None]

    def _messages(self) -> list[bytes]:
        fields = [event.encoded(self._prev_kv) or b"" for event in self._events]
        size = len(self._header) + len(self._watch_id) + sum(map(len, fields))
        if not self._fragment_bytes or size < self._fragment_bytes or len(fields) < 2:
            return [b"".join((self._header, self._watch_id, *fields))]
        parts = _pack(fields, self._fragment_bytes - len(self._header) - len(self._watch_id) - 2)
        last = parts.pop()
        marked = [b"".join((self._header, self._watch_id, _FRAGMENT_TRUE, *part)) for part in parts]
        return [*marked, b"".join((self._header, self._watch_id, *last))]


def missing_of(answers: Iterable[Answer]) -> list[Form]:
    return [form for answer in answers for form in answer.missing()]


def of_one_step(answers: Iterable[Answer], bytes_max: int) -> list[Answer]:
    """The first ones, as many as may be encoded without a pause."""
    chosen: list[Answer] = []
    count = size = 0
    for answer in answers:
        count, size = count + answer.count, size + answer.size
        if count > _EVENTS_PER_STEP or size > bytes_max:
            break
        chosen.append(answer)
    return chosen


def _pack(fields: Sequence[bytes], room: int) -> list[list[bytes]]:
    """Consecutive fields in parts smaller than `room`, each of one field at least."""
    parts: list[list[bytes]] = [[]]
    size = 0
    for field in fields:
        if parts[-1] and size + len(field) >= room:
            parts.append([])
            size = 0
        parts[-1].append(field)
        size += len(field)
    return parts


def header_field(header: pb.ResponseHeader) -> bytes:
    """A header as the first field of an answer."""
    data = header.SerializeToString()
    return b"".join((_HEADER_TAG, varint(len(data)), data))


def watch_id_field(watch_id: int) -> bytes:
    return _WATCH_ID_TAG + varint(watch_id & (1 << 64) - 1) if watch_id else b""
