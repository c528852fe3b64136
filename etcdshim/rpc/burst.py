"""Plain calls of one method that came in one read are served as one: a burst.

Clients that share a connection send dozens at a time, and what is done for each call by itself
costs more than what it asks for. A burst knows the usual course only: all are taken, wait together,
and are answered together. Whatever else happens, a client that leaves, a deadline, a refusal, sets
its calls apart: from there on each is the `UnaryCall` that it would have been.
"""

from collections.abc import Callable, Iterator, Sequence
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final, cast

from etcdshim.rpc.call import Call
from etcdshim.rpc.unary import Answer, Answerer, UnaryCall, UnaryCalls
from etcdshim.rpc.wire import PREFIX_BYTES, GrpcError, pack_prefix, parse_timeout

if TYPE_CHECKING:
    from etcdshim.http2.connection import Connection
    from etcdshim.http2.head import Head

CALLS_MIN: Final = 3  # fewer are served sooner one by one
type Answers = Sequence[Answer | Answerer | None]


class Burst(Call):
    """To a service it is a call with many messages; to the backend, who waits for all of them."""

    # Set by the service that takes it. The framed answers for what the backend says, if that is no
    # exception; for those that take more None, or an `answer` of their own.
    answers: Callable[[Burst, Any], Answers]
    # For calls that are apart: their `answer`, and what a result means for that at a place.
    answer: Answerer
    share: Callable[[Any, int], Any]

    is_whole = True  # no call was set apart
    _is_over = False

    def __init__(
        self,
        calls: UnaryCalls,
        heads: Sequence[Head],
        messages: Sequence[bytes],
        connection: Connection,
        streams: Sequence[int],
    ) -> None:
        """The heads differ in their timeouts at most. Raises GrpcError if one is malformed."""
        self.path = heads[0].route[0]
        self.header = heads[0].headers.get
        self.common_name = connection.common_name
        self.count = len(streams)
        self.messages = messages
        self._calls = calls
        self._heads = heads
        self._connection = connection
        self._streams = streams
        self._apart: dict[int, UnaryCall] = {}  # by stream
        self._begun = 0.0
        # Not `timed_from`: a burst also leaves the overseer when its calls go on apart.
        self._all_timed_from = 0.0 if calls.durations is None else perf_counter()
        self.deadline = None
        timeouts = [head.timeout for head in heads if head.timeout is not None]
        if timeouts:
            self._begun = calls.loop.time()
            self.deadline = self._begun + min(map(parse_timeout, timeouts))

    # What the backend calls.

    def done(self) -> bool:
        """Whether nobody waits for an answer any more."""
        if not (self._is_over or self.is_whole):
            self._is_over = all(call.done() for call in self._apart.values())
        return self._is_over

    def apart(self) -> Sequence[UnaryCall]:
        """From now on each call by itself; in their order."""
        if self.is_whole:
            self._end()
            for place in range(self.count):
                self._set_apart(place)
        return list(self._apart.values())

    def set_result(self, result: Any, /) -> None:
        answers = self._answers(result) if self.is_whole else None
        if answers is None:
            calls = self.apart()
            self._is_over = True
            for place, call in enumerate(calls):
                if not call.done():
                    call.set_result(self.share(result, place))
            return
        self._end()
        self._is_over = True
        if (durations := self._calls.durations) is not None:
            answered = self.count - answers.count(None) - sum(map(callable, answers))
            durations(self.path, perf_counter() - self._all_timed_from, answered)
        if set(map(type, answers)) == {bytes}:
            self._connection.answer_all(self._streams, cast("Sequence[bytes]", answers))
            return
        for place, answer in enumerate(answers):
            if isinstance(answer, bytes):
                self._connection.answer(self._streams[place], answer)
            elif isinstance(answer, list):
                self._connection.answer_in_parts(self._streams[place], answer)
            else:
                call = self._set_apart(place)
                call.answer = answer or self.answer
                call.set_result(self.share(result, place))

    def set_exception(self, error: Exception, /) -> None:
        calls = self.apart()
        self._is_over = True
        for call in calls:
            if not call.done():
                call.set_exception(error)

    def _answers(self, result: Any) -> Answers | None:
        try:
            return self.answers(self, result)
        except Exception:  # each call will meet with it again, and has the words for it
            return None

    # Whoever ends calls early.

    def at(self, stream: int) -> UnaryCall:
        """The call of a stream that is not answered yet."""
        if self.is_whole:
            self.apart()
        return self._apart[stream]

    def unanswered(self) -> list[int]:
        """The streams of calls that are apart, and go on."""
        return [stream for stream, call in self._apart.items() if call.is_open]

    def expire(self) -> None:
        """The first deadline has come."""
        now = self._calls.loop.time()
        for call in self.apart():
            if call.deadline is not None and call.deadline <= now:
                call.expire()

    def _end(self) -> None:
        self.is_whole = False
        self._calls.overseer.leave(self)

    def _set_apart(self, place: int) -> UnaryCall:
        head, stream = self._heads[place], self._streams[place]
        call = UnaryCall(self._calls, self.path, head, self._connection, stream)
        call.message, call.answer = self.messages[place], self.answer
        call.timed_from = self._all_timed_from
        if head.timeout is not None:
            call.deadline = self._begun + parse_timeout(head.timeout)
        self._calls.overseer.enter(call)
        self._apart[stream] = call
        return call


class BurstCalls(UnaryCalls):
    """Takes all calls of a read at once (`etcdshim.http2.connection.ManyCalls`)."""

    def begin_all(
        self,
        heads: list[Head],
        bodies: list[bytes],
        connection: Connection,
        streams: list[int],
    ) -> None:
        if heads.count(heads[0]) == len(heads):
            self._begin_alike(heads, bodies, connection, streams)
            return
        for places in _alike(heads):
            if len(places) < CALLS_MIN:
                for at in places:
                    connection.begin(heads[at], [bodies[at]], streams[at])
            else:
                self._begin_alike(
                    [heads[at] for at in places],
                    [bodies[at] for at in places],
                    connection,
                    [streams[at] for at in places],
                )

    def _begin_alike(
        self,
        heads: list[Head],
        bodies: list[bytes],
        connection: Connection,
        streams: list[int],
    ) -> None:
        burst = self._taken(heads, bodies, connection, streams)
        if burst is None:
            for head, body, stream in zip(heads, bodies, streams, strict=True):
                connection.begin(head, [body], stream)
            return
        self.counts.started[burst.path] += burst.count
        if burst.is_whole:
            self.overseer.enter(burst)
        else:  # by the backend, at once
            streams = burst.unanswered()
        connection.serves(burst, streams)

    def _taken(
        self,
        heads: list[Head],
        bodies: list[bytes],
        connection: Connection,
        streams: list[int],
    ) -> Burst | None:
        """These calls as one, if their service has taken them so; else nothing was done."""
        take = heads[0].route[1].burst
        if take is None or len(heads) < CALLS_MIN:
            return None
        messages = [
            body[PREFIX_BYTES:]
            for body in bodies
            if 0 < (size := len(body) - PREFIX_BYTES) <= self._limit
            and body.startswith(pack_prefix(size))
        ]
        if len(messages) < len(bodies):
            return None
        try:
            burst = Burst(self, heads, messages, connection, streams)
            return burst if take(burst) else None
        except GrpcError:  # each is refused by itself
            return None


def _alike(heads: Sequence[Head]) -> Iterator[list[int]]:
    """The places of heads that differ in their timeouts at most. Calls keep their order, but for
    those of two methods that both have bursts: gets and puts of one read have none."""
    found: dict[str, list[int]] = {}
    for place, head in enumerate(heads):
        path, route = head.route
        places = found.get(path)
        if places is not None and heads[places[0]].headers is head.headers:
            places.append(place)
            continue
        if places is not None or route.burst is None:
            yield from found.values()
            found = {}
        if route.burst is None:
            yield [place]
        else:
            found[path] = [place]
    yield from found.values()
