"""Somebody who hears messages, through all that happens to the broker."""

import secrets
import threading
import time
from collections import defaultdict
from collections.abc import Mapping
from types import TracebackType
from typing import Any, NamedTuple, Self

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from .processes import wait_until

_END = "end/of/retained"


class Heard(NamedTuple):
    connection: int  # the how manieth
    payload: bytes
    retained: bool  # it was there before the connection


class Listener:
    def __init__(self, port: int, *topics: str) -> None:
        self.heard = defaultdict[str, list[Heard]](list)
        self.connections = 0
        self.subscribed = threading.Event()
        self._topics = topics
        self._port = port
        # Of its own: the small broker takes all clients without one for the same.
        name = f"listener-{secrets.token_hex(8)}"
        self._client = paho.Client(CallbackAPIVersion.VERSION2, client_id=name)
        self._client.reconnect_delay_set(1, 1)
        self._client.on_connect = self._connected
        self._client.on_subscribe = lambda *_: self.subscribed.set()
        self._client.on_message = self._message

    def __enter__(self) -> Self:
        self._client.connect("127.0.0.1", self._port)
        self._client.loop_start()
        wait_until(self.subscribed.is_set, "the broker's answer")
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._client.disconnect()
        self._client.loop_stop()

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        """Returns when the broker has it."""
        while True:
            try:
                self._client.publish(topic, payload, qos=1, retain=retain).wait_for_publish(30)
            except RuntimeError:  # not connected just now
                time.sleep(0.05)
            else:
                return

    def publish_all(self, messages: Mapping[str, bytes]) -> list[paho.MQTTMessageInfo]:
        """Begins to send them; what tells whether the broker has them."""
        return [self._client.publish(*message, qos=1) for message in messages.items()]

    def is_connected(self) -> bool:
        return self._client.is_connected()

    def last(self) -> dict[str, bytes]:
        """What each topic had last, without those that are cleared."""
        heard = {topic: heard[-1].payload for topic, heard in list(self.heard.items())}
        return {topic: payload for topic, payload in heard.items() if payload}

    def _connected(self, client: paho.Client, *_: Any) -> None:
        self.connections += 1
        client.subscribe([(topics, 1) for topics in self._topics])

    def _message(self, _client: paho.Client, _userdata: Any, message: paho.MQTTMessage) -> None:
        # The small broker sends what was not asked for, too.
        wanted = any(paho.topic_matches_sub(topics, message.topic) for topics in self._topics)
        if wanted and not message.topic.startswith("racos-mqtt/"):
            heard = Heard(self.connections, message.payload, message.retain)
            self.heard[message.topic].append(heard)


def retained(port: int, topics: str) -> dict[str, bytes]:
    """What somebody gets who subscribes now."""
    with Listener(port, topics, _END) as listener:
        listener.publish(_END, b"!")
        wait_until(lambda: _END in listener.heard, "the end of what is retained")
    found = {name: heard for name, heard in listener.heard.items() if heard[0].retained}
    return {topic: heard[0].payload for topic, heard in found.items()}
