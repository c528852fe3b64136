"""Damaged and unfit directories: what is lost is named, and another member's copy is used."""

import errno
import json
import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from cluster.salvage import describe
from racos.backup.source import Source
from racos.core.messages import AppliedRecord, PayRecord, ReserveRecord
from racos.erasure.codec import Codec
from racos.mvcc.auth.commands import RoleGrant
from racos.mvcc.command import Compare, CompareResult, CompareTarget, Put, Txn
from racos.mvcc.swaps import guarded
from racos.node.log.records import Kind, encode
from racos.node.requests.batch_codec import BatchEncoder
from racos.salvage.salvage import NotSalvaged, Salvaged, salvage
from racos.storage.disk import OsDisk
from racos.storage.frozen import thaw
from racos.storage.identity import DirectoryLock, Member, check_or_create
from racos.storage.log import Log
from racos.storage.mark import MARK_NAME
from racos.storage.memdisk import MemDisk
from racos.storage.record import HEAD_BYTES, MAGIC, SEGMENT_HEADER_BYTES, parse_segment_header
from racos.storage.scan import Scan
from racos.storage.segment import segment_name
from racos.storage.vow import VOW_NAME, Written, write_vow
from tests.node.cluster import Cluster
from tests.node.test_accounts import SETUP, by
from tests.salvage.test_schedules import CLUSTER, keep
from tests.storage.sectors import SMALL_FILES, bad_sector
from tests.storage.test_damage import STRAYS
from tests.storage.test_log import commit

KEYS = [b"k%d" % number for number in range(8)]
ANEW = Written(1, fresh=False, kept=False, upto=-1)
SMALL = KEYS[3]  # whole in every log


@pytest.fixture
def members(tmp_path: Path) -> list[Path]:
    """The directories of three members; without an index, so that all is in their logs."""
    cluster = Cluster(3, 1, 2)
    for number, key in enumerate(KEYS):
        put = Put(key, key * (1 if key == SMALL else 100))
        cluster.do(0, guarded(put, 0, reads=True) if number % 2 else put)
    return left_of(cluster, tmp_path)


def left_of(cluster: Cluster, tmp_path: Path) -> list[Path]:
    cluster.run(1.0)
    for lane in range(3):
        cluster.crash(lane)
    return [keep(cluster.disks[lane], lane, 3, tmp_path / f"n{lane}") for lane in range(3)]


def damage(directory: Path, kind: Kind, number: int) -> None:
    """Change a byte in the body of one record of that kind."""
    disk = OsDisk(directory / "log")
    file = disk.open(segment_name(1))
    header = parse_segment_header(file.read(0, SEGMENT_HEADER_BYTES))
    with closing(Scan(file, header)) as scan:
        found = []
        while (stored := scan.next()) is not None:
            if stored.kind == kind:
                found.append(stored)
    path = directory / "log" / segment_name(1)
    data = bytearray(path.read_bytes())
    data[found[number].body] ^= 0xFF
    path.write_bytes(data)


def forget(directory: Path) -> None:
    """As the directory of a member that lost its disk, right after its start."""
    shutil.rmtree(directory / "log")
    write_vow(OsDisk(directory / "log"), ANEW)


def run(*directories: Path, accept_loss: bool = False) -> tuple[Salvaged, set[bytes]]:
    """What was found, and the keys in the backup."""
    file = directories[0].parent / "left.db"
    file.unlink(missing_ok=True)
    found = salvage(directories, file, accept_loss=accept_loss)
    assert (found.size is not None) == file.exists()
    if found.size is None:
        return found, set()
    with Source(file) as source:
        return found, {kv.key for kv in source.versions()}


def test_a_working_copy_that_is_named_after_the_backup_stays(members, tmp_path):
    copy = members[0].rename(tmp_path / "n0.work")
    before = set(tmp_path.rglob("*"))
    assert salvage([copy, members[1]], tmp_path / "n0").is_whole
    assert set(tmp_path.rglob("*")) == before | {tmp_path / "n0"}


def test_the_index_beside_the_backup_is_as_private_as_that(tmp_path):
    (tmp_path / "index").mkdir()
    thaw(tmp_path / "index", tmp_path / "copy")
    assert (tmp_path / "copy").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("name", STRAYS)
def test_a_stray_file_costs_nothing(members, name):
    before = run(members[0], members[1])[0].sources[0].damage
    (members[0] / "log" / name).write_text("no segment")
    found, keys = run(members[0], members[1])
    assert (found.is_whole, keys, found.sources[0].damage) == (True, set(KEYS), before)


@pytest.mark.parametrize("name", SMALL_FILES)
def test_a_small_file_that_cannot_be_read_is_named_and_done_without(members, monkeypatch, name):
    path = bad_sector(monkeypatch, members[0] / "log" / name)
    found, keys = run(members[0], members[1])
    assert (found.is_whole, keys) == (True, set(KEYS))
    assert found.sources[0].damage.count(f"{path}: Input/output error") == 1
    assert found.is_complete == (name != VOW_NAME)


def test_so_is_a_segment_that_others_make_up_for(members, monkeypatch):
    path = bad_sector(monkeypatch, members[0] / "log" / segment_name(1))
    found, keys = run(*members)
    assert (found.is_whole, keys) == (True, set(KEYS))
    assert f"{path}: Input/output error" in found.sources[0].damage


@pytest.mark.parametrize("name", SMALL_FILES)
def test_a_lack_of_rights_is_no_damage(members, monkeypatch, name):
    path = bad_sector(monkeypatch, members[0] / "log" / name, code=errno.EACCES)
    with pytest.raises(PermissionError, match=re.escape(str(path))):
        run(*members, accept_loss=True)


def test_a_batch_that_cannot_be_read(members: list[Path]) -> None:
    damage(members[0], Kind.PAY, 3)
    damage(members[1], Kind.PAY, 3)
    found, keys = run(members[0], members[1])
    assert (found.lost_batches, found.is_complete, found.size) == (1, False, None)
    assert len(found.sources[0].damage) == 2
    found, keys = run(members[0], members[1], accept_loss=True)
    assert keys == set(KEYS) - {SMALL}
    found, keys = run(*members)
    assert found.is_whole
    assert keys == set(KEYS)


def test_a_guard_that_orders_a_large_value_needs_its_fragments(tmp_path: Path) -> None:
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"large", b"m" * 500))
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"large", b"l")
    cluster.do(0, Txn((guard,), (Put(b"won"),), (Put(b"lost"),)))
    members = left_of(cluster, tmp_path)
    found, keys = run(members[1], members[2])
    assert (found.is_whole, keys) == (True, {b"large", b"won"})
    found, _ = run(members[1])
    assert (found.lost_writes, found.size) == (1, None)


def test_what_users_wrote_is_there_and_what_they_were_refused_is_not(tmp_path):
    cluster = Cluster(3, 1, 2)
    for command in [*SETUP[:-1], RoleGrant("r", 2, b"a", b"c"), SETUP[-1]]:
        cluster.do(0, command)
    for command in (Put(b"a", b"1"), Put(b"x", b"1"), guarded(Put(b"b", bytes(500)), 0, True)):
        cluster.submit(0, by(cluster, 0, "ann", command))
    found, keys = run(*left_of(cluster, tmp_path)[1:])
    assert (found.is_whole, keys) == (True, {b"a", b"b"})


def test_what_was_decided_cannot_be_read(members: list[Path]) -> None:
    # Two of each: members end their records at different slots, and one may tell the other's.
    for member in members[:2]:
        damage(member, Kind.APPLIED, 3)
        damage(member, Kind.APPLIED, 2)
    found, _ = run(members[0], members[1])
    assert (found.gaps, found.size) == (1, None)
    assert run(members[0], members[1], accept_loss=True)[1] == set(KEYS)
    found, keys = run(*members)
    assert found.is_whole
    assert keys == set(KEYS)


def test_members_that_began_anew_and_have_nothing_yet(members: list[Path]) -> None:
    forget(members[0])
    found, _ = run(members[0])
    assert (found.has_state, found.is_whole, found.size) == (False, False, None)
    found, keys = run(members[0], *members[1:])
    assert keys == set(KEYS)
    assert found.is_complete


def test_a_member_that_has_the_state_again_but_no_vote(members: list[Path]) -> None:
    write_vow(OsDisk(members[0] / "log"), ANEW)
    found, keys = run(members[0], members[1])
    assert keys == set(KEYS)
    assert not found.is_complete


def test_the_same_directory_twice_is_one_member(members: list[Path]) -> None:
    found, _ = run(members[0], members[0].parent / "." / members[0].name)
    assert len(found.sources) == 1
    assert not found.is_complete


def test_unfit_directories(members: list[Path], tmp_path: Path) -> None:
    other = tmp_path / "other"
    itself = [Member(1, "x", ("http://127.0.0.1:1",))]
    check_or_create(other, member_id=1, cluster_id=7, name="x", members=itself, changes=1)
    empty = tmp_path / "empty"
    empty.mkdir()
    check_or_create(tmp_path / "early", member_id=1, cluster_id=7, name="x")
    for directories, why in (
        ([empty], "not the data directory of a member"),
        ([tmp_path / "none"], "not the data directory of a member"),
        ([tmp_path / "early"], "an earlier version wrote it"),
        ([members[0], other], "is of another cluster than"),
        ([other], "none of these directories has a log"),
    ):
        with pytest.raises(NotSalvaged, match=why):
            run(*directories)
    with DirectoryLock(members[0]), pytest.raises(NotSalvaged, match="in use by another process"):
        run(members[0])


def test_a_log_that_ends_too_early_does_not_count(members: list[Path]) -> None:
    path = members[0] / "log" / segment_name(1)
    path.write_bytes(path.read_bytes()[:2000])
    found, keys = run(members[0], members[1], accept_loss=True)
    assert not found.is_complete
    assert SMALL in keys
    found, keys = run(*members)
    assert found.is_complete
    assert keys == set(KEYS)


@pytest.fixture
def small(tmp_path: Path) -> list[Path]:
    """As `members`, with values that each of them has whole."""
    cluster = Cluster(3, 1, 2)
    for key in KEYS:
        cluster.do(0, Put(key, b"value of " + key))
        cluster.run(0.1)
    return left_of(cluster, tmp_path)


def end_cut(segment: Path) -> None:
    data = segment.read_bytes()
    segment.write_bytes(data[: data.index(b"value of k5")])


def emptied_with_the_mark(segment: Path) -> None:
    segment.write_bytes(b"")
    segment.with_name(MARK_NAME).write_bytes(b"")


def follow(segment: Path, *written: AppliedRecord, is_removed: bool) -> None:
    """Another segment follows, with these records, and this one goes."""
    header = parse_segment_header(segment.read_bytes()[:SEGMENT_HEADER_BYTES])
    disk = OsDisk(segment.parent)
    with closing(Log.open(disk, member_id=header.member_id, cluster_id=header.cluster_id)) as log:
        list(log.replay())
        log.end_segment()
        for record in written:
            log.append(*encode(record))
        commit(log)
        if is_removed:
            log.remove([1])
            commit(log)
    segment.unlink(missing_ok=True)


def left_to_an_index_that_is_gone(segment: Path) -> None:
    follow(segment, is_removed=True)
    segment.with_name(MARK_NAME).unlink()


def of_unknown_voters(segment: Path) -> None:
    path = segment.parents[1] / "identity.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"generation": 1}))


@pytest.mark.parametrize(
    "harm",
    [Path.unlink, end_cut, emptied_with_the_mark, left_to_an_index_that_is_gone, of_unknown_voters],
    ids=lambda harm: harm.__name__,
)
def test_a_log_without_its_end_is_a_loss_unless_enough_others_are_whole(small, harm) -> None:
    harm(small[0] / "log" / segment_name(1))
    for given in (small[:1], small[:2]):
        found, _ = run(*given)
        assert (found.is_complete, found.is_whole, found.size) == (False, False, None)
        assert "lacks its last records" in describe(found)[-1]
    assert run(*small[:2], accept_loss=True)[1] == set(KEYS)
    found, keys = run(*small)
    assert (found.is_complete, found.is_whole, keys) == (True, True, set(KEYS))


@pytest.mark.parametrize("is_removed", [True, False])
def test_a_log_without_its_beginning_counts_if_that_was_removed(small, is_removed) -> None:
    follow(small[0] / "log" / segment_name(1), AppliedRecord(1, 2, ()), is_removed=is_removed)
    found, keys = run(*small[:2], accept_loss=True)
    assert (found.is_complete, found.is_whole, keys) == (is_removed, is_removed, set(KEYS))


def test_an_unfinished_write_is_no_loss(small: list[Path]) -> None:
    end_cut(small[0] / "log" / segment_name(1))
    (small[0] / "log" / MARK_NAME).unlink()
    found, keys = run(small[0])
    assert (found.is_whole, keys) == (True, set(KEYS[:5]))


def test_neither_is_the_end_of_a_log_that_was_put_aside(small: list[Path]) -> None:
    end_cut(shutil.copytree(small[0] / "log", small[0] / "damaged-1" / "log") / segment_name(1))
    found, keys = run(small[0])
    assert (found.is_whole, keys) == (True, set(KEYS))


def test_an_end_that_the_disk_does_not_give_is_a_loss(small, monkeypatch) -> None:
    def intact(_scan, stored):
        if stored.head.sequence > 5:
            raise OSError(errno.EIO, "Input/output error")
        return True

    monkeypatch.setattr(Scan, "intact", intact)
    found, _ = run(small[0])
    assert (found.cut_logs, found.size) == (("n0",), None)


def put(round_: int, lane: int = 0) -> PayRecord:
    payload = BatchEncoder(Codec(2, 3), 64).prepare([Put(KEYS[round_], b"v")]).payload
    return PayRecord(lane, round_, payload, 0, says_one=True)


def applied(round_: int) -> AppliedRecord:
    return AppliedRecord(3 * round_, 3 * round_ + 3, (3 * round_,))


def logged(tmp_path: Path, *written, lane: int = 0) -> Path:
    """The directory of one of three members, with these records, each synced by itself."""
    disk = MemDisk()
    with closing(Log.open(disk, member_id=lane + 1, cluster_id=CLUSTER)) as log:
        list(log.replay())
        for record in written:
            log.append(*encode(record))
            commit(log)
    return keep(disk, lane, 3, tmp_path / f"n{lane}")


def spoil(directory: Path, number: int, part: str) -> None:
    """Of the record at that place in the log."""
    path = directory / "log" / segment_name(1)
    data = bytearray(path.read_bytes())
    start, end = [each.start() for each in re.finditer(MAGIC, data)][number : number + 2]
    if part == "all":
        data[start:end] = bytes(end - start)
    else:
        data[{"head": start, "header": start + HEAD_BYTES, "value": end - 1}[part]] ^= 0xFF
    path.write_bytes(data)


PARTS = ["head", "header", "value", "all"]


@pytest.mark.parametrize("part", PARTS)
def test_a_batch_above_all_that_is_applied_is_a_loss(tmp_path, part) -> None:
    member = logged(tmp_path, put(0), put(1), applied(0))
    spoil(member, 1, part)
    found, _ = run(member)
    assert (found.cut_logs, found.size) == (("n0",), None)


def test_so_is_one_that_an_earlier_batch_of_another_lane_follows(tmp_path) -> None:
    member = logged(tmp_path, put(1, lane=2), put(0), applied(0))
    spoil(member, 0, "value")
    assert run(member)[0].cut_logs == ("n0",)


def test_and_one_whose_remains_name_the_slot_of_another(tmp_path) -> None:
    member = logged(tmp_path, put(0), put(1)._replace(round=0), applied(0))
    spoil(member, 1, "value")
    assert run(member)[0].cut_logs == ("n0",)


@pytest.mark.parametrize(("number", "part"), [*((0, part) for part in PARTS), (2, "value")])
def test_an_applied_batch_that_another_log_has_is_no_loss(tmp_path, number, part) -> None:
    written = put(0), applied(0), put(1), applied(1)
    members = [logged(tmp_path, *written, lane=lane) for lane in range(2)]
    spoil(members[0], number, part)
    found, keys = run(*members)
    assert (found.is_whole, keys) == (True, set(KEYS[:2]))


def test_neither_is_a_record_that_was_no_batch(tmp_path) -> None:
    member = logged(tmp_path, put(0), ReserveRecord(9), applied(0))
    spoil(member, 1, "header")
    assert run(member)[0].is_whole


def test_zeros_before_synced_records_are_not_the_end_of_the_log(tmp_path) -> None:
    member = logged(tmp_path, put(0), applied(0), put(1), applied(1), put(2), applied(2))
    spoil(member, 2, "all")
    (member / "log" / MARK_NAME).unlink(missing_ok=True)
    found, keys = run(member, accept_loss=True)
    assert (found.lost_batches, keys) == (1, {KEYS[0], KEYS[2]})


def test_zeros_within_the_last_write_are(tmp_path) -> None:
    member = logged(tmp_path, put(0), applied(0))
    with closing(Log.open(OsDisk(member / "log"), member_id=1, cluster_id=CLUSTER)) as log:
        list(log.replay())
        for record in (put(1), applied(1)):
            log.append(*encode(record))
        commit(log)
    spoil(member, 2, "all")
    (member / "log" / MARK_NAME).unlink(missing_ok=True)
    found, keys = run(member)
    assert (found.is_whole, keys) == (True, {KEYS[0]})


def test_a_segment_that_was_removed_between_two_others_is_no_damage(tmp_path) -> None:
    member = logged(tmp_path, put(0), applied(0))
    with closing(Log.open(OsDisk(member / "log"), member_id=1, cluster_id=CLUSTER)) as log:
        list(log.replay())
        for record in (ReserveRecord(9), AppliedRecord(3, 6, ())):
            log.end_segment()
            log.append(*encode(record))
            commit(log)
        log.remove([2])
        commit(log)
    found, _ = run(member)
    assert found.is_whole
    assert found.sources[0].damage == (f"{member / 'index'}: there is no index",)
