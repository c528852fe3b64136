"""Watches that go on after a failure where they were: no event is lost, none comes twice."""

import asyncio
from collections.abc import AsyncGenerator
from typing import NamedTuple

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb
from racos.client.calls import FIRST_PAUSE, LONGEST_PAUSE, NoAnswer, Rejected, Unsent
from racos.client.connection import Connection
from racos.client.outcomes import Compacted, Refused


class Event(NamedTuple):
    key: bytes
    value: bytes | None  # None: the key was deleted
    revision: int
    created: int  # the revision at which the key was made


class Seen(NamedTuple):
    """With these events, which may be none, everything up to the revision has been told."""

    events: list[Event]
    revision: int


async def follow(
    connection: Connection, key: bytes, end: bytes, start: int, attempt: float
) -> AsyncGenerator[Seen]:
    """All events from the revision `start` on, those of a revision together. Raises Compacted, or
    Refused."""
    pause = FIRST_PAUSE
    while True:
        try:
            async with connection.stream("Watch", attempt) as stream:
                # Told how far the member has looked, a watch without events does not begin anew at
                # a revision that is compacted by then.
                create = pb.WatchCreateRequest(
                    key=key, range_end=end, start_revision=start, progress_notify=True
                )
                async with asyncio.timeout(attempt):
                    await stream.write(pb.WatchRequest(create_request=create))
                while True:
                    # However long it takes: pings find out whether the member is still there.
                    answer = await stream.read()
                    if answer.compact_revision:
                        raise Compacted(answer.compact_revision)
                    if answer.canceled:
                        raise connection.explain(stream.token, answer.cancel_reason)
                    pause = FIRST_PAUSE
                    if not answer.created:
                        events = [_event(each) for each in answer.events]
                        seen = events[-1].revision if events else answer.header.revision
                        start = max(start, seen + 1)
                        yield Seen(events, start - 1)
        except Rejected as refused:
            raise Refused(str(refused)) from None
        except Unsent, NoAnswer:
            pass
        await asyncio.sleep(pause)
        pause = min(2 * pause, LONGEST_PAUSE)


def _event(event: kv_pb2.Event) -> Event:
    kv = event.kv
    value = None if event.type == kv_pb2.Event.DELETE else kv.value
    return Event(kv.key, value, kv.mod_revision, kv.create_revision)
