"""Bytes of coded values: from the cache, from own fragments, or from other replicas' fragments.

Every value is checked against its digest before it is handed out, and if that fails each fragment
that it was made of: the damaged ones are dropped and named, and others take their place.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from math import inf
from typing import NamedTuple, Protocol

from racos.core.messages import Buffer
from racos.core.quorum import bits
from racos.erasure.codec import BadFragment
from racos.erasure.verify import check_fragment, check_value
from racos.errors import Corrupt, RequestTimedOut, TooManyRequests
from racos.mvcc.command import CodedValue
from racos.node.common import Common
from racos.node.fragments.cache import ValueCache as ValueCache  # programs import it from here
from racos.node.fragments.demand import Demand
from racos.node.fragments.local import Found, LocalFragments, sound
from racos.node.fragments.order import Done as Done
from racos.node.fragments.order import Loaded as Loaded
from racos.node.fragments.order import ManyReaders, OneReader, Order, ValueTimedOut
from racos.node.fragments.parcels import Parcels
from racos.node.growth.codes import Codes
from racos.node.log.catalog import Catalog
from racos.node.peers.fragment_messages import RUNS_FROM, ParcelRequest
from racos.node.peers.wire import FragmentReply, FragmentRequest


class Load(Protocol):
    """Gets the bytes of all values, or the first failure."""

    def __call__(
        self, values: Sequence[CodedValue], done: Callable[[Loaded | Exception], None], /
    ) -> None: ...


FETCHES_MAX = 10_000  # then readers are refused
# Of what a client waits for. An event's two values, and long ones, are better asked of their
# writer, who may have them whole in memory.
_PARCEL_VALUES_MIN = 3
PARCEL_VALUE_BYTES_MAX = 32 << 10


class TooFewFragments(ValueTimedOut):
    """Time is up, though every member has answered. To a client that is a timeout like any other:
    one of them may be unable to read just now."""

    def __init__(self, value: CodedValue, found: int, needed: int) -> None:
        super().__init__(value)
        self.found, self.needed = found, needed


class Timing(NamedTuple):
    """Seconds. Between distant members the first two are two round trips longer."""

    hedge: float = 0.03  # then everyone is asked, not only as many as are needed
    again: float = 0.25  # then everyone is asked again
    deadline: float = 5.0
    queued: float = 3.0  # but only then those whose answers to earlier questions keep coming
    narrow: float = 120.0  # the deadline in the background, while long frames keep coming
    pause: float = 2.0  # between them: TCP rests after a loss


class _Waiter(NamedTuple):
    done: Done
    until: float  # then it is told that time is up, whoever else waits
    background: bool


class _Fetch:
    """One value on its way here."""

    __slots__ = (
        "absent",
        "all_asked_at",
        "answering",
        "asked",
        "asked_at",
        "background",
        "begun",
        "coming",
        "have",
        "number",
        "partly",
        "sources",
        "value",
        "waiters",
    )

    def __init__(self, number: int, value: CodedValue, now: float) -> None:
        self.number = number
        self.value = value
        self.have: dict[int, Buffer] = {}  # not verified
        self.sources: dict[int, int] = {}  # who had each of them
        self.coming = 0  # bit set of own fragments that the disk is asked for
        self.asked = 0  # bit set of peers
        self.answering = 0  # those of them that have not answered yet
        self.partly = 0  # those of them that may have more than they were asked for
        self.absent = 0  # bit set of peers not worth asking first
        self.begun = self.asked_at = self.all_asked_at = now
        self.background = True  # until somebody waits for it
        self.waiters: deque[_Waiter] = deque()  # the one to give up first comes first


class Values:
    """Loads coded values; one per node."""

    __slots__ = (
        "_by_name",
        "_catalog",
        "_codes",
        "_evicted",
        "_fetches",
        "_heard_at",
        "_local",
        "_number",
        "_part_at",
        "_quorum",
        "_report",
        "_send",
        "cache",
        "demand",
        "foreground",
        "guests",
        "me",
        "now",
        "parcels",
        "timing",
        "trip",
    )

    def __init__(
        self,
        common: Common,
        catalog: Catalog,
        cache_bytes: int,
    ) -> None:
        self._local = LocalFragments(catalog, common.reader)
        self.me = common.me
        self.timing = Timing()
        self.trip = 0.0  # seconds that distance takes, there and back, to enough fragments
        self.cache = ValueCache(cache_bytes)
        self.demand = Demand()
        self.foreground = 0  # single values on their way that somebody waits for
        self.now = 0.0
        self._quorum = common.quorum
        self._codes = Codes(catalog.generations, common.codec)
        self.parcels = Parcels(self, common, catalog, self._local, self._codes)
        self.guests = 0  # bit set of peers behind the lanes: they may have what is of earlier ones
        self._catalog = catalog
        self._send = common.tell
        self._report = common.report
        self._fetches: dict[int, _Fetch] = {}
        self._by_name: dict[tuple[int, int, int], _Fetch] = {}
        self._number = 0
        self._heard_at: dict[int, float] = {}  # by peer: when fragments came last
        self._part_at: dict[int, float] = {}  # likewise, a part of a long frame
        # By lane: its owner has nothing whole up to there.
        self._evicted = [-1] * common.quorum.total

    def position(self, value: CodedValue) -> int:
        return value.round * len(value.fragment_digests) + value.lane

    def keep(self, position: int, fragments: Mapping[int, Sequence[Buffer]]) -> None:
        """Those of a batch that another replica wrote, and that was just applied."""
        if fragments:
            self.demand.came(len(next(iter(fragments.values()))))
            self.cache.put_fragments(position, fragments)

    def outdated(self, digests: Sequence[bytes]) -> None:
        """The keys that had these values have others now, or are gone."""
        self.cache.outdated(digests)

    def at_hand(self, value: CodedValue) -> bytes | None:
        """The value's bytes if they, or enough of its fragments, are in memory."""
        found = self.cache.get(value.digest)
        if found is not None:
            return found
        if not self.cache.batch(position := self.position(value)):
            return None
        needed = self._codes.of(value.round).data
        fragments = self.cache.fragments(position, value.index, (1 << needed) - 1)
        if len(fragments) < needed:
            return None
        try:
            data = self._put_together(value, fragments)
        except BadFragment:
            return None  # `load` says which it is, and looks for another one
        self.demand.read()
        self.cache.put(value.digest, data)
        return data

    def load(
        self,
        value: CodedValue,
        done: Done,
        absent: int = 0,
        *,
        background: bool = False,
        is_admitted: bool = False,
    ) -> None:
        """Call `done` with the value's bytes, at once if they are here, or with why not.

        `absent` is the bit set of peers not worth asking first. What is loaded in the background
        only does not enter the cache. What `is_admitted` is not refused, however many wait.
        """
        cached = self.cache.get(value.digest)
        if cached is not None:
            done(cached)
            return
        name = (value.round, value.lane, value.index)
        fetch = self._by_name.get(name)
        if fetch is None:
            if not is_admitted and self._under_way >= FETCHES_MAX:
                done(TooManyRequests(f"{FETCHES_MAX} values are being loaded"))
                return
            fetch = self._begin(name, value)
        fetch.waiters.append(_Waiter(done, self.now + self.timing.deadline, background))
        if fetch.background and not background:
            fetch.background = False
            self.foreground += 1
        if not self._finish(fetch) and not fetch.asked:
            fetch.absent = absent
            self._ask_first(fetch)

    def _begin(self, name: tuple[int, int, int], value: CodedValue) -> _Fetch:
        self._number += 1
        fetch = _Fetch(self._number, value, self.now)
        self._fetches[self._number] = self._by_name[name] = fetch
        self._look_here(fetch)
        return fetch

    def _look_here(self, fetch: _Fetch) -> None:
        took = partial(self._took_own, fetch)
        position, index = self.position(fetch.value), fetch.value.index
        fetch.coming = self._own(position, index, self._missing(fetch), took)

    def _own(self, position: int, index: int, want: int, done: Callable[[Found], None]) -> int:
        """As `LocalFragments.get`."""
        recent = self.cache.fragments(position, index, want)
        if not recent:
            return self._local.get(position, index, want, done)
        done(recent)
        return 0

    def _took_own(self, fetch: _Fetch, found: Found) -> None:
        """What this replica's log holds; others may have been asked meanwhile, or have answered."""
        late, fetch.coming = fetch.coming, 0
        self._take(fetch, found, self.me)
        if late and self._fetches.get(fetch.number) is fetch and not self._finish(fetch):
            self._ask_more(fetch)

    def serve(self, peer: int, request: FragmentRequest | ParcelRequest) -> None:
        """Answer another replica: what is here of what it wants, at most k fragments."""
        if isinstance(request, ParcelRequest):
            self.parcels.serve(peer, request)
            return
        if request.value_index >= RUNS_FROM:
            self.parcels.serve(peer, ParcelRequest.of_run(request))
            return
        whole = self.cache.get(request.whole) if request.whole else None
        if whole is not None:
            codec = self._codes.of(self._catalog.slot(request.position)[0])
            data = request.want & (1 << codec.data) - 1
            cut = {index: codec.data_fragment(whole, index) for index in bits(data)}
            self._send(peer, FragmentReply(request.number, cut))
            return
        done = partial(self._serve, peer, request)
        if request.unchecked:
            self._own(request.position, request.value_index, request.want, done)
            return
        self.cache.forget_fragments(request.position)
        self._local.get(request.position, request.value_index, request.want, done, to_check=True)

    def _serve(self, peer: int, request: FragmentRequest, found: Found) -> None:
        position, index = request.position, request.value_index
        needed = self._codes.of(self._catalog.slot(position)[0]).data
        few = dict(list(found.items())[:needed])
        if not request.unchecked:
            few = sound(self._catalog, position, index, few, self._report)
        self._send(peer, FragmentReply(request.number, few))

    def reply(self, peer: int, reply: FragmentReply) -> None:
        """Another replica's fragments."""
        self._heard_at[peer] = self.now
        fetch = self._fetches.get(reply.number)
        if fetch is None:
            self.parcels.reply(peer, reply)
            return
        self._take(fetch, reply.fragments, peer)
        fetch.answering &= ~(1 << peer)
        was_alone = fetch.asked == 1 << peer
        if self._finish(fetch) or not self._needed(fetch):
            return
        if was_alone and peer == fetch.value.lane and not self._codes.is_old(fetch.value.round):
            self._evicted[peer] = max(self._evicted[peer], self.position(fetch.value))
        self._ask_more(fetch)

    def hears(self, peer: int) -> None:
        """Something long is coming from there; answers are behind that."""
        self._heard_at[peer] = self._part_at[peer] = self.now

    def _ask_more(self, fetch: _Fetch) -> None:
        """Others, if those who have not answered yet are too few."""
        short = self._needed(fetch) - fetch.answering.bit_count()
        if short > 0:
            self._ask_some(fetch, short)

    def _take(self, fetch: _Fetch, fragments: Mapping[int, Buffer], source: int) -> None:
        """They are verified with the value that they make: if that is right, so are they."""
        for index, data in fragments.items():
            if index < len(fetch.value.fragment_digests) and index not in fetch.have:
                fetch.have[index] = data
                fetch.sources[index] = source

    def _finish(self, fetch: _Fetch) -> bool:
        """Decode once k fragments are here."""
        value = fetch.value
        needed = self._codes.of(value.round).data
        if len(fetch.have) < needed:
            return False
        try:
            data = self._put_together(value, fetch.have)
        except BadFragment as bad:
            if self._drop_damaged(fetch):
                return self._finish(fetch)
            # Each fragment matches its digest: what was agreed on is itself inconsistent.
            self._end(fetch, Corrupt(f"value of round {value.round} lane {value.lane}: {bad}"))
            return True
        if len(fetch.have) > needed:  # not all of them are in the value
            self._drop_damaged(fetch)
        if not fetch.background:
            self.remember({value: data})
        self._end(fetch, data)
        return True

    def remember(self, loaded: Loaded) -> None:
        """A client has read these."""
        self.cache.misses += len(loaded)
        for value, data in loaded.items():
            self.cache.put(value.digest, data)
            if self.cache.batch(self.position(value)):
                self.demand.read()

    def _put_together(self, value: CodedValue, fragments: Mapping[int, Buffer]) -> bytes:
        """Raises BadFragment if they do not make the value."""
        data = self._codes.of(value.round).decode(fragments, value.length)
        check_value(data, value.length, value.digest)
        return data

    def _drop_damaged(self, fetch: _Fetch) -> bool:
        """Names those of the fragments that are not what was agreed on; whether there were any."""
        value = fetch.value
        found = False
        was_in_memory: bool | None = None  # what is here; the log may have the right one still
        for index, data in list(fetch.have.items()):
            try:
                check_fragment(data, value.fragment_digests[index])
            except BadFragment as bad:
                found = True
                source = fetch.sources[index]
                self._report(
                    f"value.bad_fragment round={value.round} lane={value.lane} "
                    f"value={value.index} fragment={index} from_lane={source}: {bad}"
                )
                position = self.position(value)
                if source == self.me:
                    if was_in_memory is None:
                        was_in_memory = self.cache.forget_fragments(position)
                    if not was_in_memory:
                        self._catalog.drop_fragment(position, index, value.index)
                else:  # it finds out that way, and heals it
                    again = FragmentRequest(fetch.number, position, value.index, 1 << index)
                    self._send(source, again)
                del fetch.have[index]
        return found

    def examine(self, value: CodedValue, fragments: Found, sources: dict[int, int]) -> None:
        """Name those that are damaged, and have them healed. `sources`: who had each."""
        fetch = _Fetch(0, value, self.now)  # nobody waits for answers with that number
        fetch.have, fetch.sources = fragments, sources
        self._drop_damaged(fetch)

    def _end(self, fetch: _Fetch, outcome: bytes | Exception) -> None:
        value = fetch.value
        del self._fetches[fetch.number]
        del self._by_name[value.round, value.lane, value.index]
        self.foreground -= not fetch.background
        for waiter in fetch.waiters:
            waiter.done(outcome)

    def _others(self, fetch: _Fetch) -> int:
        everyone = self._quorum.everyone
        if self._codes.is_old(fetch.value.round):
            everyone |= self.guests
        return everyone & ~(1 << self.me)

    def _unasked(self, fetch: _Fetch) -> int:
        return self._others(fetch) & ~fetch.asked

    def _untapped(self, fetch: _Fetch) -> int:
        """Bit set of the peers that are worth a question for whatever they have."""
        return self._unasked(fetch) | fetch.partly & ~fetch.answering

    def _ask_first(self, fetch: _Fetch) -> None:
        """Ask just as many as are needed: the writer, or others."""
        needed = self._needed(fetch)
        if self._codes.is_old(fetch.value.round):  # who had which lane then does not matter now
            self._ask(fetch, self._others(fetch))
            return
        writer = fetch.value.lane
        answers = writer != self.me and not fetch.absent >> writer & 1
        if needed and answers and self.position(fetch.value) > self._evicted[writer]:
            self._ask_writer(fetch, needed)
            return
        self._ask_some(fetch, needed)

    def _ask_some(self, fetch: _Fetch, count: int) -> None:
        """So many new peers, a different one first for each slot, each for its own fragment: of a
        wide batch all have more. If these are too few, everyone for whatever it has."""
        usable = self._unasked(fetch) & ~fetch.absent & self._missing(fetch) & ~fetch.coming
        if usable.bit_count() >= count:
            start, total = fetch.value.round, self._quorum.total
            for peer in sorted(bits(usable), key=lambda peer: (peer - start) % total)[:count]:
                self._ask(fetch, 1 << peer, 1 << peer)
        elif peers := self._untapped(fetch):
            self._ask(fetch, peers)

    def _ask_writer(self, fetch: _Fetch, needed: int) -> None:
        """It is likely to have the whole value in memory still. Ask for so many data fragments, and
        for the one that it holds in any case."""
        writer = fetch.value.lane
        lacking = self._missing(fetch) & ~fetch.coming
        missing = lacking & (1 << self._quorum.data) - 1
        # Its own one first, and last those behind it, which it holds as well of a wide batch.
        data = sorted(bits(missing), key=lambda index: (writer - index) % self._quorum.total)
        want = sum(1 << index for index in data[:needed]) | lacking & 1 << writer
        self._ask(fetch, 1 << writer, want, fetch.value.digest)

    def _needed(self, fetch: _Fetch) -> int:
        """How many fragments more than are here, or on their way from the disk."""
        data = self._codes.of(fetch.value.round).data
        return max(0, data - len(fetch.have) - fetch.coming.bit_count())

    def _missing(self, fetch: _Fetch) -> int:
        everything = (1 << len(fetch.value.fragment_digests)) - 1
        return everything & ~sum(1 << index for index in fetch.have)

    def _ask(self, fetch: _Fetch, peers: int, want: int = 0, whole: bytes = b"") -> None:
        """For the fragments `want`, or any that is missing."""
        fetch.asked |= peers
        fetch.answering |= peers
        fetch.partly = fetch.partly | peers if want else fetch.partly & ~peers
        fetch.asked_at = self.now
        value = fetch.value
        position = self.position(value)
        want = want or self._missing(fetch)
        request = FragmentRequest(fetch.number, position, value.index, want, whole, unchecked=True)
        for peer in bits(peers):
            self._send(peer, request)

    @property
    def active(self) -> bool:
        """Whether anybody waits for fragments."""
        return bool(self._fetches) or self.parcels.active

    def tick(self, now: float) -> None:
        """Hedge slow answers, repeat lost questions, give up at the deadline."""
        self.now = now
        way = 2 * self.trip
        if self.parcels.active:
            self.parcels.tick(now - self.timing.hedge - way, self._is_late)
        narrow = _since(self._part_at, now - self.timing.pause) if self._fetches else 0
        for fetch in list(self._fetches.values()):
            # Where nobody waits, to begin anew would only put it at the end of the queue.
            is_coming = fetch.background and fetch.answering & narrow
            is_coming = is_coming and now - fetch.begun < self.timing.narrow
            if not is_coming:
                self._give_up(fetch)
            if not fetch.waiters:
                self._end(fetch, RequestTimedOut())
            elif now - fetch.asked_at >= self.timing.again + way and not is_coming:
                self._ask_again(fetch)
            elif now - fetch.begun >= self.timing.hedge + way:
                self._hedge(fetch)

    def _hedge(self, fetch: _Fetch) -> None:
        if peers := self._unasked(fetch) if fetch.background else self._untapped(fetch):
            self._ask(fetch, peers)

    def _is_late(self, begun: float, answering: int, background: bool) -> bool:
        """Whether the answers of these peers are not to be expected any more."""
        now, timing = self.now, self.timing
        patience = timing.narrow if background else timing.queued
        coming = _since(self._part_at, now - timing.pause) if now - begun < patience else 0
        if now - begun < timing.queued:
            coming |= _since(self._heard_at, now - timing.again)
        way = 3 * self.trip  # until everyone is asked, and has answered
        return now - begun >= timing.again + way and not answering & coming

    def inherit(self, old: Values) -> None:
        """Load what somebody waits for there: the members changed."""
        self.cache, self.now = old.cache, old.now
        for values, order in old.parcels.hand_over():
            self.load_singly(values, order._replace(absent=0))  # lanes have other numbers now
        for fetch in list(old._fetches.values()):
            waiting, fetch.waiters = fetch.waiters, deque()
            for waiter in waiting:
                if waiter.background:
                    fetch.waiters.append(waiter)
                else:
                    self.load(fetch.value, waiter.done, is_admitted=True)

    def stop(self, error: Exception) -> None:
        """Answer everyone who waits; no tick will."""
        self.parcels.stop(error)
        for fetch in list(self._fetches.values()):
            self._end(fetch, error)

    def _give_up(self, fetch: _Fetch) -> None:
        waiters = fetch.waiters
        while waiters and self.now >= waiters[0].until:
            is_known = not (fetch.answering or fetch.coming or self._untapped(fetch))
            value = fetch.value
            found, needed = len(fetch.have), self._codes.of(value.round).data
            error = TooFewFragments(value, found, needed) if is_known else ValueTimedOut(value)
            waiters.popleft().done(error)

    def _ask_again(self, fetch: _Fetch) -> None:
        """Everyone, this replica too: its own fragment may have come after the first look, and
        with f peers gone every other one is needed."""
        if not fetch.coming:
            self._look_here(fetch)
        if not self._finish(fetch):
            self._ask(fetch, self._others(fetch) & ~self._queued(fetch))

    def _queued(self, fetch: _Fetch) -> int:
        """Bit set of peers whose answer is likely to wait behind others. Each question would add a
        copy of it, and on a narrow way nothing would come in time any more."""
        if self.now - fetch.all_asked_at >= self.timing.queued:
            fetch.all_asked_at = self.now
            return 0
        return fetch.answering & _since(self._heard_at, self.now - self.timing.again)

    def load_all(
        self,
        values: Iterable[CodedValue],
        done: Callable[[Loaded | Exception], None],
        absent: int = 0,
        *,
        background: bool = False,
        is_admitted: bool = False,
    ) -> None:
        """Load several; `done` gets all of them, or the first failure. None is refused for the sake
        of the others: the values of a batch, however many, must come to be healed."""
        is_admitted = is_admitted or self._under_way < FETCHES_MAX
        wanted = list(dict.fromkeys(values))
        if wanted:
            reader = OneReader(len(wanted), done)
            self._load_many(wanted, Order(reader, absent, background, is_admitted))
        else:
            done({})

    def load_each(self, readers: ManyReaders, absent: int = 0) -> None:
        """As `load`, for each of them."""
        is_admitted = self._under_way + len(readers.by_value) <= FETCHES_MAX
        self._load_many(readers.by_value, Order(readers, absent, False, is_admitted))

    def _load_many(self, values: Collection[CodedValue], order: Order) -> None:
        if not order.is_admitted or len(values) < (2 if order.background else _PARCEL_VALUES_MIN):
            self.load_singly(values, order)
            return
        longest = inf if order.background else PARCEL_VALUE_BYTES_MAX
        single: list[CodedValue] = []
        together: list[CodedValue] = []
        for value in values:
            is_coming = (value.round, value.lane, value.index) in self._by_name
            is_single = is_coming or value.length > longest or value.digest in self.cache
            (single if is_single else together).append(value)
        self.load_singly(single, order)
        self.parcels.load(together, order, self.now)

    def load_singly(self, values: Iterable[CodedValue], order: Order) -> None:
        readers, absent, background, is_admitted = order
        for value in values:
            told = partial(readers.take_one, value)
            self.load(value, told, absent, background=background, is_admitted=is_admitted)

    @property
    def _under_way(self) -> int:
        return len(self._fetches) + len(self.parcels.awaited)


def _since(times: Mapping[int, float], since: float) -> int:
    """Bit set of the peers whose time is later."""
    return sum([1 << peer for peer, at in times.items() if at > since])
