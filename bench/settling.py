"""The wait between many puts and a measurement, for the work that they leave behind.

Within half a minute of the last write a Racos node flushes its index, and RocksDB may then merge
all of it: seconds of CPU, which would count as that of whatever is measured at that moment.
"""

import asyncio
from collections.abc import Sequence
from time import monotonic
from typing import Final

from .procfs import Meter

KEYS_MIN = 50_000  # fewer leave too little to show in a window
LEAST_SECONDS = 33.0
MOST_SECONDS = 120.0  # a server that never rests is measured as it is
LOOK_SECONDS = 1.0
_IDLE_SHARE: Final = 0.1  # of a core for each server; an idle one takes a few percent


async def settle(pids: Sequence[int]) -> None:
    """Wait for the flush, and then until these servers are idle; of others nothing is known."""
    deadline = monotonic() + MOST_SECONDS
    await asyncio.sleep(LEAST_SECONDS)
    while pids and monotonic() < deadline:
        meter = Meter(pids)
        await asyncio.sleep(LOOK_SECONDS)
        meter.sample()
        if meter.used().cpu_s < _IDLE_SHARE * LOOK_SECONDS * len(pids):
            return
