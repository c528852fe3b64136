"""`python -m tests.robustness.overload`: what a member answers when it is asked too much.

Calls of one kind come at a steady rate, whatever becomes of those before, and give up after a
while. Prints the answers per second of the last third, and the most memory that the member had.
"""

import argparse
import random
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import Message

from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import AuthStub
from tests.compat.endpoints import channel
from tests.robustness.waits import ALL, fill

ROOT = {"name": "root", "password": "of this run"}


def with_keys(endpoint: str) -> None:
    fill(endpoint, 20_000, 300)


def with_root(endpoint: str) -> None:
    with channel(endpoint) as connection:
        stub = AuthStub(connection)
        stub.UserAdd(pb.AuthUserAddRequest(**ROOT))
        stub.RoleAdd(pb.AuthRoleAddRequest(name="root"))
        stub.UserGrantRole(pb.AuthUserGrantRoleRequest(user="root", role="root"))
        stub.AuthEnable(pb.AuthEnableRequest())


class Case(NamedTuple):
    method: str
    request: Message
    rate: float  # calls per second; more than two cores can answer
    prepare: Callable[[str], None] = with_keys


PUTS = [{"request_put": {"key": b"bulk/%d" % number}} for number in range(128)]
VALUE = random.Random(1).randbytes(64 << 10)
CASES = {
    "lists of 20,000 keys": Case("KV/Range", pb.RangeRequest(**ALL), 60),
    "pages of 500 keys": Case("KV/Range", pb.RangeRequest(**ALL, limit=500), 2000),
    "transactions of 128 puts": Case("KV/Txn", pb.TxnRequest(success=PUTS), 800),
    "puts of 64 KiB": Case("KV/Put", pb.PutRequest(key=b"k", value=VALUE), 2000),
    "logins": Case("Auth/Authenticate", pb.AuthenticateRequest(**ROOT), 60, with_root),
}


def answered(endpoint: str, case: Case, seconds: float, timeout: float) -> float:
    """Per second, in the last third."""
    message, times = case.request.SerializeToString(), []
    with channel(endpoint) as connection:
        method = connection.unary_unary(f"/etcdserverpb.{case.method}", response_deserializer=len)
        begun = time.monotonic()
        for number in range(int(seconds * case.rate)):
            time.sleep(max(0, begun + number / case.rate - time.monotonic()))
            method.future(message, timeout=timeout).add_done_callback(
                lambda call: call.exception() or times.append(time.monotonic())
            )
        end = time.monotonic()
    third = (end - begun) / 3
    return sum(end - third <= each <= end for each in times) / third


def peak_megabytes(pid: int) -> int:
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) >> 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--timeout", type=float, default=2, help="seconds, of each call")
    parser.add_argument("--etcd", metavar="FILE", help="that stock etcd instead")
    options = parser.parse_args()
    for name, case in CASES.items():
        with EtcdCluster(etcd=options.etcd) if options.etcd else LocalCluster() as cluster:
            endpoint = cluster.endpoints()[0]
            case.prepare(endpoint)
            rate = answered(endpoint, case, options.seconds, options.timeout)
            peak = peak_megabytes(cluster.pid(cluster.names[0]))
            print(f"{name:26}{rate:6.0f} of {case.rate:4} a second {peak:6} MB", flush=True)


if __name__ == "__main__":
    main()
