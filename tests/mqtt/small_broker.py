"""A broker for machines without Mosquitto: `python -m tests.mqtt.small_broker PORT`.

It speaks MQTT 3.1.1 only, and keeps nothing when it ends.
"""

import asyncio
import sys
from collections.abc import Iterator
from typing import Any

from amqtt.broker import Broker


class Subscriptions(dict[str, Any]):
    """For a client that connects, amqtt walks its subscriptions and waits on the way. If another
    client subscribes meanwhile, a plain dict raises, and the first one is never served."""

    def __iter__(self) -> Iterator[str]:
        return iter(list(self.keys()))


async def serve(port: int) -> None:
    anonymous = {"amqtt.plugins.authentication.AnonymousAuthPlugin": {"allow_anonymous": True}}
    listener = {"type": "tcp", "bind": f"127.0.0.1:{port}", "max_connections": 100}
    broker = Broker({"listeners": {"default": listener}, "plugins": anonymous})
    broker._subscriptions = Subscriptions()
    await broker.start()
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(serve(int(sys.argv[1])))
