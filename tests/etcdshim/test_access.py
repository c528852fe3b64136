"""Under which names plain HTTP may be asked."""

from typing import Any

import pytest

from etcdshim.monitoring.access import guarded


async def ask(hosts: str, host: str, scheme: str = "http") -> tuple[int, str]:
    """Status and body of an application that says `well`."""
    sent: list[dict[str, Any]] = []

    async def app(scope, receive, send) -> None:  # noqa: ARG001
        await send({"type": "http.response.start", "status": 200, "headers": [(b"a", b"b")]})
        await send({"type": "http.response.body", "body": b"well", "more_body": False})

    async def send(event) -> None:
        sent.append(event)

    scope = {
        "type": "http",
        "method": "GET",
        "scheme": scheme,
        "headers": [(b"host", host.encode())],
    }
    await guarded(app, hosts.split())(scope, None, send)
    return sent[0]["status"], sent[1]["body"].decode()


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("a.example", 200),
        ("A.example:2379", 200),
        ("[::1]:2379", 200),
        ("[::1]", 200),
        ("evil.example", 421),
        ("a.example.evil", 421),
        ("a.example:2379:1", 421),
        ("", 421),
    ],
)
async def test_only_known_hosts_are_served(host: str, status: int) -> None:
    told = await ask("a.example ::1", host)
    assert told[0] == status
    if status == 421:
        assert "the Host header was unrecognized" in told[1]


async def test_a_host_is_not_asked_for_under_tls() -> None:
    assert (await ask("a.example", "b", "https"))[0] == 200
