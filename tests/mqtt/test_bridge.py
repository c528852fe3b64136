"""`racos mqtt` between a member and a broker, both real."""

import asyncio
import json
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import grpc
import pytest

from cluster import connection
from cluster.mqtt.ledger import Ledger
from cluster.mqtt.outward import Sender
from cluster.mqtt.settings import Broker as Place
from cluster.mqtt.settings import Outward, Settings, Version
from cluster.mqtt.store import Store
from cluster.mqtt.topics import TopicTemplate
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from racos.client.watch import Event, Seen
from racos.tls.client import ClientTls
from tests.e2e.backups import etcdctl, restore_into

from .kills import campaign
from .listener import Listener, retained
from .processes import KINDS, MOSQUITTO, Bridge, Broker, wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

needs_mosquitto = pytest.mark.skipif(MOSQUITTO is None, reason="the small broker cannot do this")


class Keys:
    """A client of the member."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.kv = rpc_pb2_grpc.KVStub(channel)  # type: ignore[no-untyped-call]
        self._maintenance = rpc_pb2_grpc.MaintenanceStub(channel)  # type: ignore[no-untyped-call]

    def put(self, key: str | bytes, value: bytes) -> int:
        key = key.encode() if isinstance(key, str) else key
        revision = self.kv.Put(pb.PutRequest(key=key, value=value)).header.revision
        assert isinstance(revision, int)
        return revision

    def delete(self, key: str) -> None:
        self.kv.DeleteRange(pb.DeleteRangeRequest(key=key.encode()))

    def compact(self, revision: int) -> None:
        self.kv.Compact(pb.CompactionRequest(revision=revision, physical=True))

    def alarm(self, action: pb.AlarmRequest.AlarmAction.ValueType) -> None:
        """That there is no space, or that there is."""
        self._maintenance.Alarm(pb.AlarmRequest(action=action, alarm=pb.NOSPACE))

    def has(self, key: bytes) -> bool:
        return bool(self.kv.Range(pb.RangeRequest(key=key)).kvs)

    def below(self, prefix: str) -> dict[bytes, bytes]:
        end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
        answer = self.kv.Range(pb.RangeRequest(key=prefix.encode(), range_end=end.encode()))
        return {entry.key: entry.value for entry in answer.kvs}


@pytest.fixture
def keys(member: LocalCluster) -> Iterator[Keys]:
    with connection.channel(member.endpoints()[0], ClientTls()) as channel:
        yield Keys(channel)


def settled(port: int, topics: str, wanted: dict[str, bytes]) -> None:
    wait_until(lambda: retained(port, topics) == wanted, f"{wanted}, not {retained(port, topics)}")


def wait_position(keys: Keys, name: str, revision: int) -> None:
    """Returns when the broker has everything up to this revision."""

    def position() -> int:
        (value,) = keys.below(f"racos-mqtt/{name}/position").values()
        return int(json.loads(value)["revision"])

    wait_until(lambda: position() >= revision, f"position {revision}")


def test_changes_become_retained_messages(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    keys.put("/out/there", b"before")
    options = ("--name=out", "--prefix=/out/", "--topic=out/{name}")
    with Bridge(tmp_path / "log", broker, member.endpoints(), *options):
        keys.put("/out/a", b"1")
        keys.put("/out/a", b"2")
        keys.put(b"/out/b+\xff", b"\0binary\xff")
        keys.put("/out/gone", b"1")
        keys.delete("/out/gone")
        keys.put("/elsewhere", b"1")
        wanted = {"out/there": b"before", "out/a": b"2", "out/b%2B%FF": b"\0binary\xff"}
        settled(broker.port, "out/#", wanted)


def test_what_changes_while_the_bridge_is_away_is_sent_later(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=away", "--prefix=/away/", "--topic=away/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with bridge, Listener(broker.port, "away/#") as listener:
        keys.put("/away/a", b"1")
        keys.put("/away/b", b"1")
        wait_until(lambda: len(listener.heard) == 2, "both")
        assert bridge.end(signal.SIGTERM) == 0
        for value in (b"2", b"3"):
            keys.put("/away/a", value)
        keys.delete("/away/b")
        bridge.start()
        wait_until(lambda: listener.last() == {"away/a": b"3"}, "the last values")
        # Ended in order, it sends nothing twice.
        assert [heard.payload for heard in listener.heard["away/a"]] == [b"1", b"2", b"3"]


def test_after_a_compaction_topics_of_deleted_keys_are_cleared(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=old", "--prefix=/old/", "--topic=old/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with bridge:
        for name in ("kept", "gone", "changed"):
            keys.put(f"/old/{name}", b"1")
        settled(broker.port, "old/#", {"old/kept": b"1", "old/gone": b"1", "old/changed": b"1"})
        bridge.end(signal.SIGKILL)
        keys.delete("/old/gone")
        keys.compact(keys.put("/old/changed", b"2"))
        bridge.start()
        settled(broker.port, "old/#", {"old/kept": b"1", "old/changed": b"2"})
        bridge.wait_logged("are compacted; sending all keys")


def test_a_new_template_moves_the_topics(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    keys.put("/move/a", b"1")
    for template in ("one/{name}", "two/{name}"):
        options = ("--name=move", "--prefix=/move/", f"--topic={template}")
        with Bridge(tmp_path / "log", broker, member.endpoints(), *options):
            settled(broker.port, template.replace("{name}", "#"), {template[:4] + "a": b"1"})
    assert retained(broker.port, "one/#") == {}


def test_messages_become_keys(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=in", "--subscribe=in/#", "--into=/in/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with Listener(broker.port, "none") as client:
        client.publish("in/there", b"before", retain=True)
        client.publish("in/gone", b"before", retain=True)
        with bridge:
            wait_until(lambda: len(keys.below("/in/")) == 2, "retained messages")
            for number in range(300):
                client.publish("in/count", b"%d" % number)
            client.publish("in/a%2Bb", b"\0binary\xff")
            client.publish("in/gone", b"", retain=True)
            wanted = {b"/in/there": b"before", b"/in/count": b"299", b"/in/a+b": b"\0binary\xff"}
            wait_until(lambda: keys.below("/in/") == wanted, f"{wanted}")
            assert bridge.end(signal.SIGTERM) == 0
            client.publish("in/later", b"1")
            if not MOSQUITTO:  # it keeps no messages, but says for up to a second that it has
                broker.end()
                broker.start()
            bridge.start()
            if MOSQUITTO:
                wait_until(lambda: b"/in/later" in keys.below("/in/"), "what the broker kept")
            else:
                bridge.wait_logged("the broker has kept no messages")


@needs_mosquitto
def test_no_message_is_lost_when_the_bridge_is_killed_and_the_broker_restarted(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=back", "--subscribe=back/#", "--into=/back/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with bridge, Listener(broker.port, "none") as client:
        bridge.wait_logged("subscribed")  # from here on the broker keeps what comes
        for part in range(0, 2000, 200):
            messages = {f"back/{part + n}": b"%d" % (part + n) for n in range(200)}
            sent = client.publish_all(messages)
            if part in (200, 800, 1400):
                wait_until(sent[50].is_published, "some of them")
                bridge.end(signal.SIGKILL)  # in the middle of these
                bridge.start()
            sent[-1].wait_for_publish(30)
            if part in (400, 1000, 1600):
                # In order: what Mosquitto has acknowledged and not saved is lost if it is killed.
                broker.end(signal.SIGTERM)
                broker.start()
                wait_until(client.is_connected, "the sender")
        wanted = {b"/back/%d" % number: b"%d" % number for number in range(2000)}
        wait_until(lambda: keys.below("/back/") == wanted, "all messages")


@needs_mosquitto
def test_what_a_broker_loses_in_a_crash_is_sent_again(
    member: LocalCluster, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=crash", "--prefix=/crash/", "--topic=crash/{name}")
    with Broker(tmp_path / "broker", "mosquitto", ["autosave_interval 1800"]) as broker:
        bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
        with bridge:
            bridge.wait_logged("sent all")
            wait_position(keys, "crash", keys.put("/crash/saved", b"1"))
            broker.tell(signal.SIGUSR1)  # saves what there is
            broker.wait_logged("Saving in-memory database")
            wait_position(keys, "crash", keys.put("/crash/lost", b"1"))
            broker.end(signal.SIGKILL)
            broker.start()
            settled(broker.port, "crash/#", {"crash/saved": b"1", "crash/lost": b"1"})


@needs_mosquitto
@pytest.mark.parametrize("version", ["5", "3.1.1"])
@pytest.mark.parametrize("limit", ["max_packet_size 2000", "message_size_limit 2000"])
def test_a_refused_message_is_named_and_the_bridge_goes_on(
    member: LocalCluster, keys: Keys, tmp_path: Path, limit: str, version: str
) -> None:
    if version == "3.1.1" and limit.startswith("message"):
        pytest.skip("the broker acknowledges it, and nobody can know")
    prefix = f"/large/{limit[:3]}{version}/"
    options = (f"--name=large{version}", f"--prefix={prefix}", "--topic=large/{name}")
    options += (f"--mqtt-version={version}",)
    with Broker(tmp_path / "broker", "mosquitto", [limit]) as broker:
        bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
        with bridge:
            for name, size in (("a", 10), ("b", 5000), ("c", 10)):
                keys.put(f"{prefix}{name}", b"x" * size)
            settled(broker.port, "large/#", {"large/a": b"x" * 10, "large/c": b"x" * 10})
            bridge.wait_logged(f"the broker refused key '{prefix}b'")


@needs_mosquitto
def test_a_message_is_acknowledged_only_when_racos_has_it(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=held", "--subscribe=held/#", "--into=/held/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    with bridge, Listener(broker.port, "held/#") as client:
        bridge.wait_logged("subscribed")
        member.pause("n1")
        try:
            client.publish("held/a", b"1")
            wait_until(lambda: "held/a" in client.heard, "the message")
            time.sleep(0.2)  # that the bridge has it as well cannot be seen from outside
            bridge.end(signal.SIGKILL)
        finally:
            member.resume("n1")
        assert keys.below("/held/") in ({}, {b"/held/a": b"1"})  # it may have been on its way
        keys.delete("/held/a")
        bridge.start()
        wait_until(lambda: keys.below("/held/") == {b"/held/a": b"1"}, "the message, again")


def test_a_message_waits_for_space(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=full", "--subscribe=full/#", "--into=/full/{name}")
    with (
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "none") as client,
    ):
        bridge.wait_logged("subscribed")
        keys.alarm(pb.AlarmRequest.ACTIVATE)
        try:
            client.publish("full/a", b"1")
            bridge.wait_logged("waiting for racos: etcdserver: mvcc: database space exceeded")
        finally:
            keys.alarm(pb.AlarmRequest.DEACTIVATE)
        bridge.wait_logged("racos answers again")
        assert keys.below("/full/") == {b"/full/a": b"1"}


def test_messages_that_are_too_large_are_named_and_the_bridge_goes_on(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    options = ("--name=huge", "--subscribe=huge/#", "--into=/huge/{name}")
    with (
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "none") as client,
    ):
        bridge.wait_logged("subscribed")
        for name, size in (("a", 1_800_000), ("b", 3 << 20), ("c", 1)):
            client.publish(f"huge/{name}", b"x" * size)
        wait_until(lambda: keys.below("/huge/") == {b"/huge/c": b"x"}, "the last one")
        for name in "ab":
            bridge.wait_logged(f"racos refused the message of topic huge/{name}")


def test_a_bridge_that_is_not_let_in_any_more_drops_no_message(broker, tmp_path) -> None:
    options = ("--name=shut", "--subscribe=shut/#", "--into=/shut/{name}")
    with (
        LocalCluster(1) as own,
        Bridge(tmp_path / "log", broker, own.endpoints(), *options) as bridge,
        Listener(broker.port, "none") as client,
    ):
        bridge.wait_logged("subscribed")
        there = f"--endpoints={own.endpoint('n1')}"
        for line in ("user add root:x", "user grant-role root root", "auth enable"):
            etcdctl(there, *line.split())
        client.publish("shut/a", b"1")
        bridge.wait_logged("racos: etcdserver: user name is empty")
        assert bridge.wait() == 1
        if MOSQUITTO is not None:  # the small broker does not send it again
            etcdctl(there, "--user=root:x", "auth", "disable")
            bridge.start()
            wait_until(lambda: etcdctl(there, "get", "/shut/a") == "/shut/a\n1\n", "the message")


@asynccontextmanager
async def sending(name, broker, store):
    """A bridge in this process, from /NAME/ to NAME/."""
    version = Version("3.1.1" if broker.options else "5")
    place = Place.read(broker.url, "", ClientTls(), version)
    settings = Settings.read(name, place, (f"/{name}/", name + "/{name}"), (None, None))
    sender, stopping = Sender(settings, settings.outward, store), asyncio.Event()
    running = asyncio.create_task(sender.run(await sender.connect(), stopping))
    try:
        yield
    finally:
        stopping.set()
        await running
        await store.close()


async def test_a_key_that_goes_while_all_are_sent_leaves_no_message(member, broker, keys) -> None:
    class Compacting(Store):
        async def pages(self, start, end, **options):
            async for page in super().pages(start, end, **options):
                yield page
                if start == b"/all/" and keys.has(b"/all/00"):
                    keys.delete("/all/00")
                    keys.compact(keys.put("/all/19", b"1"))

    for number in range(20):
        keys.put(f"/all/{number:02}", b"1")
    async with sending("all", broker, Compacting(member.endpoints(), ClientTls(), "", "")):
        wanted = {f"all/{number:02}": b"1" for number in range(1, 20)}
        await asyncio.to_thread(settled, broker.port, "all/#", wanted)


async def test_a_key_that_goes_right_before_all_are_sent_leaves_no_message(member, broker, keys):
    class Deleting(Store):
        def pages(self, start, end, **options):
            if start == b"/late/":
                keys.delete("/late/a")
            return super().pages(start, end, **options)

    keys.put("/late/a", b"1")
    async with sending("late", broker, Store(member.endpoints(), ClientTls(), "", "")):
        await asyncio.to_thread(settled, broker.port, "late/#", {"late/a": b"1"})
    keys.compact(keys.put("/late/b", b"1"))
    async with sending("late", broker, Deleting(member.endpoints(), ClientTls(), "", "")):
        await asyncio.to_thread(settled, broker.port, "late/#", {"late/b": b"1"})


@pytest.mark.parametrize("name", ["running", "overtaken", "restarted"])
def test_the_broker_follows_a_cluster_that_is_restored_from_a_backup(broker, tmp_path, name):
    options = (f"--name={name}", "--prefix=/", f"--topic={name}/{{name}}")
    with (
        LocalCluster(1) as own,
        Bridge(tmp_path / "log", broker, own.endpoints(), *options) as bridge,
    ):
        bridge.wait_logged("sent all")
        with connection.channel(own.endpoint("n1"), ClientTls()) as channel:
            keys = Keys(channel)
            keys.put("/deleted", b"saved")
            wait_position(keys, name, keys.put("/changed", b"saved"))
            etcdctl(f"--endpoints={own.endpoint('n1')}", "snapshot", "save", f"{tmp_path}/db")
            keys.delete("/deleted")
            wait_position(keys, name, keys.put("/changed", b"lost"))
        if name == "restarted":
            assert bridge.end(signal.SIGTERM) == 0
        own.stop("n1")
        shutil.rmtree(own.data_path("n1"))
        restore_into(own, tmp_path / "db")
        own.start("n1")
        own.wait_ready()
        with connection.channel(own.endpoint("n1"), ClientTls()) as channel:
            for _ in range(20 if name == "overtaken" else 1):  # revisions that were sent before
                newest = Keys(channel).put("/new", b"1")
            if name == "restarted":
                bridge.start()
            wait_position(Keys(channel), name, newest)
        wanted = {f"{name}/deleted": b"saved", f"{name}/changed": b"saved", f"{name}/new": b"1"}
        settled(broker.port, f"{name}/#", wanted)
        assert bridge.log.read_text().count("as after a restore") == 1


async def test_changes_without_a_pause_do_not_hide_a_restore(member, broker, keys, caplog):
    class Busy(Store):
        async def changes(self, _prefix, revision):
            if "as after a restore" in caplog.text:
                return
            keys.delete("racos-mqtt/busy/position")
            for _ in range(10_000_000):
                yield Seen([Event(b"/busy/a", b"1", revision, revision)], revision)

    async with sending("busy", broker, Busy(member.endpoints(), ClientTls(), "", "")):
        await asyncio.to_thread(wait_until, lambda: "as after a restore" in caplog.text, "its line")


async def test_a_position_that_was_lost_is_not_written_over_unnoticed(member, keys):
    store = Store(member.endpoints(), ClientTls(), "", "")
    ledger, outward = Ledger(store, "over"), Outward(b"", TopicTemplate("{key}", b""))
    try:
        await ledger.advance(keys.put("/over", b"1"), outward)
        assert not await ledger.is_undone()
        keys.delete("racos-mqtt/over/position")
        await ledger.advance(keys.put("/over", b"2"), outward)
        assert await ledger.is_undone()
        await ledger.advance(0, outward)
        assert not await ledger.is_undone()
    finally:
        await store.close()


def test_no_message_changes_what_bridges_keep(member, broker, keys, tmp_path):
    options = ("--name=bare", "--subscribe=bare/#", "--into={name}")
    with (
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "none") as client,
    ):
        bridge.wait_logged("subscribed")
        client.publish("bare/racos-mqtt/bare/subscription", b"other")
        client.publish("bare/bare-key", b"1")
        wait_until(lambda: keys.has(b"bare-key"), "the second message")
        assert list(keys.below("racos-mqtt/bare/").values()) == [b"bare/#"]
        bridge.wait_logged("left out topic bare/racos-mqtt/")


def test_a_position_that_somebody_has_overwritten_is_named(member, broker, keys, tmp_path):
    keys.put("racos-mqtt/odd/position", b"17")
    options = ("--name=odd", "--prefix=/odd/", "--topic=odd/{name}")
    bridge = Bridge(tmp_path / "log", broker, member.endpoints(), *options)
    assert bridge.wait_end() == 1
    assert bridge.log.read_text().splitlines()[-1].startswith("racos: key racos-mqtt/odd/position")


@needs_mosquitto
def test_the_group_of_a_shared_subscription_is_no_part_of_a_key(member, broker, keys, tmp_path):
    options = ("--name=shared", "--subscribe=$share/group/shared/#", "--into=/shared/{name}")
    with (
        Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge,
        Listener(broker.port, "none") as client,
    ):
        bridge.wait_logged("subscribed")
        client.publish("shared/door", b"open")
        wait_until(lambda: keys.below("/shared/"), "the message")
        assert keys.below("/shared/") == {b"/shared/door": b"open"}


def test_another_subscription_replaces_the_first(
    member: LocalCluster, broker: Broker, keys: Keys, tmp_path: Path
) -> None:
    with Listener(broker.port, "none") as client:
        for number, topics in enumerate(("one/#", "two/#")):
            options = ("--name=again", f"--subscribe={topics}", "--into=/again/{topic}")
            with Bridge(tmp_path / "log", broker, member.endpoints(), *options) as bridge:
                bridge.wait_logged(f"subscribed to {topics}")
                wanted = f"/again/{topics[:3]}/{number}".encode()
                client.publish(f"one/{number}", b"1")
                client.publish(f"two/{number}", b"1")
                wait_until(partial(keys.has, wanted), f"{wanted!r}")
                found = [key for key in keys.below("/again/") if key.endswith(b"%d" % number)]
                assert found == [wanted]


@pytest.mark.parametrize("kind", KINDS)
def test_nothing_is_lost_when_bridge_and_broker_are_killed(
    member: LocalCluster, tmp_path: Path, kind: str
) -> None:
    outcome = campaign(tmp_path, member, 2000, kind=kind)
    assert outcome[2:] == (0, 0, 0, 6)
