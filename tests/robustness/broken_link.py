"""`python -m tests.robustness.broken_link put:256:100`: `racos bench` while two members are apart.

Both reach all others, and all have clients. Neither of them is etcd's leader. Racos and etcd run
side by side in network namespaces, and take turns under each workload; medians of three.
"""

import argparse
import http.client
import time
from contextlib import ExitStack

import pytest

from cluster.find import NotFound, find_program
from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from tests.robustness.distant_load import compare, measure
from tests.robustness.networks import Networked

SETTLE_SECONDS = 10.0  # until the connections are given up, and detours are there


class _Loaded(Networked):
    """With clients on the switch: the benchmark speaks TCP alone."""

    def __init__(self, n, **options):
        super().__init__(n, 1, [f"--quota-backend-bytes={8 << 30}"], **options)
        self._switch.ip("addr add 10.0.0.254/24 dev br0")

    def endpoint(self, name):
        return f"10.0.0.{self.names.index(name) + 1}:2379"

    def _client_url(self, node):
        return f"http://{self.endpoint(node.name)}"

    def _connect(self, node):
        connection = http.client.HTTPConnection(self.endpoint(node.name), timeout=2.0)
        connect = connection.connect
        connection.connect = lambda: self._switch.within(connect)
        return connection

    def break_link(self):
        followers = [name for name in self.names if not self.figure(name, "etcd_server_is_leader")]
        self.separate(*followers[:2])

    def measure(self, workload):
        return measure(self, workload, self._switch.prefix)


class Racos(_Loaded, LocalCluster):
    pass


class Etcd(_Loaded, EtcdCluster):
    pass


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("workloads", nargs="+", help="as for racos bench compare")
    parser.add_argument("--etcd", metavar="FILE", help="else the first on the PATH")
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=3)
    options = parser.parse_args()
    with ExitStack() as stack:
        try:
            find_program("etcd", options.etcd)
            clusters = [stack.enter_context(Racos(options.nodes))]
            clusters.append(stack.enter_context(Etcd(options.nodes, etcd=options.etcd)))
        except (NotFound, pytest.skip.Exception) as error:
            raise SystemExit(str(error)) from None
        for cluster in clusters:
            cluster.break_link()
        time.sleep(SETTLE_SECONDS)
        compare(clusters, options.workloads, _Loaded.measure)


if __name__ == "__main__":
    main()
