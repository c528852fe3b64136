"""Random watchers over random writes: etcd and Racos tell each of them the same.

What a watcher is told is compared event by event, however it is grouped into answers. Before a
step whose outcome would depend on how far a server has come, both tell all that there is.
"""

import random
from collections.abc import Callable
from itertools import zip_longest
from typing import Any

import pytest

from etcdshim.pb import rpc_pb2 as pb
from tests.compat.pair import Pair, Server, WatchStream
from tests.compat.requests import KEYS, Generator
from tests.compat.search import CALLS, SEED, version

pytestmark = [pytest.mark.process, pytest.mark.slow]

STEPS_PER_STREAM = 80
IS_OLD = version() < (3, 6)  # see test_watch_vs_etcd.py for what is different then

_LAST = b"\xff\xff\xff"  # a key whose events show how far a server has come
_LIVE, _PAST, _MARK = 1000, 1001, 1002  # watchers of it


class Told:
    """What one server says on one stream."""

    def __init__(self, server: Server) -> None:
        self._stream = WatchStream(server)
        self.answers: list[str] = []  # to creates and cancels
        self.events: dict[int, list[str]] = {}  # of each watcher, with its end by a compaction
        self.ended: set[int] = set()  # those, until they are cancelled

    def ask(self, **fields: Any) -> None:
        self._stream.send(pb.WatchRequest(**fields))

    def until(self, holds: Callable[[pb.WatchResponse], bool]) -> None:
        while not holds(self._hear()):
            pass

    def _hear(self) -> pb.WatchResponse:
        answer = self._stream.next()
        if answer.events:
            events = (str(event) for event in answer.events if event.kv.key != _LAST)
            self.events.setdefault(answer.watch_id, []).extend(events)
        elif answer.created or (answer.canceled and not answer.compact_revision):
            self.answers.append(str(answer))
        else:
            self.events.setdefault(answer.watch_id, []).append(str(answer))
            if answer.canceled:
                self.ended.add(answer.watch_id)
        return answer

    def close(self) -> None:
        self._stream.close()


class Followed:
    """A stream to each server, and what was asked there."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self._streams = Told(pair.etcd), Told(pair.ours)
        self._asked: list[str] = []
        self._is_behind = False  # whether a watcher may still have to read the past
        self._sentinels = 0
        self.ask(create_request=pb.WatchCreateRequest(key=_LAST, watch_id=_LIVE))

    def __enter__(self) -> Followed:
        return self

    def __exit__(self, *_: object) -> None:
        for each in self._streams:
            each.close()

    def ask(self, **fields: Any) -> None:
        """Ask both, and wait until they have heard it."""
        self._asked.append(" ".join(str(fields).split()))
        mark = pb.WatchCreateRequest(key=_LAST, watch_id=_MARK)
        for each in self._streams:
            each.ask(**fields)
            each.ask(create_request=mark)
            each.ask(cancel_request=pb.WatchCancelRequest(watch_id=_MARK))
        for each in self._streams:
            each.until(lambda answer: answer.watch_id == _MARK and answer.canceled)
        self._is_behind |= (
            "create_request" in fields and fields["create_request"].start_revision > 0
        )

    def ask_progress(self) -> None:
        """As Go's client does, cancel what a compaction has ended: until then, etcd is silent."""
        for watcher in sorted(self._streams[0].ended):
            self.ask(cancel_request=pb.WatchCancelRequest(watch_id=watcher))
        self._streams[0].ended.clear()
        self.ask(progress_request=pb.WatchProgressRequest())

    def settle(self) -> int:
        """Have both tell all that there is, and compare it; the revision."""
        revision = self._write()
        if self._is_behind:
            # etcd reads the past for all who need it at once, in any order, every 100 ms.
            past = pb.WatchCreateRequest(key=_LAST, watch_id=_PAST, start_revision=revision)
            for each in self._streams:
                each.ask(create_request=past)
            for each in self._streams:
                each.until(lambda answer: answer.watch_id == _PAST and len(answer.events) > 0)
            self.ask(cancel_request=pb.WatchCancelRequest(watch_id=_PAST))
            self._is_behind = False
            revision = self._write()
        self._compare()
        return revision

    def _write(self) -> int:
        """Write the last key; the revision, when both have told of it."""
        self._sentinels += 1
        value = b"%d" % self._sentinels
        revision: int = self._pair.put(key=_LAST, value=value).header.revision
        for each in self._streams:
            each.until(
                lambda answer: (
                    answer.watch_id == _LIVE
                    and any(event.kv.value == value for event in answer.events)
                )
            )
        return revision

    def _compare(self) -> None:
        etcd, ours = self._streams
        assert ours.answers == etcd.answers, first_difference(etcd.answers, ours.answers)
        for watcher in etcd.events.keys() | ours.events.keys():
            expected, told = etcd.events.get(watcher, []), ours.events.get(watcher, [])
            about = "\n".join(self._asked)
            assert told == expected, (
                f"watcher {watcher} after\n{about}\n{first_difference(expected, told)}"
            )


def first_difference(etcd: list[str], ours: list[str]) -> str:
    number, (expected, told) = next(
        (number, both) for number, both in enumerate(zip_longest(etcd, ours)) if both[0] != both[1]
    )
    return f"no. {number}\netcd: {expected}\nours: {told}"


class Watchers:
    """What is asked next of a stream."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def create(self, revision: int, compacted: int) -> pb.WatchCreateRequest:
        start = self._rng.choice((0, 0, revision, compacted, self._rng.randint(-1, revision + 6)))
        if IS_OLD and (start in (-1, compacted) or start > revision):
            start = 0
        chance = self._rng.random
        return pb.WatchCreateRequest(
            key=self._rng.choice((b"", *KEYS)),
            range_end=self._rng.choice((b"", b"\0", b"\0", b"b", b"c", b"\xff", *KEYS)),
            start_revision=start,
            progress_notify=chance() < 0.3,
            filters=self._rng.choice(([], [], [], [0], [1], [0, 1], [1, 7])),
            # Of the very revision that was compacted last, only Racos has the previous versions.
            prev_kv=chance() < 0.5 and start != compacted,
            watch_id=self._id() if chance() < 0.3 else 0,
            fragment=chance() < 0.3,
        )

    def cancel(self) -> pb.WatchCancelRequest:
        return pb.WatchCancelRequest(watch_id=self._id())

    def _id(self) -> int:
        return self._rng.randint(0 if IS_OLD else -1, 12)


def test_watchers_are_told_the_same(pair: Pair) -> None:
    rng = random.Random(SEED)
    watchers, writes = Watchers(rng), Generator(SEED)
    steps = CALLS // 4
    compacted = 0
    while steps > 0:
        with Followed(pair) as streams:
            for _ in range(STEPS_PER_STREAM):
                kind = rng.random()
                if kind < 0.15:
                    revision = streams.settle()
                    streams.ask(create_request=watchers.create(revision, compacted))
                elif kind < 0.2:
                    streams.settle()
                    streams.ask(cancel_request=watchers.cancel())
                elif kind < 0.25:
                    streams.settle()
                    streams.ask_progress()
                else:
                    path, request = writes.call()
                    if isinstance(request, pb.CompactionRequest):
                        streams.settle()
                    answer = pair.call(path, request)
                    writes.note(answer)
                    if isinstance(answer, pb.CompactionResponse):
                        compacted = request.revision
            streams.settle()
        steps -= STEPS_PER_STREAM
