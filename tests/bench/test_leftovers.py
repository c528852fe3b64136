"""Workloads in a store that others use, and that earlier runs have used."""

import grpc
import pytest

from bench.cases import WORKLOADS, Case
from bench.compare import Plan, compare
from bench.probe import ask
from bench.watches import WATCH_PATH
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb import rpc_pb2_grpc
from tests.bench.test_compare import Notes

pytestmark = [pytest.mark.process, pytest.mark.slow]


class Patient(Notes):
    def end(self, rate):
        """A window this short may be empty."""


@pytest.fixture
def kv(etcd):
    with grpc.insecure_channel(etcd.endpoints()[0]) as channel:
        yield rpc_pb2_grpc.KVStub(channel)


def put(kv, key):
    return kv.Put(pb.PutRequest(key=key, value=b"theirs"), timeout=10).header.revision


def pairs(kv, start=b"\0", end=b"\0"):
    return kv.Range(pb.RangeRequest(key=start, range_end=end), timeout=10).kvs


@pytest.fixture
def run(etcd, tmp_path):
    def running(*texts, seconds=0.2):
        plan = Plan(
            cases=tuple(map(Case.parse, texts)), systems=("etcd",), shared=True, data_dir=tmp_path,
            endpoints=(*etcd.endpoints(),) * 2, seconds=seconds, warm_up=0, repetitions=1,
        )  # fmt: skip
        return compare(plan, Patient()).measurements

    return running


def test_nothing_is_written_outside_of_one_prefix(run, kv):
    """An API server cannot list a resource of which one object is random bytes."""
    theirs = (b"/registry/pods/default/web", b"bench/2024", b"bench/results")
    revisions = {key: put(kv, key) for key in theirs}
    run(*(f"{name}:16:2,keys=20" for name in WORKLOADS), seconds=0.02)
    found = {pair.key: pair.mod_revision for pair in pairs(kv)}
    assert {key: found.pop(key) for key in theirs} == revisions
    assert {key.partition(b"/")[0] for key in found} == {b"bench"}


def test_objects_of_another_mix_are_no_wrong_answers(run, kv):
    run("kube:16:1,keys=40", "kube:24:4,keys=40")
    sizes = {len(pair.value) for pair in pairs(kv) if b"/leases/" in pair.key}
    assert sizes == {24}


def test_scans_pass_over_what_lies_behind_their_keys(run):
    _, scans = run("get:24:2,keys=60", "ycsb-e:16:2,keys=20")
    assert scans.operations


def test_each_compare_and_put_that_counts_has_put(run, kv):
    run("get:24:2,keys=200")
    (swaps,) = run("txn:16:2,keys=200,rate=200")
    written = [pair.value for pair in pairs(kv, b"bench/0", b"bench/00000200")]
    assert sum(len(value) == 16 for value in written) >= swaps.operations > 0


def test_watches_of_the_past_begin_with_their_own_keys(run, kv):
    kv.Compact(pb.CompactionRequest(revision=put(kv, b"bench/2024")), timeout=10)
    *_, watches = run("rewrite:16:2,keys=20", "watch-get:16:2,keys=20")
    assert watches.operations


async def test_a_question_that_times_out_names_its_member(etcd):
    (endpoint,) = etcd.endpoints()
    with pytest.raises(OSError, match=f"{endpoint}: no answer in 0.5 s"):
        await ask(endpoint, WATCH_PATH, b"", 0.5)
