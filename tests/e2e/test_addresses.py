"""A member starts on machines whose addresses are not the usual ones: namespaces of its own."""

import subprocess

import pytest

from tests.e2e.serving import CLEAN, ROOT, command
from tests.processes import running

pytestmark = [pytest.mark.process, pytest.mark.slow]


def assert_starts(set_up: str, flags: list[str]) -> None:
    script = f'ip link set lo up; {set_up}; exec "$@"'
    machine = ["env", "unshare", "--net", "--mount", "sh", "-ec", script, "sh"]
    if subprocess.run([*machine, "true"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("namespaces are not permitted, or have no IPv6")
    words = [*machine, *command(flags)]
    with running(words, cwd=ROOT, env=CLEAN, stderr=subprocess.PIPE, text=True) as process:
        for line in process.stderr:
            if "ready to serve client requests" in line:
                return
        pytest.fail(line)


def test_the_defaults_work_where_localhost_is_also_an_address_that_is_not_there(tmp_path) -> None:
    """As in a container that has no IPv6, but the usual /etc/hosts."""
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n")
    set_up = f"echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6; mount --bind '{hosts}' /etc/hosts"
    assert_starts(set_up, [f"--data-dir={tmp_path / 'data'}"])


def test_a_link_local_address_keeps_its_interface(tmp_path) -> None:
    flags = [
        f"--data-dir={tmp_path / 'data'}",
        "--listen-peer-urls=http://[fe80::5%lo]:2380",
        "--listen-client-urls=http://[fe80::5%lo]:2379",
        "--advertise-client-urls=http://[fe80::5%lo]:2379",
    ]
    assert_starts("ip address add fe80::5/64 dev lo nodad", flags)
