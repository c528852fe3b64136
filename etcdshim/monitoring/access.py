"""Under which names plain HTTP may be asked: etcd's `--host-whitelist`."""

from collections.abc import Collection
from http import HTTPStatus

from etcdshim.monitoring.answers import answer
from etcdshim.rpc.wire import AsgiApp, Receive, Scope, Send

__all__ = ["guarded", "http_is_elsewhere", "only"]

# etcd's answer to a host that is not known, word for word.
_REFUSAL = """
etcd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. etcd --host-whitelist "%s"

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

"""


def guarded(app: AsgiApp, hosts: Collection[str]) -> AsgiApp:
    """The application, for requests to one of these hosts if they come without TLS. `*` stands for
    all."""
    if "*" in hosts:
        return app

    async def checked(scope: Scope, receive: Receive, send: Send) -> None:
        headers: dict[bytes, bytes] = dict(reversed(scope["headers"]))
        host = _name_of(headers.get(b"host", b"").decode("latin-1"))
        if scope["scheme"] == "https" or host in hosts:
            await app(scope, receive, send)
            return
        await answer(send, HTTPStatus.MISDIRECTED_REQUEST, (_REFUSAL % host).encode("latin-1"))

    return checked


async def http_is_elsewhere(scope: Scope, receive: Receive, send: Send) -> None:  # noqa: ARG001
    """The client URLs with `--listen-client-http-urls`."""
    await answer(send, HTTPStatus.NOT_FOUND, b"only gRPC is served here\n")


def only(path: str, app: AsgiApp) -> AsgiApp:
    """As `http_is_elsewhere`, but for one path, which clients ask for beside gRPC."""

    async def chosen(scope: Scope, receive: Receive, send: Send) -> None:
        await (app if scope["path"] == path else http_is_elsewhere)(scope, receive, send)

    return chosen


def _name_of(host: str) -> str:
    """The header without the port, and an IPv6 address without brackets."""
    name, colon, port = host.lower().rpartition(":")
    return (name if colon and port.isdecimal() else host.lower()).strip("[]")
