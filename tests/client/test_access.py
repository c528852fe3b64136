"""TLS, users, and members that come and go, on a cluster that asks who calls."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from cluster.commands import run
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2
from racos.client import Client, ClientTls, NotTaken, Refused, Settings
from racos.client.client import MARKERS
from racos.client.connection import Connection
from tests.e2e.backups import etcdctl

pytestmark = [pytest.mark.process, pytest.mark.slow]

ANN = "ann:pencil"


@pytest.fixture(scope="module")
def guarded() -> Iterator[LocalCluster]:
    """Ann may write keys that begin with app/, and markers."""
    with LocalCluster(3, tls=True) as running:
        tls = running.client_tls()
        common = (f"--endpoints={running.endpoints()[0]}", f"--cacert={tls.cacert}")
        own = (f"--cert={tls.cert}", f"--key={tls.key}")
        for line in (
            "user add root:secret",
            "user grant-role root root",
            f"user add {ANN}",
            "role add app",
            "role grant-permission app --prefix=true readwrite app/",
            f"role grant-permission app --prefix=true readwrite {MARKERS}",
            "user grant-role ann app",
            "auth enable",
        ):
            etcdctl(*common, *own, *line.split())
        yield running


async def test_a_user_does_what_it_may(guarded: LocalCluster) -> None:
    async with Client(guarded.endpoints(), tls=guarded.client_tls(), user=ANN) as client:
        done = await client.put("app/a", "1")
        found = await client.get("app/a")
        assert found is not None
        assert found.revision == done.revision
        with pytest.raises(Refused, match="etcdserver: permission denied"):
            await client.put("other", "1")
        async with client.lock("app/lock") as turn:
            await client.put("app/a", "2", only_if=[turn.held])


async def test_a_new_token_is_had_when_the_old_one_is_worth_nothing(guarded: LocalCluster) -> None:
    endpoints, tls = guarded.endpoints(), guarded.client_tls()
    async with Client(endpoints, tls=tls, user=ANN) as client:
        watching = client.watch("app/a", start=(await client.put("app/a", "1")).revision)
        assert (await anext(watching)).value == b"1"
        root = Connection(endpoints, tls, "", 1.0)
        name, password = ANN.split(":")
        request = rpc_pb2.AuthUserChangePasswordRequest(name=name, password=password)
        await root.call("UserChangePassword", request, 5.0)  # which ends all tokens of before
        await root.close()
        for member in guarded.names:  # so that the watch has to begin anew
            guarded.kill(member)
            guarded.start(member)
            await asyncio.to_thread(guarded.wait_ready)
        await client.put("app/a", "2")
        assert (await asyncio.wait_for(anext(watching), 10)).value == b"2"


async def test_a_watch_of_others_keys_is_refused(guarded: LocalCluster) -> None:
    async with Client(guarded.endpoints(), tls=guarded.client_tls(), user=ANN) as client:
        with pytest.raises(Refused, match="permission denied"):
            await anext(client.watch("other", start=1))


async def test_a_wrong_password_is_told(guarded: LocalCluster) -> None:
    async with Client(guarded.endpoints(), tls=guarded.client_tls(), user="ann:pen") as client:
        with pytest.raises(Refused, match="authentication failed"):
            await client.put("app/a", "1")


async def test_an_unknown_authority_is_not_trusted(guarded: LocalCluster) -> None:
    hasty = Settings(timeout=0.5)
    async with Client(guarded.endpoints(), tls=ClientTls(), settings=hasty) as client:
        with pytest.raises(NotTaken):
            await client.put("app/a", "1")


async def test_large_values_need_a_right_to_their_pieces(guarded: LocalCluster) -> None:
    endpoints, tls = guarded.endpoints(), guarded.client_tls()
    large = bytes(2 << 20)
    async with Client(endpoints, tls=tls, user=ANN) as client:
        await client.put("app/small", bytes(1 << 20))
        with pytest.raises(Refused, match="permission denied"):
            await client.put("app/large", large)
        grant = "role grant-permission app --prefix=true readwrite racos.client/values/app/"
        files = (f"--cacert={tls.cacert}", f"--cert={tls.cert}", f"--key={tls.key}")
        root = (f"--endpoints={endpoints[0]}", "--user=root:secret", *files)
        await asyncio.to_thread(etcdctl, *root, *grant.split())
        await client.put("app/large", large)
        found = await client.get("app/large")
        await asyncio.to_thread(etcdctl, *root, *grant.replace("app/", "").split())
        with pytest.raises(Refused, match="permission denied"):
            await client.upload("other").write(large)  # at once, not at the end
    assert found is not None
    assert found.value == large


def test_a_command_says_which_rights_are_missing(
    guarded: LocalCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    name, password = ANN.split(":")
    cacert, cert, key = guarded.client_tls()
    options = ("--endpoints", guarded.endpoints()[0], "--cacert", cacert, "--cert", cert)
    options = (*options, "--key", key, "--user", name, "--password", password)
    assert run(["get", "other", *options]) == 1
    assert "the user needs the right to 'other', and to" in capsys.readouterr().err


async def test_times_are_told_to_users(guarded: LocalCluster) -> None:
    endpoints, tls = guarded.endpoints(), guarded.client_tls()
    async with Client(endpoints, tls=tls, user=ANN) as client:
        done = await client.put("app/a", "1")
        with suppress(Refused):  # it is noted now, and was not at the time that this asks for
            await client.revision_at(datetime.now(UTC))
        assert (await client.revision_at(datetime.now(UTC))).revision >= done.revision
    async with Client(endpoints, tls=tls) as root:  # as its certificate says
        assert (await root.revision_at(datetime.now(UTC))).revision >= done.revision
