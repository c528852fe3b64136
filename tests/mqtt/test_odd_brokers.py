"""Brokers that are old, strict, silent or gone, and keys and messages that do not fit."""

import asyncio
import signal
from contextlib import aclosing
from hashlib import sha256

import pytest

from cluster.mqtt.link import Links
from cluster.mqtt.settings import Broker as Place
from cluster.mqtt.settings import Version
from racos.tls.client import ClientTls

from .listener import Listener
from .processes import Bridge, Broker, wait_until
from .test_bridge import keys, needs_mosquitto, settled

__all__ = ["keys"]

pytestmark = [pytest.mark.process, pytest.mark.slow]


async def test_a_broker_that_refuses_mqtt_5_is_asked_in_3_1_1():
    levels = []

    async def answer(reader, writer):
        hello = await reader.readuntil(b"MQTT")
        assert hello[0] == 0x10
        levels.append((await reader.read(1000))[0])
        writer.write(b"\x20\x02\x00" + (b"\x01" if levels[-1] == 5 else b"\x00"))
        await reader.read(1000)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        url = f"mqtt://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        place = Place.read(url, "", ClientTls(), Version.V5)
        async with aclosing(await Links(place, "old").connect(first=True)) as link:
            assert (levels, link.modern) == ([5, 4], False)


def test_a_key_that_is_too_long_for_a_topic_is_found_by_its_hash(member, broker, keys, tmp_path):
    key = "/long/" + "k" * 70_000
    digest = sha256(key.encode()).hexdigest()
    options = ("--name=long", "--prefix=/long/", "--topic=long/{name}")
    with Bridge(tmp_path / "log", broker, member.endpoints(), *options):
        keys.put(key, b"1")
        settled(broker.port, "long/#", {f"long/{'k' * 995}%~{digest}": b"1"})
        cut = f"racos-mqtt/long/cut/{digest}".encode()
        assert keys.below("racos-mqtt/long/cut/") == {cut: key.encode()}
        keys.delete(key)
        settled(broker.port, "long/#", {})
        wait_until(lambda: not keys.has(cut), "the end of its note")


@needs_mosquitto
def test_what_a_user_may_not_publish_is_named(member, keys, tmp_path):
    (tmp_path / "acl").write_text("topic readwrite strict/open/#\n")
    lines = [f"acl_file {tmp_path / 'acl'}", "max_queued_messages 1000"]
    options = ("--name=strict", "--prefix=/strict/", "--topic=strict/{name}")
    with (
        Broker(tmp_path / "broker", "mosquitto", lines) as broker,
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "strict/open/#") as client,
    ):
        for name in ("open/a", "shut", "open/b"):
            keys.put(f"/strict/{name}", b"1")
        wait_until(lambda: len(client.last()) == 2, "the others")
        bridge.wait_logged("the broker refused key '/strict/shut' at revision ")
        assert bridge.end(signal.SIGTERM) == 0
        keys.put("/strict/open/c", b"1")
        bridge.start()
        bridge.wait_logged("this user may not write and read topic racos-mqtt/strict/position")
        wait_until(lambda: len(client.last()) == 3, "what came meanwhile")


@needs_mosquitto
def test_a_broker_that_closes_the_connection_at_the_position_is_named(member, keys, tmp_path):
    """With `max_queued_messages 0`, Mosquitto does so with every message that it refuses."""
    acl = tmp_path / "acl"
    acl.write_text("topic readwrite cut/#\n")
    options = ("--name=cut", "--prefix=/cut/", "--topic=cut/{name}")
    with (
        Broker(tmp_path / "broker", "mosquitto", [f"acl_file {acl}"]) as broker,
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "cut/#") as client,
    ):
        bridge.wait_logged("closes the connection at topic racos-mqtt/cut/position: let this user")
        keys.put("/cut/a", b"1")
        acl.write_text("topic readwrite cut/#\ntopic readwrite racos-mqtt/cut/position\n")
        broker.tell(signal.SIGHUP)
        wait_until(lambda: client.last() == {"cut/a": b"1"}, "what came meanwhile")


@needs_mosquitto
def test_a_message_that_is_too_long_takes_no_other_with_it(member, broker, keys, tmp_path):
    """They wait at the broker, and so come together."""
    options = ("--name=among", "--subscribe=among/#", "--into=/among/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with bridge, Listener(broker.port, "none") as client:
        bridge.wait_logged("subscribed")
        assert bridge.end(signal.SIGTERM) == 0
        for name, size in (("a", 1), ("b", 1_800_000), ("c", 1)):
            client.publish(f"among/{name}", b"x" * size)
        bridge.start()
        wait_until(lambda: set(keys.below("/among/")) == {b"/among/a", b"/among/c"}, "the others")


@needs_mosquitto
def test_it_ends_when_asked_while_the_broker_is_gone(member, tmp_path):
    options = ("--name=gone", "--prefix=/gone/", "--topic=gone/{name}")
    options += ("--subscribe=come/#", "--into=/come/{name}")
    with (
        Broker(tmp_path / "broker", "mosquitto") as broker,
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
    ):
        bridge.wait_logged("subscribed")
        broker.end()
        bridge.wait_logged("connecting again", 2)
        assert bridge.end(signal.SIGTERM) == 0
        assert "Traceback" not in bridge.log.read_text()
