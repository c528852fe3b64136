"""The console: its files, and what a real browser makes of them."""

import http.client
import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from tests.compat.endpoints import channel
from tests.e2e.browser import BROWSER, DRIVER, FLAGS, browsing

pytestmark = [pytest.mark.process, pytest.mark.slow]

FUTURE = "etcdserver: mvcc: required revision is a future revision"
PAGE_MS = 8000  # of the page's own time, which passes as fast as it can


def ask(endpoint: str, path: str) -> tuple[int, dict[str, str], str]:
    connection = http.client.HTTPConnection(endpoint, timeout=10)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, dict(answer.getheaders()), answer.read().decode()
    finally:
        connection.close()


def test_its_files_are_all_that_a_page_may_load(cluster: LocalCluster) -> None:
    member = cluster.endpoints()[0]
    status, headers, page = ask(member, "/console/")
    assert status == 200
    assert headers["content-type"] == "text/html; charset=utf-8"
    assert "default-src 'none'" in headers["content-security-policy"]
    files = re.findall(r'(?:src|href)="([^"]+)"', page)
    assert files == ["console.css", "console.js"]
    for file in files:
        status, headers, body = ask(member, f"/console/{file}")
        assert status == 200
        assert int(headers["content-length"]) == len(body.encode()) > 1000
    assert ask(member, "/console")[1]["location"] == "/console/"
    assert ask(member, "/console/../server.py")[1]["location"] == "/server.py"
    for path in ("/server.py", "/console/%2e%2e/server.py"):
        assert ask(member, path)[0] == 404
    assert ask(member, "/console/app.py")[0] == 404


def test_where_a_version_lies_is_told_to_who_may_read_it(cluster: LocalCluster) -> None:
    member, key = cluster.endpoints()[0], b"/places/\xff"
    with channel(member) as connection:
        kv = rpc_pb2_grpc.KVStub(connection)
        large = kv.Put(pb.PutRequest(key=key, value=bytes(50_000))).header.revision
        small = kv.Put(pb.PutRequest(key=key, value=b"small")).header.revision

    def places(query: str) -> tuple[int, Any]:
        status, headers, body = ask(member, f"/console/places?{query}")
        assert headers["content-type"] == "application/json"
        return status, json.loads(body)

    assert places(f"key={key.hex()}") == (200, {"revision": str(small), "coded": False})
    status, found = places(f"key={key.hex()}&revision={large}")
    assert (status, found["revision"], found["coded"], found["needed"]) == (
        200,
        str(large),
        True,
        2,
    )
    assert sorted(holder["member"] for holder in found["holders"]) == list(cluster.names)
    assert [holder["fragments"] for holder in found["holders"]] == [[0], [1], [2]]
    assert [holder["state"] for holder in found["holders"]].count("here") == 1
    for query, reason in (
        ("", "etcdserver: key is not provided"),
        ("key=6e6f", "etcdserver: key not found"),
        ("key=xyz", "racos: key wants hexadecimal digits, and revision a number"),
        ("key=61&revision=-1", "racos: revision is -1"),
        (f"key=61&revision={small + 1000}", FUTURE),
    ):
        status, refused = places(query)
        assert (status, refused["message"]) == (400, reason)


@pytest.mark.skipif(BROWSER is None, reason="no browser is installed")
def test_a_browser_shows_members_and_keys_as_text(cluster: LocalCluster, tmp_path: Path) -> None:
    key = "/console/<img src=x onerror=document.title=1>"
    with channel(cluster.endpoints()[0]) as member:
        for value in (b"first", b"<b>second</b>" + 9000 * b" "):
            rpc_pb2_grpc.KVStub(member).Put(pb.PutRequest(key=key.encode(), value=value))
    place = f"#prefix=/console/&key={key.encode().hex()}"
    done = subprocess.run(
        [
            str(BROWSER), *FLAGS, "--dump-dom",
            f"--user-data-dir={tmp_path}", f"--virtual-time-budget={PAGE_MS}",
            f"http://{cluster.endpoints()[0]}/console/{place}",
        ],
        check=True, capture_output=True, text=True, timeout=100,
    )  # fmt: skip
    page = done.stdout
    for name in cluster.names:
        assert f">{name}</td><td" in page
    assert "3 of 3 members serve" in page
    assert "&lt;img src=x onerror=document.title=1&gt;</button>" in page
    assert "<pre>&lt;b&gt;second&lt;/b&gt; " in page
    assert re.search(r"<li[^>]*>\d+: first <button", page)
    assert "any 2 rebuild it. 3 are known to be on disk." in page
    assert page.count("on disk, by its own word") == 2
    assert "<title>Racos</title>" in page


@pytest.fixture(scope="module")
def page():
    if BROWSER is None or DRIVER is None:
        pytest.skip("no browser, or no chromedriver, is installed")
    with browsing() as page:
        yield page


def opened(page, cluster, prefix, puts):
    """The list of these keys."""
    with channel(cluster.endpoints()[0]) as member:
        for key, value in puts:
            rpc_pb2_grpc.KVStub(member).Put(pb.PutRequest(key=prefix.encode() + key, value=value))
    page.open(f"http://{cluster.endpoints()[0]}/console/#prefix={prefix}")
    page.until("$('#count').textContent")


def two_refreshes(page):
    points = "$('#chart-reads').points.length"
    page.until(f"{points} > {page.run(f'return {points}') + 1}")


def test_more_keys_are_of_the_prefix_that_is_shown_and_come_once(cluster, page):
    opened(page, cluster, "/more/", [(b"%03d" % number, b"") for number in range(101)])
    page.run("$('[name=prefix]').value = '/'; $('#more').click(); $('#more').click()")
    two_refreshes(page)
    assert page.texts("#keys button") == [f"/more/{number:03}" for number in range(101)]


def test_only_what_was_asked_for_last_is_shown(cluster, page):
    puts = [(key, key + b"%d" % number) for key in (b"a", b"b") for number in range(3)]
    opened(page, cluster, "/last/", puts)
    page.run("$('#search').requestSubmit(); $('#search').requestSubmit()")
    page.until("$('#keys button')")
    page.run("$$('#keys button').forEach((each) => each.click())")
    two_refreshes(page)
    assert page.texts("#keys button") == ["/last/a", "/last/b"]
    assert page.texts("#entry pre") == ["b2"]
    assert [text.split()[1] for text in page.texts("#entry li")] == ["b1", "b0"]


def test_a_value_that_is_cut_says_by_how_much_and_text_stays_text(cluster, page):
    opened(page, cluster, "/cut/", [(b"k", "€".encode() * 100), (b"k", b"\xff" * 5000)])
    page.run("$('#keys button').click()")
    assert page.until("$('#entry li')?.textContent").split()[1] == "€" * 66
    assert page.texts("#entry pre") == [" ".join(["ff"] * 4096) + "\n… 904 more bytes"]


def test_a_refusal_stays_until_something_else_is_asked(cluster, page):
    opened(page, cluster, "/refused/", [])
    page.open(f"http://{cluster.endpoints()[0]}/console/#key=f")  # less than a byte
    two_refreshes(page)
    assert page.texts("#trouble") == ["etcdserver: key is not provided"]
    page.run("$('#search').requestSubmit()")
    assert page.texts("#trouble") == [""]
