"""Every key has a topic, and every topic its key."""

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.mqtt.topics import KeyTemplate, TopicTemplate, escape, unescape
from cluster.spec import ClusterError

keys = st.binary(max_size=40) | st.text(max_size=20).map(
    lambda text: text.encode("utf-8", "surrogatepass")
)


@pytest.mark.parametrize(
    ("key", "topic"),
    [
        (b"/sensors/kitchen", "/sensors/kitchen"),
        ("/fühler/küche".encode(), "/fühler/küche"),
        (b"a+b#c%d", "a%2Bb%23c%25d"),
        (b"nul\0 bell\7", "nul%00 bell%07"),
        (b"not \xff\xc3( utf-8", "not %FF%C3( utf-8"),
        ("\x85\ufffe".encode(), "%C2%85%EF%BF%BE"),
        (b"%2B", "%252B"),
        (b"cheap$", "cheap$"),
    ],
)
def test_what_a_topic_cannot_hold_is_escaped(key: bytes, topic: str) -> None:
    assert escape(key) == topic
    assert unescape(topic) == key


@given(keys)
def test_every_key_comes_back(key: bytes) -> None:
    topic = TopicTemplate("{key}", b"").topic(key)
    assert topic
    assert not topic.startswith("$")
    assert not set(topic) & set("+#\0")
    assert KeyTemplate("{topic}", "#").key(topic) == key


def test_a_topic_that_begins_with_a_dollar_is_the_brokers() -> None:
    assert TopicTemplate("{key}", b"").topic(b"$SYS/x") == "%24SYS/x"
    assert TopicTemplate("a/{key}", b"").topic(b"$SYS/x") == "a/$SYS/x"


def test_what_escape_never_writes_stays() -> None:
    assert unescape("100% %zz %41 %2b") == b"100% %zz %41 %2b"


def test_names_are_without_the_prefix() -> None:
    topics = TopicTemplate("racos/{name}/value", b"/sensors/")
    assert topics.topic(b"/sensors/a/b") == "racos/a/b/value"
    assert TopicTemplate("racos/{key}", b"/sensors/").topic(b"/sensors/a") == "racos//sensors/a"
    into = KeyTemplate("/in/{name}", "racos/+/value")
    assert into.key("racos/a/value") == b"/in/a/value"
    assert KeyTemplate("/in/{topic}", "racos/#").key("racos/a%2Bb") == b"/in/racos/a+b"


@pytest.mark.parametrize("key", [b"k" * 70_000, b"\xff" * 30_000, "ü".encode() * 40_000])
def test_a_key_that_is_too_long_ends_with_its_hash(key: bytes) -> None:
    topics = TopicTemplate("a/{key}", b"")
    topic = topics.topic(key)
    assert len(topic.encode()) < 65_535
    assert topic.endswith(f"%~{sha256(key).hexdigest()}")
    assert topics.is_cut(key)
    assert not topics.is_cut(key[:10_000])


@pytest.mark.parametrize("text", ["racos", "{}", "{key}{key}", "{key", "{topic}", "{{key}}"])
def test_a_template_has_one_field(text: str) -> None:
    with pytest.raises(ClusterError, match="--topic"):
        TopicTemplate(text, b"")


@pytest.mark.parametrize("text", ["#/{key}", "a+/{key}", "$SYS/{key}", "50%/{key}"])
def test_a_template_is_no_wildcard(text: str) -> None:
    with pytest.raises(ClusterError, match="no topic has"):
        TopicTemplate(text, b"")
