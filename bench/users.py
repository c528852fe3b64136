"""A cluster that asks callers who they are, and the token that the load's clients show it."""

import asyncio
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from google.protobuf.message import Message

from etcdshim.pb import auth_pb2
from etcdshim.pb import rpc_pb2 as pb

from .h2 import TOKEN_VARIABLE
from .probe import ask

_USER: Final = "bench"  # not root, whose permissions nobody looks at
_ROOT: Final = "root"


class Tokens(NamedTuple):
    user: str  # who may read and write all keys
    root: str


@contextmanager
def logged_in(endpoint: str) -> Iterator[None]:
    """Users are turned on, for good. Clients, those in other processes too, show a token of one who
    may read and write all keys. Raises ConnectionError or TimeoutError."""
    os.environ[TOKEN_VARIABLE] = asyncio.run(turn_on(endpoint)).user
    try:
        yield
    finally:
        del os.environ[TOKEN_VARIABLE]


async def turn_on(endpoint: str) -> Tokens:
    """Make two users, and have the cluster ask for them. Raises as `logged_in`."""

    async def call(method: str, request: Message) -> bytes:
        return await ask(endpoint, f"/etcdserverpb.Auth/{method}", request.SerializeToString())

    password = secrets.token_hex()
    for name in (_ROOT, _USER):
        await call("UserAdd", pb.AuthUserAddRequest(name=name, password=password))
        await call("RoleAdd", pb.AuthRoleAddRequest(name=name))
        await call("UserGrantRole", pb.AuthUserGrantRoleRequest(user=name, role=name))
    everything = auth_pb2.Permission(
        permType=auth_pb2.Permission.READWRITE, key=b"\0", range_end=b"\0"
    )
    grant = pb.AuthRoleGrantPermissionRequest(name=_USER, perm=everything)
    await call("RoleGrantPermission", grant)
    await call("AuthEnable", pb.AuthEnableRequest())
    logins = [pb.AuthenticateRequest(name=name, password=password) for name in (_USER, _ROOT)]
    answers = [await call("Authenticate", login) for login in logins]
    return Tokens(*[pb.AuthenticateResponse.FromString(answer).token for answer in answers])
