"""`racos get --as-of` on real members, also after a restart of all of them."""

from contextlib import suppress
from datetime import UTC, datetime

import pytest

from cluster.commands import run
from cluster.supervisor import LocalCluster
from racos.client import Refused, plain

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_a_value_as_it_was_at_a_time(capfd: pytest.CaptureFixture[str]) -> None:
    with LocalCluster(3) as cluster:
        with plain.Client(cluster.endpoints()) as client:
            old = client.put("color", "green")
            with suppress(Refused):  # it is noted now, and was not at the time that this asks for
                client.revision_at(datetime.now(UTC))
            between = datetime.now(UTC)
            client.revision_at(between)
            new = client.put("color", "blue")
            found = client.revision_at(between)
            assert found.revision == old.revision
            assert found.before.time <= between <= found.after.time
        cluster.stop_all()
        cluster.start_all()
        cluster.wait_ready()
        options = (f"--endpoints={','.join(cluster.endpoints())}", "--as-of")
        with plain.Client(cluster.endpoints()) as client:
            assert client.revision_at(between).revision == old.revision
            assert client.revision_at(datetime.now(UTC)).revision >= new.revision
            with pytest.raises(Refused, match="still to come"):
                client.revision_at("2100-01-01T00:00Z")
            with pytest.raises(ValueError, match="has no zone"):
                client.revision_at("2100-01-01T00:00")
        capfd.readouterr()
        assert run(["get", "color", *options, between.isoformat()]) == 0
        assert capfd.readouterr().out == "green"
        assert run(["get", "color", "--revision=2", *options, between.isoformat()]) == 1
        assert "not both" in capfd.readouterr().err
        assert run(["get", "color", *options, "2020-01-01T00:00Z"]) == 1
        assert "the first that is known here is revision" in capfd.readouterr().err
