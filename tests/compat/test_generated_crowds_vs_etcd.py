"""Many calls at once, to all members of a cluster of which one comes and goes.

Their answers name revisions. In that order they go to an etcd, one by one, and it must answer the
same; and watchers of the members must have seen what etcd's sees.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from itertools import count

import grpc
import pytest

from cluster.members import add, remove
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import MaintenanceStub
from tests.compat.crowd import Crowd
from tests.compat.endpoints import PATIENCE_S, channel, real_etcd
from tests.compat.pair import Failure, Server, WatchStream
from tests.compat.requests import KV
from tests.compat.search import CALLS, SEED
from tests.robustness.campaign import amount

pytestmark = [pytest.mark.process, pytest.mark.slow]

AT_ONCE = 50
# With a short log, who comes back takes the state of another member.
SHORT_LOG = ("--segment-bytes=1048576", "--history-bytes=1048576")
FLAGS = ((*SHORT_LOG, "--inline-limit=100"), SHORT_LOG, ())
GRANT, REVOKE = "/etcdserverpb.Lease/LeaseGrant", "/etcdserverpb.Lease/LeaseRevoke"
COMPACTED = Failure("OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted")
CUT_SHORT = Failure("UNAVAILABLE", "etcdserver: no leader")
CHANGE_SECONDS = 90


def inner(answer):
    """An answer, and those inside it."""
    yield answer
    for each in getattr(answer, "responses", ()):
        yield from inner(getattr(each, each.WhichOneof("response")))


def has_written(answer):
    return any(
        isinstance(each, pb.PutResponse) or getattr(each, "deleted", 0) for each in inner(answer)
    )


def in_order(calls):
    """Of (path, request, answer): by revision, and first whoever made it. The end of a lease does
    not say whether it did."""

    def place(call):
        path, _, answer = call
        if isinstance(answer, Failure):
            return 0, 0
        return answer.header.revision, 0 if has_written(answer) else 1 if path == REVOKE else 2

    return sorted(calls, key=place)


def comparable(answer):
    """With names alone, etcd tells leases or not, by its version."""
    for each in inner(answer):
        for kv in getattr(each, "kvs", ()):
            if not kv.value:
                kv.lease = 0
    return answer


def watch(server, start, key=b"k", end=b"l"):
    stream = WatchStream(server)
    create = pb.WatchCreateRequest(key=key, range_end=end, start_revision=start, prev_kv=True)
    stream.send(pb.WatchRequest(create_request=create))
    assert stream.next().created
    return closing(stream)


def events_upto(stream, revision):
    events = []
    while not events or events[-1].kv.mod_revision < revision:
        events += stream.next().events
    return events


class Search:
    def __init__(self, cluster, etcd, stack):
        self.cluster, self.etcd, self.stack = cluster, etcd, stack
        self.crowd = Crowd(SEED)
        self.rng = self.crowd.rng
        self.members = {}
        self.events = []  # as etcd has told them
        self.seen = Counter()
        self.numbers = count()  # of rounds
        self.regroups = False  # then reads that are under way may have to be asked for again
        for name in cluster.names:
            self.connect(name)

    def connect(self, name):
        address = self.cluster.endpoint(name).removeprefix("http://")
        self.members[name] = Server(name, self.stack.enter_context(channel(address)))

    def anybody(self):
        return self.rng.choice(list(self.members.values()))

    def come_or_go(self):
        """One that comes back has nothing in memory, and lacks fragments."""
        gone = [name for name in self.cluster.names if name not in self.members]
        if gone:
            self.cluster.start(gone[0])
            self.cluster.wait_ready(PATIENCE_S)
            self.connect(gone[0])
        else:
            self.cluster.kill(self.members.pop(self.anybody().name).name)

    def besides(self, number):
        """Calls about leases and the history, of which the crowd is told."""
        crowd, calls = self.crowd, []
        if len(crowd.leases) > 2 and self.rng.random() < 0.5:
            calls.append((REVOKE, pb.LeaseRevokeRequest(ID=crowd.leases.pop(0))))
        elif len(crowd.leases) < 4:
            grant = pb.LeaseGrantRequest(ID=number + 1, TTL=100_000)
            assert self.anybody().call(GRANT, grant) == self.etcd.call(GRANT, grant)
            crowd.leases.append(grant.ID)
        return calls

    def round(self):
        number = next(self.numbers)
        crowd, before = self.crowd, self.crowd.revisions[-1]
        calls = self.besides(number) + crowd.calls(AT_ONCE)
        calls.append((KV + "Put", pb.PutRequest(key=b"k", value=b"c%d" % number)))
        self.rng.shuffle(calls)
        compaction = self.rng.choice(crowd.revisions[1:] or [0]) if self.rng.random() < 0.2 else 0
        compact = KV + "Compact", pb.CompactionRequest(revision=compaction)
        with ExitStack() as stack:
            theirs, *ours = (
                stack.enter_context(watch(server, before + 1))
                for server in (self.etcd, *self.members.values())
            )
            waiting = [self.anybody().start(*call) for call in calls]
            if compaction:
                assert not isinstance(self.anybody().call(*compact), Failure)
            answered = [(*call, each.answer()) for call, each in zip(calls, waiting, strict=True)]
            revision = self.replay(answered, may_be_compacted=bool(compaction))
            events = events_upto(theirs, revision)
            for stream in ours:
                is_same = events_upto(stream, revision) == events
                assert is_same, f"seed {SEED}: events up to {revision}"
        if compaction:
            self.etcd.call(*compact)
        crowd.revisions = range(compaction or crowd.revisions[0], revision + 1)
        self.note(events)
        self.watch_the_past()

    def replay(self, calls, *, may_be_compacted):
        """The last revision."""
        for path, request, answer in in_order(calls):
            self.seen[answer.text if isinstance(answer, Failure) else path] += 1
            if answer == COMPACTED and may_be_compacted:
                continue
            if answer == CUT_SHORT and self.regroups:
                continue  # a write that was made all the same would show in all that follows
            expected = self.etcd.call(path, request)
            if comparable(answer) != comparable(expected):
                told = [str(each)[:1500] for each in (request, expected, answer)]
                pytest.fail("seed {}: {} {}\netcd: {}\nours: {}".format(SEED, path, *told))
        return answer.header.revision

    def note(self, events):
        oldest = self.crowd.revisions[0]
        self.events = [each for each in self.events + events if each.kv.mod_revision > oldest]
        for event in events:
            self.crowd.modified[event.kv.key] = event.kv.version and event.kv.mod_revision

    def watch_the_past(self):
        key, end = self.crowd.span()
        start = self.rng.choice(self.crowd.revisions) + 1
        wanted = [e for e in self.events if key <= e.kv.key < end and e.kv.mod_revision >= start]
        if wanted:
            with watch(self.anybody(), start, key, end) as stream:
                is_same = events_upto(stream, wanted[-1].kv.mod_revision) == wanted
            assert is_same, f"seed {SEED}: events of {key} to {end} from {start}"


@pytest.fixture
def search(tmp_path):
    with ExitStack() as stack:
        etcd = stack.enter_context(channel(stack.enter_context(real_etcd(tmp_path / "etcd"))))
        size, flags = 3 if SEED % 2 else 5, FLAGS[SEED % 3]
        cluster = stack.enter_context(LocalCluster(size, data_dir=tmp_path / "own", flags=flags))
        yield Search(cluster, Server("etcd", etcd), stack)
        for log in cluster.directory.glob("*.log"):
            text = log.read_text()
            assert not any(bad in text for bad in ("Traceback", "internal_error", "state.differs"))


def test_calls_at_once_come_to_what_they_do_one_by_one(search):
    for number in range(2 * CALLS // AT_ONCE):
        search.round()
        if number % 8 in (3, 5):
            search.come_or_go()
    assert all(search.seen[path] for path in (KV + "Txn", KV + "DeleteRange", REVOKE)), search.seen


@pytest.mark.skipif(amount(True, False), reason="a search: RACOS_CAMPAIGN=1")
def test_so_they_do_while_the_number_of_members_changes(search):
    """Hashes and backups are made all the time. Large values are coded anew after each change."""
    cluster, search.regroups = search.cluster, True
    # Members die with the thread that started them: this one stays.
    changer, readers = (search.stack.enter_context(ThreadPoolExecutor(n)) for n in (1, 5))

    def until(change):
        rounds = 3
        while rounds:
            rounds -= change.done()
            read = partial(hash_and_back_up, revision=search.crowd.revisions[-1])
            hashes = readers.map(read, list(search.members.values()))
            search.round()
            assert len(set(hashes) - {None}) <= 1
        change.result()

    search.round()
    for _ in range(CALLS // 150):
        if len(cluster.names) == 3:
            until(changer.submit(add, cluster, 2, CHANGE_SECONDS))
            cluster.wait_ready(PATIENCE_S)
            for name in cluster.names[-2:]:
                search.connect(name)
        else:
            for name in search.rng.sample(cluster.names, 2):
                del search.members[name]
                until(changer.submit(remove, cluster, name, CHANGE_SECONDS))


def hash_and_back_up(member, revision):
    """The hash; None if the members have changed meanwhile, or it is compacted."""
    stub = MaintenanceStub(member.channel)
    try:
        hashed = stub.HashKV(pb.HashKVRequest(revision=revision), timeout=PATIENCE_S)
        assert sum(len(part.blob) for part in stub.Snapshot(pb.SnapshotRequest(), timeout=60))
    except grpc.RpcError as error:
        if error.details() not in (COMPACTED.text, "etcdserver: request timed out"):
            raise
        return None
    return hashed.hash
