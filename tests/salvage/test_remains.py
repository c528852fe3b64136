"""A damaged index that no log can replace gives what it still has, and never an older value."""

import os
import random
import shutil
from contextlib import closing

import pytest
from rocksdict import Rdict

from cluster.salvage import describe
from racos.backup.source import Source
from racos.core.messages import AppliedRecord
from racos.erasure.codec import Codec
from racos.mvcc.auth.commands import RoleAdd
from racos.mvcc.auth.encoding import SWITCH
from racos.mvcc.command import Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn
from racos.mvcc.encoding import LIVE, SUMS, lease_key
from racos.mvcc.store import Store
from racos.node.log.checkpoint import write_applied
from racos.node.requests.batch_codec import BatchEncoder
from racos.salvage.salvage import salvage
from racos.storage.index import DAMAGED, Index, index_options
from racos.storage.longstep import pieces_of
from tests.salvage.test_damage import applied, logged, put, spoil
from tests.salvage.test_schedules import CLUSTER

SEEDS = int(os.environ.get("RACOS_SEEDS", "4"))
LEASE = 500


def value(number, age):
    """Every tenth is in a file beside the sorted ones."""
    return (b"<%d of age %d>" % (number, age)).ljust(100 if number % 10 else 1500, b".")


def opened(directory, member_id=1):
    return closing(Index(directory / "index", member_id=member_id, cluster_id=CLUSTER))


def fill(directory, member_id=1):
    """Two flushes of the slots of round 0; the second changes or deletes some keys of the first."""
    first = [LeaseGrant(number, 60) for number in range(1, 1000)] + [RoleAdd("reader")]
    first += [Put(b"k%d" % n, value(n, 0), LEASE * (n % 7 == 0)) for n in range(400)]
    second = [Put(b"k%d" % n, value(n, 1)) for n in range(0, 400, 2)]
    second += [DeleteRange(b"k%d" % n) for n in range(3, 400, 30)]
    second += [Compact(100), Txn((), (Put(b"y", b"1"), Put(b"x", b"1")), ())]
    for position, commands in ((1, first), (3, second)):
        with opened(directory, member_id) as index:
            store = Store(index)
            for command in commands:
                store.apply(command)
            write_applied(index, position, 0)
            store.commit()
            index.durable(0)
    return directory


@pytest.fixture(scope="module")
def sound(tmp_path_factory):
    """A member that took its state from another, and the keys that it has."""
    directory = fill(logged(tmp_path_factory.mktemp("sound"), AppliedRecord(3, 6, ())))
    found, keys, _ = saved(directory)
    assert (found.is_whole, len(keys)) == (True, 388)
    return directory, keys


@pytest.fixture
def member(sound, tmp_path):
    return shutil.copytree(sound[0], tmp_path / "n0")


@pytest.fixture
def present(sound):
    return sound[1]


def saved(*directories):
    def files():
        return {path: path.read_bytes() for path in directories[0].rglob("*") if path.is_file()}

    file, before = directories[0].parent / "left.db", files()
    found = salvage(directories, file, accept_loss=True)
    assert files() == before
    assert "\n" not in "".join(describe(found))
    with Source(file) as source:
        newest = {kv.key: kv for kv in source.versions()}
        keys = {key: kv for key, kv in newest.items() if kv.version}
        assert len(keys) == found.keys - found.lost_keys
        return found, keys, source.state()


def flip(directory, text):
    """In the newest file that has it."""
    path = max(each for each in directory.glob("index/0*") if text in each.read_bytes())
    data = bytearray(path.read_bytes())
    data[data.index(text) + len(text) - 1] ^= 1
    path.write_bytes(data)


def change(directory, entries):
    with opened(directory) as index:
        index.put_many(entries)
        index.commit()
        index.durable(0)


def mark(directory):
    (directory / "index" / DAMAGED).touch()


def test_a_bad_value_costs_its_key_alone(member, present, tmp_path):
    flip(member, value(20, 1))
    assert salvage([member], tmp_path / "left.db").size is None
    found, keys, state = saved(member)
    assert keys == {key: kv for key, kv in present.items() if key != b"k20"}
    assert describe(found)[-1] == "lost: the values of 1 keys: k20"
    assert "racos-scratch" not in "".join(describe(found))
    assert (len(state.leases), len(state.accounts.roles)) == (999, 1)
    assert state.compact_revision == state.revision == present[b"x"].mod_revision


def test_a_bad_block_costs_the_keys_in_it_and_not_those_between(member, present):
    flip(member, value(22, 1))
    found, keys, _ = saved(member)
    assert keys.items() < present.items()
    assert b"k22" not in keys
    assert {b"k23", b"k25", b"k0", b"k98"} <= keys.keys()
    assert 20 < len(present) - len(keys) <= found.lost_keys < 80
    assert not found.remains.lacks_rest


@pytest.mark.parametrize(
    "harm",
    [
        mark,
        lambda member: flip(member, value(20, 0)),
        lambda member: (member / "index/CURRENT").write_text("?"),
        lambda member: (change(member, {SUMS: None}), mark(member)),
    ],
    ids=["marked", "past", "current", "marked, and without sums"],
)
def test_damage_beside_the_present_costs_the_history(member, present, harm):
    harm(member)
    found, keys, _ = saved(member)
    assert (found.is_whole, keys) == (False, present)
    assert describe(found)[-1] == "all present keys of that index could be read"


def test_what_the_log_has_behind_the_index_is_applied(tmp_path):
    again = put(0)._replace(round=1)
    member = fill(logged(tmp_path, again, applied(1)))
    flip(member, value(0, 1))
    found, keys, _ = saved(member)
    assert (len(keys), keys[b"k0"].value, found.lost_keys) == (388, b"v", 0)


def test_a_lease_that_ends_behind_the_index_takes_its_keys_along(tmp_path, present):
    payload = BatchEncoder(Codec(2, 3), 64).prepare([LeaseRevoke(LEASE)]).payload
    member = fill(logged(tmp_path, put(1)._replace(payload=payload), applied(1)))
    mark(member)
    assert saved(member)[1] == {key: kv for key, kv in present.items() if not kv.lease}


def test_a_sound_index_is_preferred(member, present, tmp_path):
    flip(member, value(20, 1))
    found, keys, _ = saved(member, fill(logged(tmp_path, lane=1), member_id=2))
    assert (found.is_whole, keys) == (True, present)


def test_so_is_a_log_that_has_everything(tmp_path):
    member = fill(logged(tmp_path, put(0), applied(0)))
    mark(member)
    assert saved(member)[0].is_whole


def test_but_not_one_that_lacks_a_batch(tmp_path, present):
    member = fill(logged(tmp_path, put(0), applied(0)))
    mark(member)
    spoil(member, 0, "value")
    assert saved(member)[1] == present


@pytest.mark.parametrize("size", [None, 0, 100], ids=["gone", "empty", "cut"])
def test_a_sorted_file_without_its_end_costs_its_range(member, present, size):
    with opened(member) as index:
        again = {name: index.get(name) for name in (LIVE + b"k1", LIVE + b"k2")}
    with closing(Rdict(str(member / "index"), index_options())) as database:
        database.compact_range(None, None)  # until the first merge, each look-up asks all files
    change(member, again)
    path = max(member.glob("index/*.sst"))
    path.unlink() if size is None else os.truncate(path, size)
    assert saved(member)[1] == {key: kv for key, kv in present.items() if not b"k1" <= key <= b"k2"}


def test_a_deleted_key_that_cannot_be_read_is_no_loss(member, present):
    change(member, {LIVE + b"deleted": None, b"j": b"spoilt"})
    flip(member, b"spoilt")
    found, keys, _ = saved(member)
    assert (found.lost_keys, keys) == (0, present)


def test_lost_leases_are_told_and_their_keys_stay(member, present):
    flip(member, b"".join(number.to_bytes(8, "little") for number in (60, LEASE, LEASE)))
    found, keys, state = saved(member)
    assert keys == present
    assert 0 < len(state.leases) < 999
    assert describe(found)[-1].startswith("unsure: leases")


def test_so_is_a_lease_that_reads_well_and_is_wrong(member, present):
    change(member, {lease_key(1): bytes([1]) + bytes(23)})
    mark(member)
    found, keys, _ = saved(member)
    assert (found.remains.lacks_rest, keys) == (True, present)


def test_it_is_not_used_if_it_does_not_say_whether_callers_are_asked(member):
    change(member, {SWITCH: b"unreadable" * 200})
    flip(member, b"unreadable")
    found, keys, _ = saved(member)
    assert (found.is_whole, keys) == (False, {})


def test_nor_if_it_reads_well_and_is_wrong(tmp_path):
    member = fill(logged(tmp_path))
    with opened(member) as index:
        record = index.get(LIVE + b"k1")
    change(member, {LIVE + b"k1": record + b"!"})
    found, keys, _ = saved(member)
    assert (found.is_whole, keys) == (False, {})
    assert "not what was written, and nothing tells which" in found.sources[0].damage[-1]


def test_a_long_step_is_finished(member, present):
    with opened(member) as index:
        step = {name: index.get(name) for name in (LIVE + b"k1", lease_key(LEASE))}
    copies, complete, *_ = pieces_of(step)
    change(member, dict.fromkeys(step) | copies | complete)
    mark(member)
    assert saved(member)[1] == present


def test_an_index_without_its_log(member, present):
    shutil.rmtree(member / "log")
    found, keys, _ = saved(member)
    assert (found.cut_logs, keys) == (("n0",), present)
    assert describe(found)[0] == f"{member}: member n0, without a log"


def test_an_index_that_waits_for_the_end_of_a_rebuild(member, present):
    (member / "index").rename(member / "index.unusable")
    change(member, {})
    found, keys, _ = saved(member)
    assert (found.is_whole, keys) == (True, present)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("harm", ["gone", "cut", "bit", "last bits", "zeros", "noise"])
def test_whatever_is_damaged_nothing_is_wrong_or_missing_untold(member, present, harm, seed):
    source = random.Random(seed)
    files = [each for kind in ("*.sst", "*.blob", "MANI*") for each in member.glob(f"index/{kind}")]
    path = sorted(files)[seed % len(files)]
    data = bytearray(path.read_bytes())
    at = source.randrange(len(data))
    size = min(4096, len(data) - at)
    if harm == "cut":
        del data[at:]
    elif harm in ("zeros", "noise"):
        data[at : at + size] = bytes(size) if harm == "zeros" else source.randbytes(size)
    else:
        data[at if harm == "bit" else -1 - at % 3000] ^= 1 << source.randrange(8)
    path.unlink() if harm == "gone" else path.write_bytes(data)
    found, keys, state = saved(member)
    if found.gaps:  # the list of files has lost its end: that is an older index
        assert not found.is_whole
    elif found.remains:
        assert keys.items() <= present.items()
        assert found.remains.lacks_keys == (keys != present)
        assert found.remains.lacks_rest or len(state.leases) == 999
    else:
        assert found.is_whole == (keys == present)
