"""Watches opened and canceled on long streams: for what is new, or for events of the past."""

from collections.abc import Sequence
from typing import Final

from etcdshim.pb import kv_pb2, rpc_pb2

from .watches import WATCH_PATH
from .workload import MORE, Call, Values, WrongAnswer, framed, index_of, key_of, message

PAST: Final = 8  # events that each watch of the past is told


class Creations:
    """Each operation creates a watcher of one key, and cancels it."""

    paths = (WATCH_PATH,)

    def __init__(self, values: Values, keys: int) -> None:
        self._values = values
        self._keys = keys
        self._ids: dict[int, int] = {}  # of the watchers that are open, by operation

    def request(self, number: int) -> Call:
        opened = self._ids.get(number)
        if opened is None:
            wanted = rpc_pb2.WatchRequest(create_request=self._create(number % self._keys))
        else:
            cancel = rpc_pb2.WatchCancelRequest(watch_id=opened)
            wanted = rpc_pb2.WatchRequest(cancel_request=cancel)
        return Call(0, framed(wanted.SerializeToString()))

    def check(self, number: int, body: bytes) -> int:
        answer = rpc_pb2.WatchResponse.FromString(message(body))
        opened = self._ids.get(number)
        if opened is None:
            if not answer.created or answer.canceled:
                raise WrongAnswer(f"no watcher was created: {answer.cancel_reason}")
            self._ids[number] = answer.watch_id
            return self._created(number)
        if answer.watch_id != opened:
            raise WrongAnswer(f"an answer of watcher {answer.watch_id}, not {opened}")
        if not answer.canceled:
            return self._told(number, answer.events)
        self._check_all_told(number)
        del self._ids[number]
        revision: int = answer.header.revision
        return revision

    # What differs when there are events.

    def _create(self, index: int) -> rpc_pb2.WatchCreateRequest:
        return rpc_pb2.WatchCreateRequest(key=key_of(index))

    def _created(self, number: int) -> int:  # noqa: ARG002 (of those that override it)
        return 0

    def _told(self, number: int, events: Sequence[kv_pb2.Event]) -> int:
        raise WrongAnswer(f"operation {number}: {len(events)} events, but nothing was put")

    def _check_all_told(self, number: int) -> None:
        """Raise WrongAnswer if events are missing."""


class Replays(Creations):
    """Each operation watches PAST keys from the revision after `before` on, until it was told of
    the values that they were filled with since. Older history may be compacted, or long."""

    def __init__(self, values: Values, keys: int, before: int = 0) -> None:
        super().__init__(values, keys)
        self._start = before + 1
        self._missing: dict[int, set[int]] = {}  # keys, by operation
        self._told_up_to: dict[int, int] = {}  # revision, by operation

    def _create(self, index: int) -> rpc_pb2.WatchCreateRequest:
        first = index // PAST * PAST
        return rpc_pb2.WatchCreateRequest(
            key=key_of(first), range_end=key_of(first + PAST), start_revision=self._start
        )

    def _created(self, number: int) -> int:
        first = number % self._keys // PAST * PAST
        self._missing[number] = set(range(first, min(first + PAST, self._keys)))
        self._told_up_to[number] = 0
        return MORE

    def _told(self, number: int, events: Sequence[kv_pb2.Event]) -> int:
        first, missing = number % self._keys // PAST * PAST, self._missing[number]
        for event in events:
            pair = event.kv
            index = index_of(pair.key)
            if index is None or not first <= index < first + PAST:
                raise WrongAnswer(f"an event of {pair.key!r}, which is not watched")
            if pair.mod_revision < self._told_up_to[number]:
                raise WrongAnswer(f"an event of revision {pair.mod_revision} came late")
            self._told_up_to[number] = pair.mod_revision
            if self._values.matches(index, pair.value):
                missing.discard(index)
        return MORE if missing else 0

    def _check_all_told(self, number: int) -> None:
        del self._told_up_to[number]
        if self._missing.pop(number):
            raise WrongAnswer("a watch was canceled before it was told all")
