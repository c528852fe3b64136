"""Paths with needless slashes and dots are redirected, as Go's HTTP library does it for etcd."""

import pytest

from etcdshim.monitoring.paths import redirecting
from tests.etcdshim.asgi_support import plain_http


async def ask(target):
    sent = []

    async def send(event):
        sent.append(event)

    path, _, query = target.partition(b"?")
    await redirecting(plain_http)(
        {"type": "http", "raw_path": path, "query_string": query}, None, send
    )
    return sent[0]["status"], dict(sent[0]["headers"]).get(b"location")


@pytest.mark.parametrize(
    ("target", "location"),
    [
        (b"//health", b"/health"),
        (b"///v3//kv/range", b"/v3/kv/range"),
        (b"//health?exclude=NOSPACE&a=%20//", b"/health?exclude=NOSPACE&a=%20//"),
        (b"/./readyz/x/..", b"/readyz"),
        (b"/../../console//", b"/console/"),
        (b"//", b"/"),
        (b"//a%2Fb", b"/a%2Fb"),
        # It stays one header, and names no other host, though browsers take \ for /.
        (b"//\\elsewhere.example", b"/%5Celsewhere.example"),
        (b"//\t/elsewhere.example", b"/%09/elsewhere.example"),
        (b"//a\r\nb: c?\n\xff", b"/a%0D%0Ab:%20c?%0A%FF"),
    ],
)
async def test_is_sent_to_the_clean_path(target, location):
    assert await ask(target) == (307, location)


@pytest.mark.parametrize("target", [b"/", b"/health", b"/console/", b"/.a/..b", b"/a?b=//", b"*"])
async def test_a_clean_path_is_served(target):
    assert await ask(target) == (200, None)
