"""Calls to members, with etcdctl's options for certificates."""

from typing import TYPE_CHECKING, Annotated, Final, cast

import typer

from racos.endpoints import target_of
from racos.tls.client import CACERT, CERT, KEY, ClientTls
from racos.tls.pem import TlsFileError

from .spec import ClusterError

if TYPE_CHECKING:
    import grpc


CaCert = Annotated[str, typer.Option(envvar=CACERT, help="As for etcdctl.")]
Cert = Annotated[str, typer.Option(envvar=CERT, help="As for etcdctl.")]
CertKey = Annotated[str, typer.Option("--key", envvar=KEY, help="As for etcdctl.")]
User = Annotated[
    str, typer.Option(help="NAME or NAME:PASSWORD, if the cluster asks.", envvar="ETCDCTL_USER")
]
Password = Annotated[str, typer.Option(help="As for etcdctl.", envvar="ETCDCTL_PASSWORD")]


ACCOUNT: Final = ("ETCDCTL_USER", "ETCDCTL_PASSWORD")
_LOGIN_SECONDS: Final = 30.0
_OPTIONS: Final = (
    ("grpc.keepalive_timeout_ms", 20_000),  # until sent data is confirmed
    # Else a stream has a thread, and an interrupt while it starts leaves `close` waiting for ever.
    ("SingleThreadedUnaryStream", 1),
)


def channel(endpoint: str, tls: ClientTls) -> grpc.Channel:
    import grpc

    try:
        target = target_of(tls.url(endpoint))
        options = (*_OPTIONS, *target.options)
        if not target.is_secure:
            return grpc.insecure_channel(target.name, options)
        credentials = grpc.ssl_channel_credentials(*tls.pem())
    except (TlsFileError, ValueError) as error:
        raise ClusterError(str(error)) from None
    return grpc.secure_channel(target.name, credentials, options)


def caller(user: str, password: str) -> str:
    """NAME:PASSWORD, of what etcdctl's two options say; nothing without a user."""
    return f"{user}:{password}" if user and ":" not in user else user


def log_in(channel: grpc.Channel, user: str) -> tuple[tuple[str, str], ...]:
    """The metadata of calls by this user, given as NAME:PASSWORD; none if there is no user, or
    the cluster asks for none."""
    import grpc

    from etcdshim.pb import rpc_pb2, rpc_pb2_grpc

    if not user:
        return ()
    name, _, password = user.partition(":")
    stub = rpc_pb2_grpc.AuthStub(channel)  # type: ignore[no-untyped-call]
    request = rpc_pb2.AuthenticateRequest(name=name, password=password)
    try:
        return (("token", stub.Authenticate(request, timeout=_LOGIN_SECONDS).token),)
    except grpc.RpcError as error:
        if cast("grpc.Call", error).details() != "etcdserver: authentication is not enabled":
            raise
        return ()
