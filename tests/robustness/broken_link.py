"""`python -m tests.robustness.broken_link put:256:100`: `racos bench` while two members are apart.

Both reach all others, and all have clients. Neither of them is etcd's leader. Racos and etcd run
side by side in network namespaces, and take turns under each workload; medians of three.

With `--flap` one member instead loses all its links for 0.1 to 1 s, again and again, with pauses of
the same length. It has no clients, and is not etcd's leader.
"""

import argparse
import http.client
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from cluster.find import NotFound, find_program
from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from tests.robustness.distant_load import compare, measure
from tests.robustness.networks import Networked

SETTLE_SECONDS = 10.0  # until the connections are given up, and detours are there
FLAPPING_SECONDS = 12  # of a run: about ten interruptions


class _Loaded(Networked):
    """With clients on the switch: the benchmark speaks TCP alone."""

    flapping = None  # a name

    def __init__(self, n, **options):
        super().__init__(n, 1, [f"--quota-backend-bytes={8 << 30}"], **options)
        self._switch.ip("addr add 10.0.0.254/24 dev br0")
        # Else it has that of a port, and changes it when the port is taken out.
        self._switch.ip("link set br0 address 02:00:00:00:00:fe")

    def endpoint(self, name):
        return f"10.0.0.{self.names.index(name) + 1}:2379"

    def endpoints(self):
        return [self.endpoint(name) for name in self.names if name != self.flapping]

    def _client_url(self, node):
        return f"http://{self.endpoint(node.name)}"

    def _connect(self, node):
        connection = http.client.HTTPConnection(self.endpoint(node.name), timeout=2.0)
        connect = connection.connect
        connection.connect = lambda: self._switch.within(connect)
        return connection

    def break_link(self, flaps):
        followers = [name for name in self.names if not self.figure(name, "etcd_server_is_leader")]
        if flaps:
            self.flapping = followers[0]
        else:
            self.separate(*followers[:2])

    def measure(self, workload):
        if self.flapping is None:
            return measure(self, workload, self._switch.prefix)
        ended = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            flaps = pool.submit(self._flap, ended)
            try:
                return measure(self, workload, self._switch.prefix, FLAPPING_SECONDS)
            finally:
                ended.set()
                flaps.result()
                time.sleep(SETTLE_SECONDS / 2)  # it catches up, not in the other system's run

    def _flap(self, ended):
        chance = random.Random(1)
        while not ended.wait(chance.uniform(0.1, 1)):
            self.interrupt(self.flapping, chance.uniform(0.1, 1))


class Racos(_Loaded, LocalCluster):
    pass


class Etcd(_Loaded, EtcdCluster):
    pass


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("workloads", nargs="+", help="as for racos bench compare")
    parser.add_argument("--etcd", metavar="FILE", help="else the first on the PATH")
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=3)
    parser.add_argument("--flap", action="store_true", help="one member's links come and go")
    options = parser.parse_args()
    with ExitStack() as stack:
        try:
            find_program("etcd", options.etcd)
            clusters = [stack.enter_context(Racos(options.nodes))]
            clusters.append(stack.enter_context(Etcd(options.nodes, etcd=options.etcd)))
        except (NotFound, pytest.skip.Exception) as error:
            raise SystemExit(str(error)) from None
        for cluster in clusters:
            cluster.break_link(options.flap)
        time.sleep(SETTLE_SECONDS)
        compare(clusters, options.workloads, _Loaded.measure)


if __name__ == "__main__":
    main()
