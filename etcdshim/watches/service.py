"""The Watch service: one session per stream, one hub for all of them."""

from etcdshim.accounts.access import Access
from etcdshim.api.catch_up import catch_up
from etcdshim.api.header import Headers, check_call
from etcdshim.backend import Backend
from etcdshim.limits import Limits
from etcdshim.rpc.asgi import Stream
from etcdshim.watches.hub import Hub, Watchers
from etcdshim.watches.reader import Reader
from etcdshim.watches.session import WatchSession


class WatchService:
    __slots__ = ("_access", "_backend", "_headers", "_hub", "_limits", "_reader")

    def __init__(self, backend: Backend, limits: Limits, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._limits = limits
        self._headers = headers
        self._hub = Hub(backend, headers)
        self._reader = Reader(backend, self._hub, limits)

    async def watch(self, stream: Stream) -> None:
        """See WatchSession.run."""
        check_call(stream, self._backend)
        if not self._hub.is_listening:  # or a watch from now on would be told of the past
            await catch_up(self._backend)
        session = WatchSession(
            stream,
            self._backend,
            self._hub,
            self._limits,
            self._headers,
            self._access,
            self._reader,
        )
        await session.run()

    def count(self) -> Watchers:
        return self._hub.count()

    def close(self) -> None:
        """End all streams with `etcdserver: server stopped`."""
        self._hub.close()
