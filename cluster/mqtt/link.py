"""A connection to the broker: aiomqtt's, with what the bridge needs to know besides.

aiomqtt tells neither with which reason a message was refused nor what the broker allows, and it
acknowledges what comes in at once. Its callbacks have all that from paho, so they are extended
here. The versions that setup.cfg allows have them.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Any, Final, Self

import aiomqtt
from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from ..spec import ClusterError
from .errors import leaf
from .settings import Broker

__all__ = ["Link", "Links", "LinkLost"]

LinkLost = aiomqtt.MqttError

_LOG: Final = logging.getLogger("racos.mqtt")
_KEEPALIVE_SECONDS: Final = 15
_ANSWER_SECONDS: Final = 10.0
_UNACKNOWLEDGED_MAX: Final = 256  # messages that come in before one is acknowledged
_UNWARRANTED_MAX: Final = 10_000  # messages of QoS 0 that wait; these may be lost anywhere
_WITHOUT_REASON: Final = "Unspecified error"
_PAUSE_SECONDS: Final = 0.1
_PAUSE_SECONDS_MAX: Final = 3.0
_FOR_EVER: Final = 0xFFFF_FFFF
_REFUSED: Final = 128  # and all codes above
_WRONG_VERSION: Final = (1, 132)
_WRONG_USER: Final = (4, 5, 134, 135)  # of MQTT 3.1.1, and of 5


class Link(aiomqtt.Client):
    """One connection; used once."""

    def __init__(self, broker: Broker, client_id: str, *, modern: bool, lasting: bool) -> None:
        options: dict[str, Any] = {"clean_session": not lasting}
        if modern:
            properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call]
            properties.ReceiveMaximum = _UNACKNOWLEDGED_MAX
            if lasting:
                properties.SessionExpiryInterval = _FOR_EVER
            options = {"clean_start": not lasting, "properties": properties}
        super().__init__(
            broker.host,
            broker.port,
            username=broker.user,
            password=broker.password,
            identifier=client_id,
            protocol=aiomqtt.ProtocolVersion.V5 if modern else aiomqtt.ProtocolVersion.V311,
            timeout=_ANSWER_SECONDS,
            keepalive=_KEEPALIVE_SECONDS,
            tls_context=broker.context,
            max_inflight_messages=0,  # the bridge counts them itself
            **options,
        )
        self.modern = modern
        self.resumed = False  # the broker has kept what came since the last connection
        self.in_flight_max = _UNACKNOWLEDGED_MAX
        self.packet_bytes_max = 0xFFF_FFFF  # what the length of a packet can say
        self.on_acknowledged: Callable[[int, ReasonCode], None] = lambda _mid, _reason: None
        self.inbox: asyncio.Queue[aiomqtt.Message | None] = asyncio.Queue()  # None: link lost
        self._client.manual_ack_set(lasting)  # else nothing comes that may not be lost

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        self._disconnected.add_done_callback(lambda _: self.inbox.put_nowait(None))
        return self

    async def aclose(self) -> None:
        with suppress(LinkLost):
            await self.__aexit__(None, None, None)

    @property
    def lost(self) -> bool:
        return self._disconnected.done()

    async def wait_lost(self) -> None:
        """Raises LinkLost when the connection ends."""
        await asyncio.wait([self._disconnected])
        raise self._loss()

    async def join(self, topics: str) -> bool:
        """Subscribes; whether the broker lets us."""
        # Retained messages come once, not each time, as keys may have changed since then.
        options = SubscribeOptions(
            qos=1, retainAsPublished=True, retainHandling=SubscribeOptions.RETAIN_SEND_IF_NEW_SUB
        )
        if self.modern:
            (granted,) = await self.subscribe(topics, options=options)
        else:
            (granted,) = await self.subscribe(topics, qos=1)
        code = granted if isinstance(granted, int) else granted.value
        return code < _REFUSED

    def send(self, topic: str, payload: bytes) -> int:
        """Sends a retained message; the id with which it will be acknowledged."""
        if self.lost:
            raise self._loss()
        sent = self._client.publish(topic, payload, qos=1, retain=True)
        if sent.rc != paho.MQTT_ERR_SUCCESS:
            raise LinkLost(paho.error_string(sent.rc))
        return sent.mid

    def acknowledge(self, message: aiomqtt.Message) -> None:
        if message.qos:
            self._client.ack(message.mid, message.qos)

    def _loss(self) -> LinkLost:
        error = self._disconnected.exception() if self.lost else None
        return LinkLost(str(error or "the connection was closed"))

    def _on_connect(
        self,
        client: paho.Client,
        userdata: Any,
        flags: paho.ConnectFlags,
        reason_code: ReasonCode,
        properties: Properties | None = None,
    ) -> None:
        self.resumed = flags.session_present
        allowed = getattr(properties, "ReceiveMaximum", _UNACKNOWLEDGED_MAX)
        # One remains for what is not counted: the position.
        self.in_flight_max = max(1, min(allowed, _UNACKNOWLEDGED_MAX) - 1)
        self.packet_bytes_max = getattr(properties, "MaximumPacketSize", self.packet_bytes_max)
        super()._on_connect(client, userdata, flags, reason_code, properties)

    def _on_publish(
        self,
        client: paho.Client,
        userdata: Any,
        mid: int,
        reason_code: ReasonCode,
        properties: Properties,
    ) -> None:
        self.on_acknowledged(mid, reason_code)
        super()._on_publish(client, userdata, mid, reason_code, properties)

    def _on_socket_register_write(self, client: paho.Client, _userdata: Any, sock: Any) -> None:
        """As aiomqtt's, but for a socket that paho has closed before the loop looks at it."""

        def write() -> None:
            try:
                client.loop_write()
            except OSError as error:
                if not self._disconnected.done():
                    self._disconnected.set_exception(error)

        def watch() -> None:
            if sock.fileno() >= 0:
                self._loop.add_writer(sock.fileno(), write)

        self._loop.call_soon_threadsafe(watch)  # paho connects in a thread

    def _on_message(self, _client: paho.Client, _userdata: Any, message: paho.MQTTMessage) -> None:
        if message.qos or self.inbox.qsize() < _UNWARRANTED_MAX:
            self.inbox.put_nowait(aiomqtt.Message._from_paho_message(message))


class Links:
    """Connections under one client id, one after the other."""

    def __init__(self, broker: Broker, client_id: str, *, lasting: bool = False) -> None:
        self._broker = broker
        self._client_id = client_id
        self._lasting = lasting
        self._modern = broker.modern
        self._failures = 0

    async def connect(self, *, first: bool) -> Link:
        """The next one, entered. Waits for the broker, but the first time raises ClusterError."""
        while True:
            link = Link(self._broker, self._client_id, modern=self._modern, lasting=self._lasting)
            try:
                await link.__aenter__()
            except LinkLost as error:
                code = getattr(error, "rc", None)
                code = getattr(code, "value", code)
                if code in _WRONG_VERSION and self._modern:
                    self._modern = False
                    continue
                if first or code in _WRONG_USER:
                    raise ClusterError(f"broker {self._broker}: {_plain(error)}") from None
                await self._pause(error)
            else:
                return link

    async def keep(
        self, link: Link, serve: Callable[[Link], Awaitable[None]], stopping: asyncio.Event
    ) -> None:
        """Serves on this and on later connections, until it is done or the end is asked for."""
        while True:
            lost: list[LinkLost] = []
            try:
                async with aclosing(link):
                    await serve(link)
            except* LinkLost as group:
                lost.append(LinkLost(_plain(leaf(group))))
            if not lost or stopping.is_set():
                return
            following = asyncio.create_task(self._again(lost[0]))
            stopped = asyncio.create_task(stopping.wait())
            await asyncio.wait([following, stopped], return_when=asyncio.FIRST_COMPLETED)
            stopped.cancel()
            if not following.done():
                following.cancel()
                return
            link = following.result()

    async def _again(self, error: LinkLost) -> Link:
        await self._pause(error)
        return await self.connect(first=False)

    async def _pause(self, error: LinkLost) -> None:
        """After a failure, before the next attempt."""
        self._failures += 1
        if self._failures == 1:
            _LOG.warning("broker %s: %s; connecting again", self._broker, _plain(error))
        await asyncio.sleep(min(_PAUSE_SECONDS_MAX, _PAUSE_SECONDS * 2 ** min(self._failures, 10)))

    def works(self) -> None:
        """The connection did what it is for."""
        if self._failures:
            self._failures = 0
            _LOG.info("broker %s: connected again", self._broker)


def _plain(error: BaseException) -> str:
    """One line for people."""
    text = str(error).partition("] ")[2] or str(error)
    return "the connection was lost" if text == _WITHOUT_REASON else text
