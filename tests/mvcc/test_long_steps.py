"""Whatever a list asks for, and whatever was written since its revision, others wait for it only a
moment; so they do for who reads the events of a large revision. Work is counted, in lines of Python
or searches, so a busy machine says the same as a quiet one."""

import tracemalloc
from contextlib import closing

import pytest

from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.watches.history import read_history, read_in_steps
from etcdshim.watches.hub import Watcher
from racos.mvcc.command import (
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    KeyValue,
    LeaseGrant,
    Load,
    Put,
    Puts,
    Range,
    SortOrder,
    SortTarget,
    Txn,
)
from racos.mvcc.encoding import changes_key
from racos.mvcc.errors import Compacted
from racos.mvcc.fingerprint import Fingerprint
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import finish
from racos.mvcc.store import Store
from racos.node.requests.applier import Applier
from racos.storage.index import Index
from tests.backup.files import backup
from tests.lines import counted
from tests.mvcc.test_rewind import CountingShelf
from tests.node.cluster import Outcome

KEYS = 20_000
LINES_MAX = 40_000  # some milliseconds
ALL = Range(b"pods/", b"pods0")


def put(store, keys, size=8):
    for start in range(0, len(keys), 500):
        some = keys[start : start + 500]
        store.put_all(Puts(some, [key[::-1].ljust(size) for key in some]))
        store.commit()


def names(count, pattern=b"pods/%05d"):
    return [pattern % number for number in range(count)]


def filled(size=8):
    store = Store(cache_bytes=1 << 16, recent_bytes=1 << 20)
    put(store, names(KEYS), size)
    return store


def served(store, request):
    """As a member does it."""

    def steps():
        if not store.is_long(request):
            return store.range(request)
        return (yield from store.range_in_steps(request))

    return counted(steps())


def applied(store, command):
    """As a member does it, where the caller waits."""
    applier, outcome = Applier(store, lambda *_: None, lambda *_: None), Outcome()
    applier.add(0, [command], [outcome])

    def steps():
        while not outcome.done():
            yield applier.run(in_steps=True)
        return outcome.result

    return counted(steps())


def delete(store, key, range_end):
    store.apply(DeleteRange(key, range_end))
    store.commit()


SINCE = {
    "all rewritten": lambda store: put(store, names(KEYS)),
    "many born": lambda store: put(store, names(KEYS, b"pods/00001/%05d")),
    "half deleted at once": lambda store: delete(store, b"pods/10000", b"pods0"),
    "all deleted at once": lambda store: delete(store, b"pods/", b"pods0"),
    "far more elsewhere": lambda store: put(store, names(5 * KEYS, b"other/%06d")),
}


@pytest.mark.parametrize("change", SINCE.values(), ids=SINCE)
def test_a_page_after_many_changes(change):
    store = filled()
    request = ALL._replace(limit=100, revision=store.revision)
    expected = store.range(request)
    change(store)
    page, lines = served(store, request)
    assert page == expected._replace(revision=store.revision)
    assert lines < LINES_MAX


@pytest.mark.parametrize("since", [50, 300, 600])
def test_a_few_keys_with_a_long_past(since):
    store = Store()
    put(store, names(10) * (KEYS // 10))
    request = ALL._replace(revision=store.revision)
    expected = store.range(request)
    put(store, names(since, b"other/%d"))
    page, lines = served(store, request)
    assert page.kvs == expected.kvs
    assert lines < LINES_MAX


LISTS = {
    "names": ALL._replace(keys_only=True),
    "changed lately": ALL._replace(min_mod_revision=KEYS - 5),
    "the newest": ALL._replace(sort_target=SortTarget.MOD, sort_order=SortOrder.DESCEND, limit=5),
    "the least": ALL._replace(sort_target=SortTarget.VALUE, sort_order=SortOrder.ASCEND, limit=1),
}


@pytest.fixture(scope="module")
def large():
    return filled(size=1000)


@pytest.mark.parametrize(
    "wanted",
    [*LISTS.values(), ALL._replace(sort_target=SortTarget.VALUE, keys_only=True)],
    ids=[*LISTS, "names by value"],
)
def test_a_list_of_all_keys(large, wanted):
    result, lines = served(large, wanted)
    assert result == large.range(wanted)
    assert lines < LINES_MAX


@pytest.mark.parametrize("wanted", LISTS.values(), ids=LISTS)
def test_values_that_are_not_in_the_answer_do_not_gather(large, wanted):
    tracemalloc.start()
    try:
        finish(large.range_in_steps(wanted))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < KEYS * 1000 / 3


UNCHANGED = Compare(CompareResult.LESS, CompareTarget.MOD, b"pods/", KEYS + 2, b"pods0")
HAVE_VALUES = Compare(CompareResult.NOT_EQUAL, CompareTarget.VALUE, b"pods/", b"x", b"pods0")
FEW_HUNDRED = [
    Range(b"pods/%05d" % first, b"pods/%05d" % (first + 400)) for first in range(0, KEYS, 400)
]
READS = {
    "a guard that holds": Txn((UNCHANGED,)),
    "a guard of values": Txn((HAVE_VALUES,)),
    "a nested guard": Txn((), (Txn((UNCHANGED,)),)),
    "many guards": Txn(tuple(UNCHANGED._replace(key=r[0], range_end=r[1]) for r in FEW_HUNDRED)),
    "a list": Txn((), (ALL,)),
    "many lists": Txn((), tuple(FEW_HUNDRED)),
    "an old page": Txn((), (ALL._replace(revision=KEYS - 5, limit=10),)),
}


@pytest.mark.parametrize("txn", READS.values(), ids=READS)
def test_a_transaction_that_reads_many_keys(txn):
    store = filled()
    read, lines = counted(store.read_txn_in_steps(txn))
    assert read.succeeded
    assert lines < LINES_MAX
    written, lines = applied(store, txn._replace(success=(*txn.success, Put(b"pods/00007"))))
    assert written.responses[:-1] == read.responses
    assert lines < LINES_MAX


OWN_WRITES = {
    "a new key": (Put(b"pods/00007a", b"new"),),
    "keys all over it": tuple(Put(key, b"again") for key in names(KEYS)[::200]),
    "a deletion": (DeleteRange(b"pods/00100", b"pods/00200"), Put(b"pods/00200"), Put(b"q")),
}


@pytest.mark.parametrize("writes", OWN_WRITES.values(), ids=OWN_WRITES)
@pytest.mark.parametrize("wanted", LISTS.values(), ids=LISTS)
def test_a_list_behind_writes_to_its_range(wanted, writes):
    store = filled()
    written, lines = applied(store, Txn((), (*writes, wanted)))
    assert written.responses[-1] == store.range(wanted)
    assert lines < LINES_MAX


def test_writes_elsewhere_add_no_steps_to_such_a_list():
    store, wanted = filled(), Range(b"pods/", b"pods/01000")
    alone = (Put(b"pods/00007"), wanted)
    elsewhere = tuple(map(Put, names(1000, b"other/%d")))
    steps = [list(store.prepare(Txn((), each)).steps) for each in (alone, elsewhere + alone)]
    assert steps[0] == steps[1]


def test_an_old_page_behind_a_write_to_its_range():
    store, page = filled(), ALL._replace(revision=KEYS - 5, limit=10)
    written, lines = applied(store, Txn((), (Put(b"pods/00007"), page)))
    assert written.responses[1] == store.range(page)
    assert lines < LINES_MAX


def test_what_a_deletion_ended_is_decoded_when_it_is_looked_at():
    store, before = filled(), filled()
    deletion, lines = applied(store, DeleteRange(b"pods/", b"pods0", prev_kv=True))
    assert deletion.prev_kvs == before.range(ALL).kvs
    assert lines < 1.1 * applied(before, DeleteRange(b"pods/", b"pods0"))[1]


def test_a_member_where_nobody_waits_decodes_no_previous_values(monkeypatch):
    store = filled()
    monkeypatch.setattr("racos.mvcc.txn.event_of", lambda *_: pytest.fail("decoded"))
    store.apply(DeleteRange(b"pods/", b"pods/00100", prev_kv=True), want_result=False)
    assert store.count(b"pods/", b"pods0") == KEYS - 100


def test_a_backup_of_a_large_revision():
    store = filled()
    store.apply(Txn((), (Put(b"z"), DeleteRange(b"pods/", b"pods0"))))
    store.commit()
    _, lines = counted(backup(store).__await__())
    assert lines < 10 * KEYS, "for the names of its changes"


@pytest.mark.parametrize("compacted", [False, True], ids=["kept", "to be dropped"])
def test_a_backup_and_a_hash_of_one_key_with_many_versions(compacted):
    store = Store()
    put(store, [b"leader"] * KEYS)
    if compacted:
        store.apply(Compact(store.revision))
    _, lines = counted(backup(store).__await__())
    assert lines < 2 * LINES_MAX
    fingerprint = Fingerprint(store.view(), store.revision)
    _, lines = counted(iter(lambda: fingerprint.step(256), True))
    assert lines < LINES_MAX


@pytest.mark.parametrize("pattern", [b"pods/leader%.0a", b"pods/new/%06d"], ids=["one", "new"])
@pytest.mark.parametrize("reader", ["view", "old list"])
def test_who_reads_all_versions_ends_though_more_are_written_than_a_step_has(reader, pattern):
    store = Store()
    put(store, names(10) * 300 + names(1000, b"pods/a/%04d"))
    request, view = ALL._replace(revision=5), store.view()
    steps = view.steps(256) if reader == "view" else store.range_in_steps(request)
    for step, _ in enumerate(steps):
        assert step < 40
        put(store, [pattern % (1000 * step + number) for number in range(1000)])


def test_a_list_ends_though_more_is_written_between_its_steps_than_one_undoes():
    store = Store()
    put(store, names(1000))
    request = ALL._replace(limit=10, revision=store.revision)
    expected = store.range(request)
    others = names(1000, b"other/%d")
    put(store, others)
    steps = store.range_in_steps(request)
    with pytest.raises(StopIteration) as end:  # noqa: PT012
        for _ in range(30):
            next(steps)
            put(store, others)
    assert end.value.value.kvs == expected.kvs


def test_the_events_of_a_large_revision_are_looked_up_when_they_are_read():
    shelf = CountingShelf()
    store = Store(shelf, recent_bytes=0)
    put(store, names(3000))
    delete(store, b"pods/", b"pods0")
    revision, shelf.searches = store.revision, 0
    ((_, one),) = store.history(revision, revision, (b"pods/00007", b"pods/00008"))
    assert [event.kv.key for event in one] == [b"pods/00007"]
    ((_, events),) = store.history(revision, revision)
    assert next(iter(events)).kv.key == b"pods/00000"
    view = store.view()
    assert list(view.changed_keys(revision)) == names(3000)
    view.close()
    assert shelf.searches < 100


def test_the_names_of_a_large_revision_are_read_once():
    shelf = CountingShelf()
    store = Store(shelf, recent_bytes=0)
    put(store, names(3000))
    delete(store, b"pods/", b"pods0")
    revision = store.revision
    put(store, [b"other"])
    shelf.searches = 0
    found = store.history(revision, store.revision, (b"pods/", b"pods0"))
    assert [len(events) for _, events in found] == [3000]
    assert shelf.searches == 2, "one for each revision"


def test_a_reader_of_some_keys_is_told_when_a_compaction_has_passed_it():
    store = Store(recent_bytes=0)
    for key in (b"a", b"x", b"y", b"a", b"z"):
        put(store, [key])
    found = store.history(2, store.revision, (b"a", b"b"))
    assert next(found)[0] == 2
    store.apply(Compact(store.revision))
    while not store.compact_some(100):
        pass
    with pytest.raises(Compacted):
        next(found)


class ReadShelf(MemoryShelf):
    entries = 0  # that lists have asked for

    def neighbours(self, keys):
        self.entries += len(keys)
        return super().neighbours(keys)


def test_a_guard_over_a_range_is_looked_at_once_and_only_until_it_fails():
    shelf = ReadShelf()
    store = Store(shelf, cache_bytes=0)
    put(store, names(3000))

    def read_for(result, target, operand):
        txn = Txn((Compare(result, target, b"pods/", operand, b"pods0"),), (Put(b"other"),), ())
        shelf.entries = 0
        assert store.values_needed(txn) == ()
        return store.apply(txn).succeeded, shelf.entries

    holds, entries = read_for(CompareResult.EQUAL, CompareTarget.VERSION, 0)
    assert not holds
    assert entries < 1000
    holds, entries = read_for(CompareResult.EQUAL, CompareTarget.VERSION, 1)
    assert holds
    assert 2000 < entries <= 3000
    holds, _ = read_for(CompareResult.LESS, CompareTarget.MOD, 3001)
    assert not holds, "for the last key"


def test_the_values_that_a_guard_needs_are_looked_for_once_and_not_at_each_step():
    shelf = ReadShelf()
    store = Store(shelf, cache_bytes=0)
    put(store, names(5000))
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"pods/", b" ", b"pods0")
    result, _ = applied(store, Txn((guard,), (Put(b"other"),)))
    assert result.succeeded
    assert 5000 < shelf.entries <= 2 * 5000


def test_a_filtered_page_in_key_order_is_read_only_until_it_is_full():
    shelf = ReadShelf()
    store = Store(shelf, cache_bytes=0)
    put(store, names(3000))
    shelf.entries = 0
    page = finish(store.range_in_steps(ALL._replace(min_mod_revision=12, limit=2)))
    assert [kv.key for kv in page.kvs] == [b"pods/00010", b"pods/00011"]
    assert (page.count, page.more) == (3000, True)
    assert 0 < shelf.entries < 1000


@pytest.mark.parametrize("recent_bytes", [1 << 30, 0])
def test_a_watcher_that_passes_many_large_transactions(recent_bytes):
    store = Store(recent_bytes=recent_bytes)
    for _ in range(500):
        store.apply(Txn((), tuple(map(Put, names(100)))))
        store.commit()
    store.apply(Put(b"watched"))
    watcher = Watcher(None, 0, pb.WatchCreateRequest(key=b"watched", start_revision=1), Limits())
    piece, lines = counted(read_in_steps(store, [watcher], lambda: store.revision, Limits()))
    assert read_history(store, [watcher], store.revision, Limits()).reached == piece.reached
    assert [each.event.kv.key for each in piece.events[watcher]] == [b"watched"]
    assert lines < 1.5 * LINES_MAX


def test_a_deletion_of_keys_that_have_a_lease_each_costs_little_more_than_with_one_for_all():
    def lines_with(leases):
        store = Store()
        for number in range(leases):
            store.apply(LeaseGrant(1 + number, 60))
        for number, key in enumerate(names(2000)):
            store.apply(Put(key, lease=1 + number % leases))
        deletion, lines = applied(store, DeleteRange(b"pods/", b"pods0"))
        assert deletion.deleted == 2000
        assert not any(lease.keys for lease in store.leases)
        return lines

    assert lines_with(2000) < lines_with(1) + LINES_MAX


def test_a_few_keys_at_an_old_revision_cost_no_more_for_what_happened_to_others():
    store = filled()
    request = Range(b"pods/0000", b"pods/0001", revision=store.revision)
    expected = store.range(request)
    for _ in range(5):
        store.apply(Txn((), tuple(map(Put, names(100)))))
    store.apply(DeleteRange(b"pods/00003"))
    page, lines = served(store, request)
    assert page == expected._replace(revision=store.revision)
    assert lines < 1500


def emptied(recent_bytes):
    """All pods were deleted at once, between two puts of the same step."""
    store = Store(recent_bytes=recent_bytes)
    put(store, names(KEYS))
    for command in (Put(b"before"), DeleteRange(b"pods/", b"pods0"), Put(b"behind")):
        store.apply(command)
    store.commit()
    return store, store.revision - 1


KEPT = pytest.mark.parametrize("recent_bytes", [1 << 30, 0], ids=["in memory", "on the shelf"])


@pytest.mark.parametrize("is_read", [False, True], ids=["alone", "its past is read at once"])
def test_a_deletion_until_its_step_is_made(tmp_path, is_read):
    shelf = Index(tmp_path / "index", member_id=1, cluster_id=1)  # the other one is all Python
    store, keys = Store(shelf), names(2 * KEYS)
    put(store, keys)
    applier = Applier(store, lambda *_: None, lambda *_: None)
    applier.add(0, [DeleteRange(b"pods/", b"pods0")], None)

    def steps():
        while applier.waiting:
            yield applier.run(in_steps=True)
        if is_read:
            assert store.range(Range(b"pods/00007", revision=KEYS)).count == 1
        while store.owes:
            yield applier.run(in_steps=True)
        assert applier.notes[-1][1] is not None
        store.commit()

    with closing(shelf):
        assert counted(steps())[1] < (2 * LINES_MAX if is_read else LINES_MAX / 2)
        ((_, events),) = Store(shelf).history(store.revision, store.revision)
        assert [event.kv.key for event in events] == keys


@KEPT
@pytest.mark.parametrize(
    ("key", "end", "first", "stop"),
    [(b"pods/00007", b"", 7, 8), (b"pods/1", b"pods/2", 10_000, KEYS), (b"\0", b"\0", 0, KEYS)],
    ids=["a key", "a range", "all keys"],
)
def test_a_watcher_that_begins_at_a_large_deletion(recent_bytes, key, end, first, stop):
    store, revision = emptied(recent_bytes)
    request = pb.WatchCreateRequest(key=key, range_end=end, start_revision=revision)
    watcher = Watcher(None, 0, request, Limits())
    piece, lines = counted(read_in_steps(store, [watcher], lambda: revision, Limits()))
    assert [each.event.kv.key for each in piece.events[watcher]] == names(KEYS)[first:stop]
    assert lines < (LINES_MAX / 2 if recent_bytes else LINES_MAX)


@KEPT
def test_what_else_looks_at_a_large_deletion(recent_bytes):
    store, revision = emptied(recent_bytes)
    view = store.view()

    def steps():
        yield next(iter(view.changed_keys(revision)))
        view.close()
        yield len(next(store.history(revision + 1, revision + 1))[1])
        store.apply(Compact(revision))
        yield store.compact_some(100)

    assert counted(steps())[1] < LINES_MAX / 3


def test_a_page_before_a_large_deletion_that_is_in_memory():
    store, revision = emptied(1 << 30)
    page, lines = served(store, ALL._replace(revision=revision - 1, limit=3))
    assert [kv.key for kv in page.kvs] == names(3)
    assert lines < 0.75 * LINES_MAX


@KEPT
@pytest.mark.parametrize("keys", [(b"\0", b""), (b"pods/0", b"pods/1")], ids=["all", "some"])
def test_a_large_revision_that_changes_a_key_twice(recent_bytes, keys):
    store = Store(recent_bytes=recent_bytes)
    put(store, names(5000))
    before = store.range(ALL).kvs
    store.apply(Txn((), (Put(b"pods/04000", b"new"), DeleteRange(b"pods/", b"\0"))))
    store.commit()
    ((_, events),) = store.history(store.revision, store.revision, keys)
    assert [event.is_delete for event in events] == [False] + [True] * 5000
    assert [event.prev_kv for event in events] == [before[4000], *before]


def test_a_large_revision_that_earlier_versions_wrote_into_one_entry_with_others():
    store, revision = emptied(0)
    shelf, wanted = store.shelf, (revision, revision + 1)
    expected = [(at, list(events)) for at, events in store.history(*wanted)]
    shelf.put(changes_key(revision), b"".join(shelf.get(changes_key(at)) for at in wanted))
    shelf.delete(changes_key(revision + 1))
    assert [(at, list(events)) for at, events in Store(shelf).history(*wanted)] == expected


def test_a_large_revision_that_was_restored_need_not_be_read_for_the_next():
    large = [KeyValue(key, 3, 3, 1, b"", 0) for key in names(5000)]
    versions = (KeyValue(b"a", 2, 2, 1, b"", 0), *large, KeyValue(b"z", 4, 4, 1, b"", 0))
    store = Store(recent_bytes=0)
    store.apply(Load(versions=versions, compact_revision=-1, revision=4))
    store.commit()
    assert counted(next(store.history(4, 4)) for _ in range(1))[1] < 1000
    assert [[event.kv for event in events] for _, events in store.history(3, 3)] == [large]


def test_no_key_of_a_huge_deletion_stays_in_the_cache():
    store = Store()
    put(store, [*names(2 * KEYS), b"stays"])
    store.apply(DeleteRange(b"pods/", b"pods0"))
    assert not any(store.present(names(2 * KEYS)))
    assert store.range(Range(b"stays")).count == 1
