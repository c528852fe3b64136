"""Requests and answers of HTTP/1.1 as bytes, against what h11 makes of the same."""

import random

import h11
import pytest

from etcdshim.http2.http1_answer import Answer
from etcdshim.http2.http1_requests import BadRequest, Mark, Request, Requests

# With a body of as many bytes as the number says; the first ones come most often.
HEADS = [
    b"POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nAuthorization: a\r\n\r\n",
    b"POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nAuthorization: b\r\n\r\n",
    b"POST /v3/kv/range HTTP/1.1\r\nhost: h\r\ncontent-length: %d\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 00%d\r\nUpgrade: h2c\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nContent-Length: 5\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n 1\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nTransfer-Encoding: chunked\r\n\r\n"
    b"2\r\nab\r\n0\r\n\r\n",
    b"GET /a HTTP/1.1\nHost: h\n\nPOST /b HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: h\r\nCONTENT-LENGTH:%d\r\n\r\n",
]


def drawn(chance):
    heads = [HEADS[0], *chance.sample(HEADS, 2)]
    sent = b""
    for head in chance.choices(heads, k=8):
        size = chance.choice((0, 5, 5, 5, 70))
        body = b"" if b"chunked" in head else (b"\r\n\r\n" + chance.randbytes(size))[:size]
        sent += head % size + body
    return sent if chance.random() < 0.8 else sent[: chance.randrange(len(sent))]


def by_h11(sent):
    found = []
    while sent:
        reader = h11.Connection(h11.SERVER)
        reader.receive_data(sent)
        reader.receive_data(b"")
        try:
            request, body = reader.next_event(), b""
            while isinstance(event := reader.next_event(), h11.Data):
                body += event.data
        except h11.RemoteProtocolError:
            return [*found, "refused"]
        headers = tuple([each for each in request.headers if each[0] != b"content-length"])
        found.append((request.target, headers, body))
        sent = reader.trailing_data[0]
    return found


def by_us(parts):
    requests, found = Requests(), []
    for part in [*parts, b""]:
        requests.feed(part)
        try:
            while (event := requests.next_event()) not in (None, Mark.CLOSED):
                if isinstance(event, Request):
                    request, body = event, b""
                elif event is Mark.END:
                    found.append((request.raw_path, request.headers, body))
                else:
                    body += event
        except BadRequest:
            return [*found, "refused"]
    return found


@pytest.mark.parametrize("seed", range(10))
def test_a_head_that_comes_again_means_what_it_would_the_first_time(seed):
    chance = random.Random(seed)
    for _ in range(60):
        sent = drawn(chance)
        cuts = sorted(chance.sample(range(1, len(sent) + 2), min(len(sent), chance.choice((0, 9)))))
        parts = [sent[a:b] for a, b in zip([0, *cuts], [*cuts, None], strict=True)]
        assert by_us(filter(None, parts)) == by_h11(sent), sent


@pytest.mark.parametrize("step", [1, 1000])
@pytest.mark.parametrize("line", [b"\r\n", b"\n", b"\r\n\r\n"])
def test_empty_lines_behind_a_body_are_passed_over(line, step):
    sent = (HEADS[2] % 2 + b"\r\n" + line) * 3
    parts = [sent[at : at + step] for at in range(0, len(sent), step)]
    assert by_us(parts) == [(b"/v3/kv/range", ((b"host", b"h"),), b"\r\n")] * 3


@pytest.mark.parametrize(
    ("target", "path", "query", "host"),
    [
        (b"http://a:2379/health?b=/c", "/health", b"b=/c", b"a:2379"),
        (b"HTTPS://me@[::1]/a%20b", "/a b", b"", b"[::1]"),
        (b"http://a?b", "/", b"b", b"a"),
        (b"/http://a/b", "/http://a/b", b"", b"h"),
        (b"//a/b", "//a/b", b"", b"h"),
    ],
)
def test_a_target_may_be_a_whole_url_whose_host_counts(target, path, query, host):
    requests = Requests()
    requests.feed(b"GET %b HTTP/1.1\r\nHost: h\r\n\r\n" % target)
    request = requests.next_event()
    assert (request.path, request.query, request.headers) == (path, query, ((b"host", host),))


@pytest.fixture
def made(monkeypatch):
    """One entry for each head that h11 reads."""
    made, connection = [], h11.Connection
    monkeypatch.setattr(h11, "Connection", lambda *a, **k: made.append(1) or connection(*a, **k))
    return made


def test_not_every_head_is_kept(made):
    heads = [b"POST /%d HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n" % i for i in range(100)]
    assert len(by_us([*heads, heads[0]])) == len(made) == 101


def test_h11_is_asked_once_for_heads_that_differ_in_their_length(made):
    assert len(by_us([HEADS[0] % size + bytes(size) for size in range(50)])) == 50
    assert len(made) == 1


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("may_chunk", [True, False])
@pytest.mark.parametrize("headers", [[], [(b"content-length", b"20")]])
def test_a_client_reads_the_body_that_was_given(method, may_chunk, headers):
    answer = Answer(200, headers, to_head=method == "HEAD", may_chunk=may_chunk)
    parts = [answer.body(part, is_all=False) for part in (b"", b"a" * 17, b"")]
    client = h11.Connection(h11.CLIENT)
    client.send(h11.Request(method=method, target="/", headers=[("host", "h")]))
    client.receive_data(b"".join([answer.head, *parts, answer.body(b"end", is_all=True)]))
    assert answer.is_last == (not headers and not may_chunk)
    if answer.is_last:
        client.receive_data(b"")
    assert client.next_event().status_code == 200
    body = b""
    while isinstance(event := client.next_event(), h11.Data):
        body += event.data
    assert isinstance(event, h11.EndOfMessage)
    assert (body, client.trailing_data[0]) == (b"" if method == "HEAD" else b"a" * 17 + b"end", b"")


@pytest.mark.parametrize(
    "header", [(b"a", b"1\r\nb: 2"), (b"a", b"1\nb: 2"), (b"a", b"1\rb"), (b"a b", b"1")]
)
def test_a_header_stays_one(header):
    with pytest.raises(ValueError, match="cannot be sent"):
        Answer(200, [header])


@pytest.mark.parametrize("body", [b"12", b"1234"])
def test_a_body_is_as_long_as_its_head_says(body):
    with pytest.raises(ValueError, match="not as long"):
        Answer(200, [(b"content-length", b"3")]).body(body, is_all=True)


@pytest.mark.parametrize("status", [204, 304])
def test_some_answers_have_no_body(status):
    answer = Answer(status, [])
    assert (answer.head.count(b"\r\n"), answer.body(b"x", is_all=True)) == (2, b"")
