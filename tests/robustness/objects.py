"""A load like that of Kubernetes' storage layer: objects created, updated and deleted under
compare-and-swap, counters, lists in pages."""

import asyncio
import random
from collections.abc import Sequence

from bench.users import Tokens
from tests.robustness.client import NO_TOKENS, Client
from tests.robustness.history import COUNTER, Found, Operation, Outcome, count_of, new_value
from tests.robustness.load import Load

OBJECT = "objects/"
COUNTERS = 3
_SIZES = (
    300,
    300,
    500,
    500,
    700,
    700,
    1000,
    1500,
    5000,
    20000,
)  # bytes; those over 2 KiB are coded
_PAGE_KEYS = 500
_FILL_SECONDS = 60.0
_RETRY_PAUSE = 0.2  # seconds
# Parts of all calls; the rest creates, updates and deletes objects.
_GETS = 0.25
_LISTS = 0.004
_INCREMENTS = 0.1
_DELETES = 0.2  # of changes to an object that is there


class Objects(Load):
    """`per_member` workers on each member, which call `rate` times a second all together."""

    def __init__(
        self,
        endpoints: dict[str, str],
        *,
        per_member: int,
        rate: float,
        count: int,
        seed: int,
        known: dict[str, Found | None],
        operations: list[Operation],
        tokens: Tokens = NO_TOKENS,
    ) -> None:
        super().__init__(
            endpoints,
            per_member=per_member,
            pace=per_member * len(endpoints) / rate,
            retry_pause=_RETRY_PAUSE,
            seed=seed,
            operations=operations,
            tokens=tokens,
        )
        self._count = count
        self._known = known  # as anybody saw them last, None: not there

    async def _call(
        self,
        client: Client,
        draw: random.Random,
        known: dict[str, int],  # noqa: ARG002 - all workers share what they know
    ) -> Operation:
        choice = draw.random()
        key = f"{OBJECT}{draw.randrange(self._count)}"
        if choice < _LISTS:
            return await client.pages(OBJECT, _PAGE_KEYS)
        if choice < _LISTS + _GETS:
            return await self._get(client, key)
        if choice < _LISTS + _GETS + _INCREMENTS:
            return await self._increment(client, f"{COUNTER}{draw.randrange(COUNTERS)}")
        if key not in self._known:
            operation = await self._get(client, key)
            if operation.outcome is not Outcome.OK:
                return operation
        before = self._known.get(key)
        if before is not None and draw.random() < _DELETES:
            return await self._swap(client, key, None)
        return await self._swap(client, key, new_value(draw.choice(_SIZES)))

    async def _get(self, client: Client, key: str) -> Operation:
        operation = await client.get(key)
        if operation.outcome is Outcome.OK:
            self._known[key] = operation.found
        return operation

    async def _increment(self, client: Client, key: str) -> Operation:
        if key not in self._known:
            operation = await self._get(client, key)
            if operation.outcome is not Outcome.OK:
                return operation
        before = self._known.get(key)
        count = 0 if before is None else count_of(before.tag)
        return await self._swap(client, key, new_value(count=count + 1))

    async def _swap(self, client: Client, key: str, value: bytes | None) -> Operation:
        before = self._known.get(key)
        operation = await client.swap(key, before.mod_revision if before else 0, value)
        if operation.outcome is not Outcome.OK:
            self._known.pop(key, None)  # to be read again
        elif not operation.succeeded:
            self._known[key] = operation.found
        elif value is None:
            self._known[key] = None
        else:
            revision = operation.revision
            self._known[key] = Found(operation.tag, revision, revision, 0)  # the rest is not needed
        return operation


async def fill(clients: Sequence[Client], count: int) -> None:
    """Creates all objects, each with a value that is not coded."""
    numbers = iter(range(count))

    async def create(client: Client) -> None:
        for number in numbers:
            operation = await client.swap(f"{OBJECT}{number}", 0, new_value(500))
            assert operation.outcome is Outcome.OK, operation.error

    async with asyncio.timeout(_FILL_SECONDS), asyncio.TaskGroup() as group:
        for client in [*clients] * 4:
            group.create_task(create(client))
