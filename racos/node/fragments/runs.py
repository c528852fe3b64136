"""Values that follow each other in a batch, fetched as one: for healing, backups and coding anew.

A question, a read of the log and a decoding cost more than the few KiB of a small value. Its
fragment lies next to those of its neighbours, and the code works byte by byte: so joined fragments
are decoded like those of one long value.

A run knows the usual course only. If anything is damaged, lacking or late, its values are loaded
singly (`racos.node.fragments.values`), which finds out what is wrong.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple

from racos.core.quorum import bits
from racos.erasure.codec import BadFragment, Codec
from racos.erasure.verify import check_value
from racos.mvcc.command import CodedValue
from racos.node.common import Common
from racos.node.fragments.local import Found, LocalFragments
from racos.node.growth.codes import Codes
from racos.node.log.catalog import Catalog
from racos.node.peers.fragment_messages import FragmentReply, FragmentRequest, run_index, run_of
from racos.storage.log import Place

RUN_BYTES: Final = 256 << 10  # of its values, at most: they are put together without a pause
_FIRST_NUMBER: Final = 1 << 62  # of a request; those for single values count from 1


class Receiver(NamedTuple):
    """Each value goes to one of these."""

    done: Callable[[CodedValue, bytes | Exception], None]  # the bytes are verified
    singly: Callable[[Sequence[CodedValue]], None]


@dataclass(slots=True)
class _Run:
    request: FragmentRequest  # for any fragments
    values: list[CodedValue]
    codec: Codec
    receiver: Receiver
    begun: float
    unasked: int  # bit set of the peers that were not sent `request`
    answering: list[int] = field(default_factory=list)  # peers, and this replica for its disk
    have: Found = field(default_factory=dict)


class Runs:
    """One per node. Its callers bound how many values are under way."""

    __slots__ = ("_catalog", "_codes", "_local", "_me", "_number", "_peers", "_runs", "_send")

    def __init__(
        self, common: Common, catalog: Catalog, local: LocalFragments, codes: Codes
    ) -> None:
        self._me = common.me
        self._send = common.tell
        self._catalog = catalog
        self._local = local
        self._codes = codes
        self._peers = 0  # bit set of those that serve runs
        self._number = _FIRST_NUMBER
        self._runs: dict[int, _Run] = {}

    def serves(self, peer: int, on: bool) -> None:
        """Whether that replica may be asked; one of an earlier version would stop."""
        self._peers = self._peers & ~(1 << peer) | on << peer

    @property
    def active(self) -> bool:
        return bool(self._runs)

    def serve(self, peer: int, request: FragmentRequest) -> None:
        """Answer another replica: what is here of what it wants, at most k fragments."""
        number = request.number
        self._local.read(
            self._places(request), lambda found: self._send(peer, FragmentReply(number, found))
        )

    def _places(self, request: FragmentRequest) -> dict[int, Place]:
        position = request.position
        places = self._catalog.places_of_run(position, run_of(request.value_index), request.want)
        return dict(islice(places.items(), self._codes.of(self._catalog.slot(position)[0]).data))

    def load(
        self, values: Iterable[CodedValue], receiver: Receiver, absent: int, now: float
    ) -> None:
        """`absent`: bit set of peers not worth asking."""
        for neighbours in _neighbours(values):
            if len(neighbours) == 1:
                receiver.singly(neighbours)
                continue
            first, codec = neighbours[0], self._codes.of(neighbours[0].round)
            self._number += 1
            position, want = first.round * codec.total + first.lane, (1 << codec.total) - 1
            index = run_index(range(first.index, first.index + len(neighbours)))
            request = FragmentRequest(self._number, position, index, want, unchecked=True)
            self._begin(_Run(request, neighbours, codec, receiver, now, self._peers & ~absent))

    def _begin(self, run: _Run) -> None:
        """Ask as few as are needed, each for its own fragment: of a wide batch all have more."""
        request, round_ = run.request, run.values[0].round
        self._runs[request.number] = run
        here = self._places(request)
        needed = run.codec.data - len(here)
        peers = [peer for peer in bits(run.unasked) if peer not in here]
        peers.sort(key=lambda peer: (peer - round_) % run.codec.total)
        if len(peers) >= needed:
            for peer in peers[:needed]:
                self._ask(run, peer, 1 << peer)
        run.answering.append(self._me)
        self._local.read(here, partial(self._take, request.number, self._me))

    def _ask(self, run: _Run, peer: int, want: int) -> None:
        run.answering.append(peer)
        self._send(peer, run.request._replace(want=want))

    def reply(self, peer: int, reply: FragmentReply) -> None:
        self._take(reply.number, peer, reply.fragments)

    def _take(self, number: int, source: int, found: Found) -> None:
        run = self._runs.get(number)
        if run is None or source not in run.answering:
            return
        run.answering.remove(source)
        run.have |= {index: data for index, data in found.items() if index < run.codec.total}
        if len(run.have) >= run.codec.data:
            self._finish(run)
        elif not run.answering:
            self._ask_all(run)

    def _ask_all(self, run: _Run) -> None:
        peers, run.unasked = run.unasked & self._peers, 0
        for peer in bits(peers):
            self._ask(run, peer, run.request.want & ~sum([1 << index for index in run.have]))
        if not peers:
            self._set_apart(run)

    def _finish(self, run: _Run) -> None:
        try:
            loaded = _put_together(run.codec, run.values, run.have)
        except BadFragment:
            self._set_apart(run)
            return
        del self._runs[run.request.number]
        for value, data in zip(run.values, loaded, strict=True):
            run.receiver.done(value, data)

    def _set_apart(self, run: _Run) -> None:
        del self._runs[run.request.number]
        run.receiver.singly(run.values)

    def give_up(self, is_late: Callable[[float, int], bool]) -> None:
        """`is_late` is told when a run began, and the bit set of those that it waits for."""
        for run in list(self._runs.values()):
            if is_late(run.begun, sum([1 << peer for peer in run.answering])):
                self._set_apart(run)

    def stop(self, error: Exception) -> None:
        runs, self._runs = self._runs, {}
        for run in runs.values():
            for value in run.values:
                run.receiver.done(value, error)


def _neighbours(values: Iterable[CodedValue]) -> Iterator[list[CodedValue]]:
    run: list[CodedValue] = []
    following, size = None, 0
    name = attrgetter("round", "lane", "index")
    for value in sorted(values, key=name):
        if run and (name(value) != following or size + value.length > RUN_BYTES):
            yield run
            run, size = [], 0
        run.append(value)
        following, size = (value.round, value.lane, value.index + 1), size + value.length
    if run:
        yield run


def _put_together(codec: Codec, values: Sequence[CodedValue], joined: Found) -> list[bytes]:
    """Raises BadFragment if the fragments do not make these values."""
    sizes = [codec.fragment_size(value.length) for value in values]
    width = sum(sizes)
    decoded = memoryview(codec.decode(joined, width * codec.data))
    rows = [decoded[index * width :] for index in range(codec.data)]
    loaded, at = [], 0
    for value, size in zip(values, sizes, strict=True):
        data = b"".join([row[at : at + size] for row in rows])[: value.length]
        check_value(data, value.length, value.digest)
        loaded.append(data)
        at += size
    return loaded
