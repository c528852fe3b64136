"""A member that hangs or is slow costs neither a lease nor more time than a call has."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest

from etcdshim.pb import rpc_pb2 as pb
from racos.client import Client, ClientTls
from racos.client.calls import Unsent
from racos.client.connection import Connection
from racos.client.lease import Lease
from racos.listeners import stop_listening
from tests.client import virtual
from tests.timing import assert_time

pytestmark = pytest.mark.slow

FOR_EVER = 60.0


class Link:
    """Passes requests on at once, and answers `delay` seconds late."""

    def __init__(self, address):
        self.delay = 0.0
        self.address = address
        self.writers = []

    async def serve(self, reader, writer):
        self.writers.append(writer)
        answers, server = await asyncio.open_connection(*self.address.rsplit(":", 1))
        self.writers.append(server)
        passing = (self.relay(reader, server, False), self.relay(answers, writer, True))
        await asyncio.gather(*passing, return_exceptions=True)

    async def relay(self, reader, writer, is_late):
        def write(data):
            if not writer.is_closing():
                writer.write(data)

        while data := await reader.read(1 << 16):
            asyncio.get_running_loop().call_later(is_late * self.delay, write, data)


@asynccontextmanager
async def linked(address):
    link = Link(address)
    async with await asyncio.start_server(link.serve, "127.0.0.1", 0) as server:
        try:
            yield link, f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        finally:
            await stop_listening([server])
            for writer in link.writers:
                writer.transport.abort()


def assert_kept(lease):
    assert_time(lease.ttl - lease.left, lease.ttl - 0.01, "seconds since a lease was renewed")


async def test_short_leases_are_renewed_by_the_next_member(address):
    async with (
        linked(address) as (link, first),
        Client([first, address]) as client,
        client.lease(3) as one,
        client.lease(3) as other,
    ):
        await client.put("kept", "", lease=one.id)
        link.delay = FOR_EVER
        await asyncio.sleep(3.2)
        assert_kept(one)
        assert_kept(other)
        assert await client.get("kept") is not None


async def test_a_late_renewal_counts(address):
    async with linked(address) as (link, only), Client(only) as client, client.lease(3) as lease:
        link.delay = 1.0
        await asyncio.sleep(3.2)
        assert_kept(lease)


async def test_a_short_lease_is_granted_by_the_next_member(address):
    async with linked(address) as (link, first), Client([first, address]) as client:
        await client.get("any")
        link.delay = FOR_EVER
        async with client.lease(2) as lease:
            assert_kept(lease)
            await client.put("granted", "", lease=lease.id)


async def test_waiting_for_the_login_of_others_is_part_of_a_try(address):
    async with linked(address) as (link, only):
        connection = Connection([only], ClientTls(), "ann:pencil", 5.0)
        await connection.token(5.0)
        link.delay = FOR_EVER
        begun = time.monotonic()
        calls = [connection.token(0.2) for _ in range(20)]
        failures = await asyncio.gather(*calls, return_exceptions=True)
        took = time.monotonic() - begun
        await connection.close()
    assert {type(each) for each in failures} == {Unsent}
    assert_time(took, 2.0, "seconds until calls of 0.2 s had ended")


async def test_a_login_that_hangs_goes_to_the_next_member(address):
    async with (
        linked(address) as (link, first),
        Client([first, address], user="ann:pencil") as client,
    ):
        await client.get("any")  # no token comes of it, as nobody is asked who calls
        link.delay = FOR_EVER
        assert await client.get("any") is None


class Scripted:
    """A connection whose renewals are each answered at a time, with a TTL."""

    def __init__(self, *answers):
        self.answers = iter(answers)

    async def call(self, *_):
        return pb.LeaseGrantResponse(TTL=3)

    def leave_after(self, _):
        return asyncio.Future()

    @asynccontextmanager
    async def stream(self, *_):
        yield self

    async def write(self, _):
        pass

    async def read(self):
        when, ttl = next(self.answers)
        await asyncio.sleep(when - asyncio.get_running_loop().time())
        return pb.LeaseKeepAliveResponse(TTL=ttl)


@pytest.mark.parametrize(("newer", "left"), [(0, 0.0), (3, 2.35)])
def test_an_overtaken_renewal_changes_nothing(newer, left):
    async def hold():
        # Asked for at 1.0 and 1.7.
        async with Lease(Scripted((2.3, 3), (2.25, newer)), 3, 2.0) as lease:
            await asyncio.sleep(2.35)
            return lease.left

    assert virtual.run(hold()) == pytest.approx(left)
