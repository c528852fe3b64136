"""Messages become changes of keys, acknowledged to the broker when Racos has them."""

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

import aiomqtt

from etcdshim.pb import rpc_pb2
from racos.client import Refused

from .ledger import Ledger
from .link import Link, Links
from .settings import ROOT, Inward, Settings
from .store import OPERATIONS_MAX, Store

__all__ = ["Receiver"]

_LOG: Final = logging.getLogger("racos.mqtt")
_BYTES_MAX: Final = 1 << 20  # of a transaction with more than one message
_LAST_SECONDS: Final = 10.0
_UNFIT: Final = ("too large", "larger than max", "too many operations", "key is not provided")


class Receiver:
    def __init__(self, settings: Settings, inward: Inward, store: Store) -> None:
        self._inward = inward
        self._store = store
        self._ledger = Ledger(store, settings.name)
        # The broker keeps what comes while the bridge is away.
        self._links = Links(settings.broker, f"racos-{settings.name}-in", lasting=True)

    async def connect(self) -> Link:
        """The first time. Raises ClusterError."""
        return await self._links.connect(first=True)

    async def run(self, link: Link, stopping: asyncio.Event) -> None:
        """Returns after the end was asked for. Raises ClusterError and Refused."""
        await self._links.keep(link, lambda link: self._serve(link, stopping), stopping)

    async def _serve(self, link: Link, stopping: asyncio.Event) -> None:
        await self._subscribe(link)
        self._links.works()
        async with asyncio.TaskGroup() as group:
            receiving = group.create_task(self._receive(link))
            await stopping.wait()
            link.inbox.put_nowait(None)
            done, _ = await asyncio.wait([receiving], timeout=_LAST_SECONDS)
            if not done:
                receiving.cancel()

    async def _subscribe(self, link: Link) -> None:
        wanted = self._inward.subscription
        former = await self._ledger.subscription()
        if former is not None and not link.resumed:
            _LOG.warning("the broker has kept no messages since the last connection")
        elif former is not None and former != wanted:
            await link.unsubscribe(former)
        await self._ledger.subscribed(wanted)
        if not await link.join(wanted):
            raise Refused(f"the broker does not let this user subscribe to {wanted}")
        _LOG.info("subscribed to %s", wanted)

    async def _receive(self, link: Link) -> None:
        """Until the None in the inbox."""
        message = await link.inbox.get()
        while message is not None:
            messages, message, ended = self._batch(link, message)
            await self._write(messages, link.modern)
            for done in messages:
                link.acknowledge(done)
            if message is None and not ended:
                message = await link.inbox.get()
        if link.lost:
            await link.wait_lost()

    def _batch(
        self, link: Link, message: aiomqtt.Message
    ) -> tuple[list[aiomqtt.Message], aiomqtt.Message | None, bool]:
        """What goes into one transaction, where a key can change only once; what comes next, if it
        is there; whether nothing will come."""
        messages, keys, size = list[aiomqtt.Message](), set[bytes](), 0
        following: aiomqtt.Message | None = message
        while following is not None:
            key = self._inward.keys.key(str(following.topic))
            size += len(following.payload) + len(key)
            if messages and (key in keys or size > _BYTES_MAX or len(keys) == OPERATIONS_MAX):
                return messages, following, False
            messages.append(following)
            keys.add(key)
            if link.inbox.empty():
                return messages, None, False
            following = link.inbox.get_nowait()
        return messages, None, True

    async def _write(self, messages: Sequence[aiomqtt.Message], modern: bool) -> None:
        """Raises Refused unless a message itself is the reason: the broker keeps it then."""
        operations = [
            self._operation(message, modern) for message in messages if self._is_wanted(message)
        ]
        try:
            await self._store.write(operations)
        except Refused as error:
            if not any(text in error.text for text in _UNFIT):
                raise
            if len(messages) > 1:
                for message in messages:
                    await self._write([message], modern)
            else:
                _LOG.error("racos refused the message of topic %s: %s", messages[0].topic, error)

    def _is_wanted(self, message: aiomqtt.Message) -> bool:
        # With --subscribe '#' the positions of bridges come, too.
        if str(message.topic).startswith(ROOT.decode()):
            return False
        if self._inward.keys.key(str(message.topic)).startswith(ROOT):
            _LOG.warning("left out topic %s, whose key would be a bridge's own", message.topic)
            return False
        if message.topic.matches(self._inward.subscription):
            return True
        # It has waited since --subscribe was another one.
        _LOG.warning("left out topic %s, which is not in --subscribe", message.topic)
        return False

    def _operation(self, message: aiomqtt.Message, modern: bool) -> rpc_pb2.RequestOp:
        key = self._inward.keys.key(str(message.topic))
        # MQTT 3.1.1 does not tell whether a message that comes now was to be retained.
        if not message.payload and (message.retain or not modern):
            return rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=key))
        return rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=message.payload))
