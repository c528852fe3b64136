"""`python -m tests.robustness.distant_load put:256:100`: `racos bench` between distant members.

Racos and etcd run side by side, and take turns under each workload; medians of three.
"""

import argparse
import json
import subprocess
import sys
import time
from contextlib import ExitStack
from statistics import median

from cluster.find import NotFound, find_program
from racos.core.trips import AGAIN_SECONDS, SAMPLES
from tests.robustness.links import DistantCluster, DistantEtcd


def measure(cluster, workload, prefix=(), seconds=3):
    words = [*prefix, sys.executable, "-m", "cluster.cli", "bench", "compare"]
    words += ["--workload", workload]
    words += ["--endpoints", ",".join(cluster.endpoints()), "--output", "json"]
    words += ["--repetitions", "1", "--seconds", str(seconds), "--warm-up", "2"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
    if done.returncode:
        raise SystemExit(done.stderr)
    (found,) = json.loads(done.stdout)["summaries"]
    if found["errors"]:
        raise SystemExit(f"{cluster.system}: {found['errors']}")
    return found["throughput_per_s"], found["latency_ms"]["p50"], found["latency_ms"]["p99"]


def compare(clusters, workloads, measure=measure):
    print(f"{'':36}{'ops/s':>9}{'p50, ms':>9}{'p99, ms':>9}")
    for workload in workloads:
        turns = [[measure(cluster, workload) for cluster in clusters] for _ in range(3)]
        for cluster, *runs in zip(clusters, *turns, strict=True):
            figures = "".join(f"{median(each):9.0f}" for each in zip(*runs, strict=True))
            print(f"{workload:30}{cluster.system:6}{figures}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("workloads", nargs="+", help="as for racos bench compare")
    parser.add_argument("--etcd", metavar="FILE", help="else the first on the PATH")
    parser.add_argument("--delay", type=float, default=20.0, help="ms each way between members")
    options = parser.parse_args()
    try:
        find_program("etcd", options.etcd)
    except NotFound as error:
        raise SystemExit(str(error)) from None
    with ExitStack() as stack:
        clusters = DistantCluster(), DistantEtcd(etcd=options.etcd)
        for cluster in clusters:
            stack.enter_context(cluster.connect((options.delay / 1000,)))
            stack.enter_context(cluster)
        time.sleep(SAMPLES * AGAIN_SECONDS)  # the members measure their distance
        compare(clusters, options.workloads)


if __name__ == "__main__":
    main()
