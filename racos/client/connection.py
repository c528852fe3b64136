"""Connections to the members: one is used until it fails, then the next.

Nothing is sent on a connection that does not stand, so `Unsent` needs no reading of error texts.
"""

import asyncio
import re
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import grpc
import grpc.aio
from google.protobuf.message import Message

from etcdshim.pb import election_pb2_grpc, lock_pb2_grpc, rpc_pb2, rpc_pb2_grpc
from racos.client.calls import NoAnswer, Rejected, Unsent
from racos.endpoints import target_of
from racos.tls.client import ClientTls

_OPTIONS: list[tuple[str, int]] = [
    ("grpc.enable_retries", 0),  # who sends a request again is decided here alone
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.min_reconnect_backoff_ms", 1000),  # also how long a connection may take to be made
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_timeout_ms", 3000),  # until sent data is confirmed
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
]
_STUBS = (
    rpc_pb2_grpc.KVStub,
    rpc_pb2_grpc.LeaseStub,
    rpc_pb2_grpc.WatchStub,
    rpc_pb2_grpc.AuthStub,
    lock_pb2_grpc.LockStub,
    election_pb2_grpc.ElectionStub,
)
# With one of these codes and a text of etcd's, a request was refused before anything changed.
_REFUSALS = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.FAILED_PRECONDITION,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
    }
)
_OF_A_MEMBER = ("etcdserver: ", "grpc: received message larger than max")
_DRAIN_SECONDS = 0.01
_COMPLAINT_SECONDS = 0.1
_BEFORE_REASON = re.compile(r".*last error: \w+: (ipv[46]:\S+: )?", re.DOTALL)
_STATUS = re.compile(r"rpc error: code = (?P<code>\w+) desc = (?P<text>.*)", re.DOTALL)
_BUSY = "etcdserver: too many requests"
_OPEN_TO_ALL = "etcdserver: authentication is not enabled"
_OLD_TOKENS = frozenset(
    {"etcdserver: invalid auth token", "etcdserver: revision of auth store is old"}
)


class Member:
    """One endpoint. Make it where the event loop runs."""

    __slots__ = ("_channel", "_methods", "endpoint", "url")

    def __init__(self, endpoint: str, tls: ClientTls) -> None:
        self.endpoint = endpoint
        self.url = tls.url(endpoint)
        target = target_of(self.url)
        options = [*_OPTIONS, *target.options]
        if target.is_secure:
            credentials = grpc.ssl_channel_credentials(*tls.pem())
            self._channel = grpc.aio.secure_channel(target.name, credentials, options=options)
        else:
            self._channel = grpc.aio.insecure_channel(target.name, options=options)
        self._methods: dict[str, Any] = {}
        for stub in _STUBS:
            self._methods.update(vars(stub(self._channel)))

    def method(self, name: str) -> Any:
        return self._methods[name]

    async def is_connected(self, seconds: float) -> bool:
        """Whether the connection stands, or can be made in time."""
        ready = grpc.ChannelConnectivity.READY
        state = self._channel.get_state(try_to_connect=True)
        if state is ready:
            return True
        try:
            async with asyncio.timeout(seconds):
                while state is not ready:
                    if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                        return False  # it goes on trying by itself
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
        except TimeoutError:
            return False
        return True

    async def complaint(self) -> str:
        """Why there is no connection. gRPC tells it to requests alone, which it then does not send;
        in case it does, this one only reads."""
        request = rpc_pb2.RangeRequest(key=b"\0", count_only=True, limit=1)
        reason = ""
        try:
            await self.method("Range")(request, timeout=_COMPLAINT_SECONDS)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE:
                reason = _BEFORE_REASON.sub("", error.details() or "")
        return f"{self.endpoint}: {reason or 'no connection in time'}"

    async def close(self) -> None:
        await self._channel.close(None)


class Stream:
    """Requests and answers, as one user."""

    __slots__ = ("_call", "token")

    def __init__(self, call: Any, token: str) -> None:
        self._call = call
        self.token = token

    async def write(self, request: Message) -> None:
        await self._call.write(request)

    async def read(self) -> Any:
        """The next answer. Raises NoAnswer when the member has ended the stream."""
        answer = await self._call.read()
        if not isinstance(answer, Message):
            raise NoAnswer("the member ended the stream")
        return answer


class Connection:
    """`Calls` to real members, as one user if `user` says NAME:PASSWORD."""

    def __init__(
        self, endpoints: Sequence[str], tls: ClientTls, user: str, connect_seconds: float
    ) -> None:
        if not endpoints:
            raise ValueError("no endpoints")
        self._members = [Member(endpoint, tls) for endpoint in endpoints]
        self._tls = tls
        self._user = user
        self._connect_seconds = connect_seconds
        self._token = ""
        self._logging_in = asyncio.Lock()

    async def close(self) -> None:
        for member in self._members:
            await member.close()
        # gRPC ends cancelled calls a moment later, in a thread, and cannot be asked whether it has.
        # If this loop is closed by then, the next one in the process logs a traceback.
        await asyncio.sleep(_DRAIN_SECONDS)

    async def call(self, method: str, request: Message, seconds: float) -> Any:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        is_renewed = False  # the token
        while True:
            member = await self._connected(deadline - loop.time())
            token = await self._logged_in(member, deadline - loop.time())
            left = deadline - loop.time()
            if left <= 0:
                raise Unsent("no time left")
            try:
                return await member.method(method)(request, timeout=left, metadata=_shown(token))
            except grpc.aio.AioRpcError as error:
                failure = self._reason(member, error)
            is_refused = isinstance(failure, Rejected)
            if is_renewed or not is_refused or not self._is_outdated(token, str(failure)):
                raise failure
            is_renewed = True

    @asynccontextmanager
    async def stream(self, method: str, seconds: float) -> AsyncIterator[Stream]:
        """A stream of requests and answers; `seconds` are for the connection. What breaks it is
        raised as of `call`."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        member = await self._connected(seconds)
        token = await self._logged_in(member, deadline - loop.time())
        metadata = (*_shown(token), ("hasleader", "true"))  # ended when the member is cut off
        stream = member.method(method)(metadata=metadata)
        try:
            yield Stream(stream, token)
        except grpc.aio.AioRpcError as error:
            failure = self._reason(member, error)
            if self._is_outdated(token, str(failure)):
                raise NoAnswer(str(failure)) from None
            raise failure from None
        except TimeoutError:
            self._leave(member)
            raise NoAnswer(f"{member.endpoint} is silent") from None
        finally:
            stream.cancel()

    def leave_after(self, seconds: float) -> asyncio.TimerHandle:
        """Unless this is cancelled, new calls then go to the next member; those under way go on."""
        return asyncio.get_running_loop().call_later(seconds, self._leave, self._members[0])

    async def token(self, seconds: float) -> str:
        """A new one, for plain HTTP; "" where nobody is asked who calls. Raises as `call`."""
        if not self._user:
            return ""
        self._token = ""
        deadline = asyncio.get_running_loop().time() + seconds
        member = await self._connected(seconds)
        return await self._logged_in(member, deadline - asyncio.get_running_loop().time())

    def urls(self) -> list[tuple[str, ssl.SSLContext | None]]:
        """Where each member has plain HTTP, and how to connect to it."""
        secure = self._tls.context() if any("https" in each.url for each in self._members) else None
        return [
            (each.url, secure if each.url.startswith("https:") else None) for each in self._members
        ]

    def explain(self, token: str, reason: str) -> Exception:
        """Why a member ended a watch with a reason in its answer."""
        status = _STATUS.fullmatch(reason)
        if status is None or status["code"] in ("InvalidArgument", "PermissionDenied"):
            return Rejected(reason)
        self._is_outdated(token, status["text"])
        return NoAnswer(reason)

    def _is_outdated(self, token: str, text: str) -> bool:
        """Whether a call was refused for its token only, and another one is to be had."""
        if not token or text not in _OLD_TOKENS:
            return False
        if self._token == token:
            self._token = ""
        return True

    async def _connected(self, seconds: float) -> Member:
        """The first member, from the present one on, that can be reached."""
        members = list(self._members)
        deadline = asyncio.get_running_loop().time() + seconds
        for member in members:
            left = deadline - asyncio.get_running_loop().time()
            if left > 0 and await member.is_connected(min(left, self._connect_seconds)):
                return member
            self._leave(member)
        raise Unsent("; ".join(await asyncio.gather(*(each.complaint() for each in members))))

    def _leave(self, member: Member) -> None:
        """Use it last from now on; others may have left it already."""
        if self._members[0] is member:
            self._members.append(self._members.pop(0))

    async def _logged_in(self, member: Member, seconds: float) -> str:
        if self._token or not self._user:
            return self._token
        try:
            async with asyncio.timeout(seconds), self._logging_in:
                # Whoever comes while somebody does it needs not do it again.
                self._token = self._token or await self._log_in(member)
                return self._token
        except TimeoutError:
            self._leave(member)
            raise Unsent(f"{member.endpoint}: no login in time") from None

    async def _log_in(self, member: Member) -> str:
        name, _, password = self._user.partition(":")
        request = rpc_pb2.AuthenticateRequest(name=name, password=password)
        try:
            return str((await member.method("Authenticate")(request)).token)
        except grpc.aio.AioRpcError as error:
            failure = self._reason(member, error)
            if str(failure) == _OPEN_TO_ALL:
                return ""
            # What was asked for has not been sent, whatever became of this call.
            raise (failure if isinstance(failure, Rejected) else Unsent(str(failure))) from None

    def _reason(self, member: Member, error: grpc.aio.AioRpcError) -> Exception:
        code, text = error.code(), error.details() or ""
        if code in _REFUSALS and text.startswith(_OF_A_MEMBER):
            if text != _BUSY:
                return Rejected(text)
            self._leave(member)
            return Unsent(text)
        self._leave(member)
        return NoAnswer(f"{member.endpoint}: {text or code.name}")


def _shown(token: str) -> tuple[tuple[str, str], ...]:
    return (("token", token),) if token else ()
