"""Many values fetched as one: for gets, lists, watchers, backups, healing and coding anew.

A question and a decoding cost more than the few KiB of a small value. The code works byte by byte,
so the joined fragments of a parcel's values are decoded like those of one long value. Values that
follow each other in a batch are a run: their fragments take one read of the log.

A parcel knows the usual course only. If anything is damaged, lacking or late, its values are loaded
singly (`racos.node.fragments.values`).
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import accumulate, pairwise
from operator import attrgetter
from typing import Final, Protocol

from racos.core.quorum import bits
from racos.erasure.codec import BadFragment, Codec
from racos.erasure.verify import check_value
from racos.mvcc.command import CodedValue
from racos.node.common import Common
from racos.node.fragments.cache import ValueCache
from racos.node.fragments.local import Found, LocalFragments
from racos.node.fragments.order import Loaded, Order
from racos.node.growth.codes import Codes
from racos.node.log.catalog import Catalog
from racos.node.peers.fragment_messages import (
    RUNS_FROM,
    FragmentReply,
    FragmentRequest,
    ParcelRequest,
)

PARCEL_BYTES: Final = 256 << 10  # of its values, at most: they are put together without a pause
_FIRST_NUMBER: Final = 1 << 62  # of a request; those for single values count from 1
_NAME: Final = attrgetter("round", "lane", "index")

type Claim = tuple[Sequence[CodedValue], Order]  # the values of a parcel that are for it


class Owner(Protocol):
    cache: ValueCache

    def load_singly(self, values: Iterable[CodedValue], order: Order) -> None: ...

    def remember(self, loaded: Loaded) -> None:
        """A client has read these."""

    def examine(self, value: CodedValue, fragments: Found, sources: dict[int, int]) -> None:
        """Some of them may be damaged."""


@dataclass(slots=True)
class _Parcel:
    codec: Codec
    values: list[CodedValue] = field(default_factory=list)
    positions: list[int] = field(default_factory=list)  # these two: see `ParcelRequest`
    runs: list[int] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class _Fetch:
    number: int
    parcel: _Parcel
    claims: list[Claim]
    background: bool
    begun: float
    unasked: int  # bit set of the peers that were not asked for whatever they have
    answering: int = 0  # bit set of peers, and of this replica for its disk
    have: Found = field(default_factory=dict)
    sources: dict[int, int] = field(default_factory=dict)  # who had each of them


class Parcels:
    """One per node. Its callers bound how many values are under way."""

    __slots__ = (
        "_catalog",
        "_codes",
        "_fetches",
        "_local",
        "_me",
        "_number",
        "_owner",
        "_send",
        "_serving_all",
        "_serving_runs",
        "awaited",
    )

    def __init__(
        self, owner: Owner, common: Common, catalog: Catalog, local: LocalFragments, codes: Codes
    ) -> None:
        self._owner = owner
        self._me = common.me
        self._send = common.tell
        self._catalog = catalog
        self._local = local
        self._codes = codes
        self._serving_runs = self._serving_all = 0  # bit sets of peers
        self._number = _FIRST_NUMBER
        self._fetches: dict[int, _Fetch] = {}
        # By clients. Many watchers, or lists, want the same values at the same moment.
        self.awaited: dict[CodedValue, _Fetch] = {}

    def serves(self, peer: int, *, runs: bool = False, parcels: bool = False) -> None:
        """What that replica's version may be asked for: parcels of one run, and any."""
        self._serving_runs = self._serving_runs & ~(1 << peer) | runs << peer
        self._serving_all = self._serving_all & ~(1 << peer) | parcels << peer

    def _serving(self, parcel: _Parcel) -> int:
        return self._serving_runs if len(parcel.runs) == 1 else self._serving_all

    @property
    def active(self) -> bool:
        return bool(self._fetches)

    def serve(self, peer: int, request: ParcelRequest) -> None:
        """Answer another replica: what is here of what it wants, at most k fragments."""
        number, positions, runs, want = request
        needed = self._codes.of(self._catalog.slot(positions[0])[0]).data
        here = self._local.locate(positions, runs, want, needed, self._owner.cache)
        self._local.read(here, lambda found: self._send(peer, FragmentReply(number, found)))

    def load(self, values: Iterable[CodedValue], order: Order, now: float) -> None:
        for parcel in self._packed(self._not_awaited(values, order)):
            if len(parcel.values) == 1:
                self._owner.load_singly(parcel.values, order)
                continue
            self._number += 1
            peers = self._serving(parcel) & ~order.absent
            claim = parcel.values, order
            self._begin(_Fetch(self._number, parcel, [claim], order.background, now, peers))

    def _not_awaited(self, values: Iterable[CodedValue], order: Order) -> Iterable[CodedValue]:
        """The order gets the others with the parcels that they are in."""
        if order.background or not self.awaited:
            return values
        by_fetch: dict[_Fetch | None, list[CodedValue]] = {}
        for value in values:
            by_fetch.setdefault(self.awaited.get(value), []).append(value)
        for fetch, some in by_fetch.items():
            if fetch is not None:
                fetch.claims.append((some, order))
        return by_fetch.get(None, ())

    def _packed(self, values: Iterable[CodedValue]) -> Iterator[_Parcel]:
        ends_at_gaps = self._serving_all != self._serving_runs or not self._serving_all
        parcel, following, size = None, None, 0
        for value in sorted(values, key=_NAME):
            length, _, _, round_, lane, index = value
            codec = self._codes.of(round_)
            position = round_ * codec.total + lane
            is_gap = (position, index) != following
            is_full = size + length > PARCEL_BYTES or (is_gap and ends_at_gaps)
            if parcel is None or is_full or codec is not parcel.codec:
                if parcel is not None:
                    yield parcel
                parcel, size, is_gap = _Parcel(codec), 0, True
            if is_gap:
                parcel.positions.append(position)
                parcel.runs.append(index)
            else:
                parcel.runs[-1] += RUNS_FROM
            parcel.values.append(value)
            following, size = (position, index + 1), size + length
        if parcel is not None:
            yield parcel

    def _begin(self, fetch: _Fetch) -> None:
        """Ask as few as are needed, each for its own fragment: of a wide batch all have more."""
        parcel, codec = fetch.parcel, fetch.parcel.codec
        self._fetches[fetch.number] = fetch
        if not fetch.background:
            self.awaited |= dict.fromkeys(parcel.values, fetch)
        here = self._local.locate(
            parcel.positions, parcel.runs, _missing(fetch), codec.data, self._owner.cache
        )
        needed = codec.data - len(here)
        peers = [peer for peer in bits(fetch.unasked) if peer not in here]
        peers.sort(key=lambda peer: (peer - parcel.values[0].round) % codec.total)
        if len(peers) >= needed:
            for peer in peers[:needed]:
                self._ask(fetch, peer, 1 << peer)
        fetch.answering |= 1 << self._me
        self._local.read(here, partial(self._take, fetch.number, self._me))

    def _ask(self, fetch: _Fetch, peer: int, want: int) -> None:
        fetch.answering |= 1 << peer
        number, positions, runs = fetch.number, fetch.parcel.positions, fetch.parcel.runs
        if len(runs) == 1:
            self._send(peer, FragmentRequest(number, positions[0], runs[0], want, unchecked=True))
        else:
            self._send(peer, ParcelRequest(number, tuple(positions), tuple(runs), want))

    def reply(self, peer: int, reply: FragmentReply) -> None:
        self._take(reply.number, peer, reply.fragments)

    def _take(self, number: int, source: int, found: Found) -> None:
        fetch = self._fetches.get(number)
        if fetch is None or not fetch.answering >> source & 1:
            return
        fetch.answering &= ~(1 << source)
        codec = fetch.parcel.codec
        fetch.have |= {index: data for index, data in found.items() if index < codec.total}
        fetch.sources |= dict.fromkeys(found, source)
        if len(fetch.have) >= codec.data:
            self._finish(fetch)
        elif not fetch.answering:
            self._ask_others(fetch)

    def _ask_others(self, fetch: _Fetch) -> None:
        peers = fetch.unasked & self._serving(fetch.parcel) & ~fetch.answering
        fetch.unasked &= ~peers
        for peer in bits(peers):
            self._ask(fetch, peer, _missing(fetch))
        if not fetch.answering:
            self._set_apart(fetch)

    def _finish(self, fetch: _Fetch) -> None:
        try:
            loaded = _put_together(fetch.parcel.codec, fetch.parcel.values, fetch.have)
        except BadFragment:
            self._name_damage(fetch)
            self._set_apart(fetch)
            return
        if not fetch.background:
            self._owner.remember(loaded)
        for values, order in self._end(fetch):
            is_all = len(values) == len(loaded)
            order.readers.take(loaded if is_all else {value: loaded[value] for value in values})

    def _name_damage(self, fetch: _Fetch) -> None:
        """Singly the values may be asked of others, and then nobody would find it."""
        codec, values = fetch.parcel.codec, fetch.parcel.values
        ends = [0, *accumulate([codec.fragment_size(value.length) for value in values])]
        whole = {index: data for index, data in fetch.have.items() if len(data) == ends[-1]}
        for value, (start, end) in zip(values, pairwise(ends), strict=True):
            parts: Found = {index: data[start:end] for index, data in whole.items()}
            self._owner.examine(value, parts, fetch.sources)

    def _set_apart(self, fetch: _Fetch) -> None:
        for values, order in self._end(fetch):
            self._owner.load_singly(values, order)

    def _end(self, fetch: _Fetch) -> list[Claim]:
        del self._fetches[fetch.number]
        if not fetch.background:
            for value in fetch.parcel.values:
                self.awaited.pop(value, None)
        return fetch.claims

    def tick(self, hedge_from: float, is_late: Callable[[float, int, bool], bool]) -> None:
        """Of what clients have waited for since `hedge_from` everyone is asked. `is_late` is told
        when a fetch began, the bit set of those that it waits for, and whether it is in the
        background."""
        for fetch in list(self._fetches.values()):
            if is_late(fetch.begun, fetch.answering, fetch.background):
                self._set_apart(fetch)
            elif not fetch.background and fetch.begun <= hedge_from:
                self._ask_others(fetch)

    def hand_over(self) -> list[Claim]:
        """What clients wait for is for another driver to load."""
        awaited = [fetch for fetch in self._fetches.values() if not fetch.background]
        return [claim for fetch in awaited for claim in self._end(fetch)]

    def stop(self, error: Exception) -> None:
        for fetch in list(self._fetches.values()):
            for values, order in self._end(fetch):
                for value in values:
                    order.readers.take_one(value, error)


def _missing(fetch: _Fetch) -> int:
    """Bit set of fragments."""
    return (1 << fetch.parcel.codec.total) - 1 & ~sum([1 << index for index in fetch.have])


def _put_together(codec: Codec, values: Sequence[CodedValue], joined: Found) -> Loaded:
    """Raises BadFragment if the fragments do not make these values."""
    sizes = [codec.fragment_size(value.length) for value in values]
    width = sum(sizes)
    decoded = memoryview(codec.decode(joined, width * codec.data))
    rows = [decoded[index * width :] for index in range(codec.data)]
    loaded, at = {}, 0
    for value, size in zip(values, sizes, strict=True):
        data = b"".join([row[at : at + size] for row in rows])[: value.length]
        check_value(data, value.length, value.digest)
        loaded[value] = data
        at += size
    return loaded
