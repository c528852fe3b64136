"""A container as Docker makes it: it has no IPv6, but its /etc/hosts knows localhost as ::1."""

import subprocess

import pytest

from tests.e2e.serving import CLEAN, ROOT, command
from tests.processes import running

pytestmark = [pytest.mark.process, pytest.mark.slow]

HOSTS = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n"
SET_UP = """
ip link set lo up
echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6
mount --bind "$0" /etc/hosts
exec "$@"
"""


def test_a_member_starts_with_the_default_addresses(tmp_path) -> None:
    hosts = tmp_path / "hosts"
    hosts.write_text(HOSTS)
    container = ["env", "unshare", "--net", "--mount", "sh", "-ec", SET_UP, hosts]
    if subprocess.run([*container, "true"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("namespaces are not permitted")
    words = [*container, *command([f"--data-dir={tmp_path / 'data'}"])]
    with running(words, cwd=ROOT, env=CLEAN, stderr=subprocess.PIPE, text=True) as process:
        for line in process.stderr:
            if "ready to serve client requests" in line:
                return
        pytest.fail(line)
