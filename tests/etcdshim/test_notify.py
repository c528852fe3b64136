"""What a service manager gets, and that nothing it does wrong stops a node."""

import os
import socket

import pytest

from etcdshim.monitoring.systemd import notify


@pytest.mark.parametrize("name", ["@racos-test-{pid}", "{directory}/socket"])
def test_lines_reach_the_socket(tmp_path, monkeypatch, name) -> None:
    address = name.format(pid=os.getpid(), directory=tmp_path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address.replace("@", "\0", 1))
        manager.settimeout(5)
        monkeypatch.setenv("NOTIFY_SOCKET", address)
        notify("READY=1", "STATUS=well")
        assert manager.recv(100) == b"READY=1\nSTATUS=well"


def test_a_manager_that_is_gone_is_only_logged(tmp_path, monkeypatch, caplog) -> None:
    notify("READY=1")
    assert caplog.text == ""
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "gone"))
    notify("READY=1")
    assert "notify.failed" in caplog.text
