"""Finds the revision that was current at a time: asks all members, and takes the surest answer.

Each has noted for itself what was current when, and knows nothing of the time when it was down.
"""

import asyncio
import json
import ssl
from datetime import datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Final, NamedTuple, Self
from urllib.parse import urlencode, urlsplit

from racos.client.calls import NoAnswer, Rejected, Unsent
from racos.client.connection import Connection
from racos.client.outcomes import Refused, Unavailable

_PATH: Final = "/racos/revision"
_BODY_BYTES_MAX: Final = 1 << 16


class Moment(NamedTuple):
    time: datetime
    revision: int


class RevisionAt(NamedTuple):
    """`revision` was the newest that had been noted by then. In truth it was one from that of
    `before` to that of `after`, also if the clock was wrong by its greatest error."""

    revision: int
    before: Moment
    after: Moment
    clock_error: float | None  # seconds; None: nobody keeps the member's clock right

    @classmethod
    def parse(cls, body: bytes) -> Self:
        """Raises ValueError."""
        try:
            told = json.loads(body)
            before, after = (
                Moment(datetime.fromisoformat(each["time"]), int(each["revision"]))
                for each in (told["before"], told["after"])
            )
            return cls(int(told["revision"]), before, after, told["clock_error"])
        except (KeyError, TypeError) as error:
            raise ValueError(f"not the answer of a member: {error}") from None


def time_of(time: datetime | str) -> datetime:
    """Raises ValueError unless it has a zone."""
    found = datetime.fromisoformat(time) if isinstance(time, str) else time
    if found.tzinfo is None:
        raise ValueError(f"{time} has no zone: say {found.isoformat()}Z, or another one")
    return found


async def revision_at(connection: Connection, time: datetime, seconds: float) -> RevisionAt:
    """Raises Refused with what the members know instead, or Unavailable."""
    target = f"{_PATH}?{urlencode({'at': time.isoformat()})}"
    try:
        token = await connection.token(seconds)
    except Rejected as refused:
        raise Refused(str(refused)) from None
    except (Unsent, NoAnswer) as failure:
        raise Unavailable(str(failure)) from None
    asked = (
        asyncio.to_thread(_ask, url, context, target, token, seconds)
        for url, context in connection.urls()
    )
    answers = await asyncio.gather(*asked)
    found = [each for each in answers if isinstance(each, RevisionAt)]
    if found:
        return min(found, key=lambda each: each.after.revision - each.before.revision)
    refusals = [each for each in answers if isinstance(each, Refused)]
    raise refusals[0] if refusals else Unavailable("; ".join(map(str, answers)))


def _ask(
    url: str, context: ssl.SSLContext | None, target: str, token: str, seconds: float
) -> RevisionAt | Exception:
    """The answer of one member, or what came instead."""
    if not url.startswith("http"):
        return Unavailable(f"{url}: times are asked for by TCP only")
    place = urlsplit(url).netloc
    if context is None:
        connection = HTTPConnection(place, timeout=seconds)
    else:
        connection = HTTPSConnection(place, timeout=seconds, context=context)
    try:
        connection.request("GET", target, headers={"authorization": token} if token else {})
        answer = connection.getresponse()
        body = answer.read(_BODY_BYTES_MAX)
        if answer.status == 200:
            return RevisionAt.parse(body)
        if answer.getheader("content-type") == "application/json":
            return Refused(json.loads(body)["error"])
        return Unavailable(f"{url} does not know {_PATH}")
    except (OSError, HTTPException, ValueError) as error:
        return Unavailable(f"{url}: {error}")
    finally:
        connection.close()
