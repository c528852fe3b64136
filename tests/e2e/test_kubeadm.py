"""kubeadm, with the patch of the manual, makes control planes on Racos, and takes them away."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from tests.e2e.kubeadm import KUBEADM, Host
from tests.e2e.kubernetes import API_SERVER, wait
from tests.e2e.test_kubernetes import by_name, secret
from tests.robustness.networks import Namespace

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(not (KUBEADM and API_SERVER), reason="kubeadm is not installed"),
]

SECRETS = "/api/v1/namespaces/default/secrets"


@pytest.fixture
def hosts(tmp_path) -> Iterator[list[Host]]:
    with ExitStack() as stack:
        try:
            switch = stack.enter_context(closing(Namespace()))
        except OSError as error:
            pytest.skip(str(error))
        switch.ip("link add br0 type bridge")
        switch.ip("link set br0 up")
        yield [Host(stack, tmp_path, switch, number) for number in (1, 2, 3)]


def have_votes(hosts: list[Host]) -> bool:
    wanted = {f"racos_voters {len(hosts)}.0", "racos_votes 1.0", "racos_values_to_recode 0.0"}
    return all(
        host.passes_probes() and wanted <= set(host.monitor("/metrics").splitlines())
        for host in hosts
    )


def test_three_control_planes_come_one_by_one_and_two_go(hosts):
    first, made = hosts[0], []

    def write() -> None:
        made.append(json.loads(first.call("POST", SECRETS, secret(f"s{len(made)}", 6000))))

    first.init()
    for count in (2, 3):
        write()
        hosts[count - 1].join(first)
        write()
        wait(lambda count=count: have_votes(hosts[:count]), f"{count} votes")
    hosts[1].processes["etcd"].end()
    write()
    hosts[1].processes["etcd"].start()
    wait(lambda: have_votes(hosts), "the member that was killed")
    for host in (hosts[2], hosts[1]):
        assert "Updated etcd member list" in host.kubeadm("reset phase remove-etcd-member -v 2")
        host.processes["etcd"].wait()
        write()
    wait(lambda: have_votes(hosts[:1]), "one vote")
    # Without the API server's cache.
    first.processes["kube-apiserver"].end()
    first.processes["kube-apiserver"].start()
    wait(first.is_ready, "the API server")
    assert by_name(json.loads(first.call("GET", SECRETS))["items"]) == by_name(made)
