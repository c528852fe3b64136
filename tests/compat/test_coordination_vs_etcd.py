"""The Lock and Election services of a real etcd and of ours: the same turns, answers and errors."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdshim.pb import election_pb2, lock_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.pair import PATIENCE_S, Failure, Pair

pytestmark = [pytest.mark.process, pytest.mark.slow]

LEASES = (0x7F01, 0x7F02)


@pytest.fixture(autouse=True)
def _leases(pair: Pair):
    for lease in LEASES:
        pair.call("/etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=lease, TTL=60))
    yield
    for lease in LEASES:
        pair.call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=lease))


def lock(pair: Pair, name: bytes, lease: int):
    return pair.call("/v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=name, lease=lease))


def election(pair: Pair, method: str, **fields):
    request = getattr(election_pb2, f"{method}Request")(**fields)
    return pair.call(f"/v3electionpb.Election/{method}", request)


def test_a_lock_is_taken_passed_on_and_given_back(pair: Pair) -> None:
    first = lock(pair, b"lock", LEASES[0])
    assert first.key == b"lock/7f01"
    assert lock(pair, b"lock", LEASES[0]).key == first.key
    request = lock_pb2.LockRequest(name=b"lock", lease=LEASES[1])
    with ThreadPoolExecutor(2) as others:
        waiting = [
            others.submit(server.call, "/v3lockpb.Lock/Lock", request)
            for server in (pair.etcd, pair.ours)
        ]
        time.sleep(0.3)
        assert not any(one.done() for one in waiting)
        pair.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=first.key))
        theirs, own = (one.result(PATIENCE_S) for one in waiting)
        assert theirs == own
        assert own.key == b"lock/7f02"
    pair.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=b"lock/7f02"))
    pair.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=b"lock/7f02"))


def test_an_election(pair: Pair) -> None:
    one = election(pair, "Campaign", name=b"vote", lease=LEASES[0], value=b"one").leader
    election(pair, "Campaign", name=b"vote", lease=LEASES[0], value=b"one, again")
    assert election(pair, "Leader", name=b"vote").kv.value == b"one, again"
    election(pair, "Proclaim", leader=one, value=b"two")
    election(pair, "Resign", leader=one)
    election(pair, "Resign", leader=one)
    assert election(pair, "Proclaim", leader=one, value=b"late") == Failure(
        "UNKNOWN", "election: not leader"
    )


def test_errors(pair: Pair) -> None:
    unknown = "UNKNOWN"
    missing = Failure(unknown, "etcdserver: requested lease not found")
    assert lock(pair, b"lock", 0x123) == missing
    assert election(pair, "Campaign", name=b"vote", lease=0x123) == missing
    assert election(pair, "Leader", name=b"nobody") == Failure(unknown, "election: no leader")
    for method in ("Proclaim", "Resign"):
        assert election(pair, method) == Failure(unknown, '"leader" field must be provided')
    assert isinstance(pair.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest()), Failure)
