"""Both directions of a bridge, from the first connection to the last acknowledgement."""

import asyncio
import logging
import signal
from collections.abc import Callable
from typing import Final

from racos.client import Refused

from ..spec import ClusterError
from .errors import leaf
from .inward import Receiver
from .outward import Sender
from .settings import ROOT, Settings
from .store import Store

__all__ = ["run"]

_LOG: Final = logging.getLogger("racos.mqtt")


async def run(settings: Settings, connect: Callable[[], Store]) -> None:
    """Until SIGTERM or SIGINT. Raises ClusterError for what a later attempt would not better."""
    try:
        await _run(settings, connect())
    except (ClusterError, Refused, BaseExceptionGroup) as error:
        reason = leaf(error)
        if not isinstance(reason, ClusterError | Refused):
            raise
        text = str(reason)
        if "permission denied" in text:
            own = (ROOT + settings.name.encode()).decode()
            text += f": the user needs to read --prefix, and to read and write {own}/ and --into"
        raise ClusterError(text) from None


async def _run(settings: Settings, store: Store) -> None:
    stopping = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    try:
        await store.connect()
        ways: list[Sender | Receiver] = []
        if settings.outward is not None:
            ways.append(Sender(settings, settings.outward, store))
        if settings.inward is not None:
            ways.append(Receiver(settings, settings.inward, store))
        links = [await way.connect() for way in ways]
        _LOG.info("connected to racos and to broker %s", settings.broker)
        async with asyncio.TaskGroup() as group:
            for way, link in zip(ways, links, strict=True):
                group.create_task(way.run(link, stopping))
        _LOG.info("ended")
    finally:
        await store.close()
