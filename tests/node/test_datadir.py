"""What a node finds in its data directory when it starts, and what it does about it."""

import errno
import random
import shutil
from pathlib import Path

import pytest

from cluster.spec import lay_out
from racos.core.engine import QUEUE
from racos.errors import ShelfError, ShelfFull
from racos.node.disk.datadir import ASIDE_MAX, LOG_FOLDER, DataDir, aside, set_aside
from racos.node.node import Node
from racos.node.settings.config import NodeConfig, parse
from racos.node.settings.identity import identify
from racos.storage.ballast import BALLAST_NAME
from racos.storage.copy_mark import is_marked_copy, mark_copy
from racos.storage.disk import OsDisk
from racos.storage.identity import DirectoryLock
from racos.storage.index import DAMAGED
from racos.storage.log import Damaged, LogError
from racos.storage.memdisk import MemDisk
from racos.storage.segment import segment_name
from racos.storage.vow import VOW_NAME, Written, read_vow
from tests.storage.test_log import commit

MEMBERS = tuple((f"n{i}", (f"http://127.0.0.1:{i}",)) for i in (1, 2, 3))


def datadir(path: Path, members: int = 3, **options: str) -> DataDir:
    config = NodeConfig(
        name="n1",
        data_dir=path,
        initial_advertise_peer_urls=MEMBERS[0][1],
        initial_cluster=MEMBERS[:members],
        **options,  # type: ignore[arg-type]
    )
    return DataDir(config, identify(config), OsDisk)


def started(data: DataDir) -> Written:
    """What the vow says after a start on this directory; it is closed again."""
    data.open()
    assert not list(data.log.replay())
    data.close()
    return data.vow.written


def mended(data: DataDir) -> Written:
    """The same, of a start that fails at first."""
    with pytest.raises(LogError) as error:
        started(data)
    data.mend(error.value)
    return started(data)


def test_an_empty_directory_is_fresh(tmp_path: Path) -> None:
    written = started(datadir(tmp_path))
    assert written.fresh
    assert not written.kept
    assert started(datadir(tmp_path)) == written


@pytest.mark.parametrize(
    ("members", "options"),
    [(1, {}), (2, {"engine": QUEUE}), (3, {"engine": QUEUE})],
    ids=["one", "two of the queue engine", "queue engine"],
)
def test_where_nobody_could_be_asked_it_is_taken_for_new(
    tmp_path: Path, members: int, options: dict[str, str]
) -> None:
    assert started(datadir(tmp_path, members, **options)).kept


@pytest.mark.parametrize("state", ["new", "existing"])
def test_one_of_two_has_to_hear_the_other_first(tmp_path: Path, state: str) -> None:
    written = started(datadir(tmp_path, 2, initial_cluster_state=state))
    assert (written.fresh, written.kept) == (True, False)


def test_in_an_existing_cluster_nothing_is_new(tmp_path: Path) -> None:
    written = started(datadir(tmp_path, initial_cluster_state="existing"))
    assert (written.fresh, written.kept) == (False, False)


def header_flipped(path: Path) -> None:
    segment = path / LOG_FOLDER / segment_name(1)
    content = bytearray(segment.read_bytes())
    content[30] ^= 1
    segment.write_bytes(content)


def segment_gone(path: Path) -> None:
    (path / LOG_FOLDER / "durable.mark").write_bytes(b"")
    segment = path / LOG_FOLDER / segment_name(1)
    segment.rename(segment.with_name(segment_name(2)))


def vow_cut(path: Path) -> None:
    (path / LOG_FOLDER / VOW_NAME).write_bytes(b"RACOSVOW")


def log_gone(path: Path) -> None:
    shutil.rmtree(path / LOG_FOLDER)


HARM = [header_flipped, segment_gone, vow_cut, log_gone]


@pytest.mark.parametrize("harm", HARM, ids=lambda harm: harm.__name__)
def test_what_is_damaged_is_put_aside_and_the_node_begins_without_memory(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, harm: object
) -> None:
    started(datadir(tmp_path))
    harm(tmp_path)  # type: ignore[operator]
    written = mended(datadir(tmp_path))
    assert (written.fresh, written.kept) == (False, False)
    (place,) = aside(tmp_path)
    assert (place / "index").is_dir()
    told = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert len(told) == 1
    assert "recover.begun" in told[0]
    assert str(tmp_path / LOG_FOLDER) in told[0]


@pytest.mark.parametrize("harm", HARM, ids=lambda harm: harm.__name__)
@pytest.mark.parametrize(("members", "options"), [(1, {}), (2, {}), (3, {"engine": QUEUE})])
def test_where_nobody_could_be_asked_damage_is_refused(
    tmp_path: Path, members: int, options: dict[str, str], harm: object
) -> None:
    started(datadir(tmp_path, members, **options))
    harm(tmp_path)  # type: ignore[operator]
    data = datadir(tmp_path, members, **options)
    with pytest.raises(Damaged) as error:
        started(data)
    with pytest.raises(Damaged):
        data.mend(error.value)
    assert not aside(tmp_path)


def test_a_log_of_another_member_and_a_newer_format_stay_where_they_are(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    data = datadir(tmp_path)
    segment = tmp_path / LOG_FOLDER / segment_name(1)
    content = bytearray(segment.read_bytes())
    content[8] = 99
    segment.write_bytes(content)
    with pytest.raises(LogError, match="is newer") as error:
        data.open()
    with pytest.raises(LogError):
        data.mend(error.value)
    other = datadir(tmp_path, initial_cluster_token="other")
    content[8] = 2
    segment.write_bytes(content)
    with pytest.raises(LogError, match="belongs to cluster") as error:
        other.open()
    with pytest.raises(LogError):
        other.mend(error.value)
    assert not aside(tmp_path)


def test_a_damaged_index_is_made_anew_from_a_whole_log(tmp_path: Path) -> None:
    written = started(datadir(tmp_path))
    (tmp_path / "index" / DAMAGED).write_text("a read found damage")
    data = datadir(tmp_path)
    with pytest.raises(ShelfError) as error:
        started(data)
    data.mend(error.value)
    assert started(data) == written
    assert not aside(tmp_path)


def rebuilding(path: Path, why: str, members: int = 3) -> DataDir:
    """A start has failed for its index, in which is a file `mine`; the next try is under way."""
    data = datadir(path, members)
    data.open()
    (path / "index" / "mine").touch()
    data.mend(ShelfError(why))
    data.open()
    assert not (path / "index" / "mine").exists()
    return data


@pytest.mark.parametrize(
    ("why", "members"),
    [("IO error: Permission denied", 3), ("IO error: Permission denied", 1), ("Corruption", 1)],
)
def test_an_index_that_the_log_cannot_replace_is_put_back(tmp_path: Path, why, members) -> None:
    with pytest.raises(ShelfError, match=f"{why}; it is kept.*: slots are missing"):
        rebuilding(tmp_path, why, members).mend(Damaged("slots are missing"))
    assert (tmp_path / "index" / "mine").exists()
    assert not aside(tmp_path)


@pytest.mark.parametrize("why", ["Corruption", "IO error: No such file or directory"])
def test_or_aside_with_the_log_if_it_is_damaged_and_others_can_help(tmp_path: Path, why) -> None:
    rebuilding(tmp_path, why).mend(Damaged("slots are missing"))
    assert (tmp_path / "damaged-1" / "index" / "mine").exists()


@pytest.mark.parametrize("has_started", [False, True])
def test_it_goes_only_once_a_start_without_it_has_succeeded(tmp_path: Path, has_started) -> None:
    data = rebuilding(tmp_path, "Corruption")
    if has_started:
        data.note_started()
    data.close()
    started(datadir(tmp_path))
    assert (tmp_path / "index" / "mine").exists() != has_started
    assert [each.name for each in tmp_path.glob("index*")] == ["index"]


def test_it_outlives_a_disk_without_room_for_a_second_one(tmp_path: Path) -> None:
    with pytest.raises(ShelfFull):
        rebuilding(tmp_path, "Corruption").mend(ShelfFull("No space left on device"))
    started(datadir(tmp_path))
    assert (tmp_path / "index" / "mine").exists()


def test_by_hand_it_is_put_aside_with_the_rest(tmp_path: Path) -> None:
    rebuilding(tmp_path, "Corruption").close()
    assert (set_aside(tmp_path, "by hand") / "index.unusable" / "mine").exists()
    assert not started(datadir(tmp_path)).kept


def test_without_the_whole_log_it_is_put_aside_too(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    data = datadir(tmp_path)
    (tmp_path / "index" / DAMAGED).write_text("a read found damage")
    data.mend(ShelfError("found before the log was open"))
    assert not started(data).kept
    assert len(aside(tmp_path)) == 1


@pytest.mark.parametrize("pattern", ["CURRENT", "MANIFEST-*", "*.sst"])
def test_so_is_one_that_lacks_a_file(tmp_path: Path, pattern: str) -> None:
    data = datadir(tmp_path)
    started(data)
    next((tmp_path / "index").glob(pattern)).unlink()
    with pytest.raises(ShelfError) as error:
        data.place.open()
    data.mend(error.value)
    assert len(aside(tmp_path)) == 1


def test_one_that_is_gone_is_named_and_no_empty_one_takes_its_place(tmp_path: Path) -> None:
    data = datadir(tmp_path, 1)
    data.open()
    list(data.log.replay())
    data.log.append(1, b"record")
    data.log.end_segment()
    commit(data.log)
    data.log.remove([1])
    commit(data.log)
    data.close()
    shutil.rmtree(tmp_path / "index")
    with pytest.raises(Damaged, match="the index is gone"):
        data.open()
    data.close()
    assert not (tmp_path / "index").exists()


def test_a_log_on_a_disk_that_is_not_mounted_is_no_damage(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    log_gone(tmp_path)
    (tmp_path / LOG_FOLDER).symlink_to("elsewhere")
    with pytest.raises(FileNotFoundError):
        started(datadir(tmp_path))


def test_a_disk_that_fails_is_no_damage(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    data = datadir(tmp_path)
    for error in (ShelfError("index cannot be opened: IO error: No space left"), OSError(5, "x")):
        with pytest.raises(type(error)):
            data.mend(error)
    assert not aside(tmp_path)


def test_a_crash_between_the_two_moves_is_found_by_the_next_start(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    header_flipped(tmp_path)
    (tmp_path / "damaged-1").mkdir()
    (tmp_path / "index").rename(tmp_path / "damaged-1" / "index")
    assert not mended(datadir(tmp_path)).fresh
    assert [place.name for place in aside(tmp_path)] == ["damaged-1", "damaged-2"]


def test_one_after_the_moves_does_not_make_the_directory_fresh(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    set_aside(tmp_path, "damaged")
    written = started(datadir(tmp_path))
    assert (written.fresh, written.kept) == (False, False)


def test_space_that_was_put_by_is_not_put_aside(tmp_path: Path) -> None:
    data = datadir(tmp_path)
    started(data)
    ballast = tmp_path / LOG_FOLDER / BALLAST_NAME
    assert ballast.stat().st_size > 0
    place = set_aside(tmp_path, "damaged")
    assert list((place / LOG_FOLDER).iterdir())
    assert not (place / LOG_FOLDER / BALLAST_NAME).exists()


def test_not_more_are_kept_than_a_person_will_look_at(tmp_path: Path) -> None:
    for _ in range(ASIDE_MAX):
        started(datadir(tmp_path))
        set_aside(tmp_path, "damaged")
    started(datadir(tmp_path))
    with pytest.raises(LogError, match=r"damaged; 3 damaged logs are in .* remove them first"):
        set_aside(tmp_path, "damaged")
    shutil.rmtree(tmp_path / "damaged-2")
    assert set_aside(tmp_path, "damaged").name == "damaged-4"
    with pytest.raises(LogError, match="neither a log nor an index"):
        set_aside(tmp_path, "damaged")


def test_a_single_node_does_not_begin_anew_behind_what_was_put_aside(tmp_path: Path) -> None:
    started(datadir(tmp_path, 1))
    place = set_aside(tmp_path, "by hand")
    with pytest.raises(LogError, match=f"{place.name} has one that was put aside"):
        started(datadir(tmp_path, 1))
    (place / LOG_FOLDER).rename(tmp_path / LOG_FOLDER)
    assert started(datadir(tmp_path, 1)).kept


def test_the_vow_is_the_first_file(tmp_path: Path) -> None:
    started(datadir(tmp_path))
    written = read_vow(OsDisk(tmp_path / LOG_FOLDER))
    (tmp_path / LOG_FOLDER / segment_name(1)).unlink()
    (tmp_path / LOG_FOLDER / "durable.mark").unlink()
    shutil.rmtree(tmp_path / "index")
    assert started(datadir(tmp_path)) == written


def test_a_torn_list_of_files_stops_no_start_where_nothing_can_be_linked(
    tmp_path, monkeypatch, caplog
):
    def refused(*_):
        raise PermissionError(1, "Operation not permitted")

    started(datadir(tmp_path))
    (books,) = (tmp_path / "index").glob("MANIFEST*")
    books.write_bytes(books.read_bytes() + b"to")
    monkeypatch.setattr(Path, "hardlink_to", refused)
    started(datadir(tmp_path))
    assert "they cannot be kept: Operation not permitted" in caplog.text


def link_elsewhere(path):
    target = path.with_name("elsewhere")
    path.rename(target)
    path.symlink_to(target)
    return target


def test_a_new_disk_for_the_log_stays_in_use(tmp_path):
    started(datadir(tmp_path))
    log_gone(tmp_path)
    (tmp_path / LOG_FOLDER / "lost+found").mkdir(parents=True)
    disk = link_elsewhere(tmp_path / LOG_FOLDER)
    written = mended(datadir(tmp_path))
    assert (written.fresh, written.kept) == (False, False)
    assert (disk / segment_name(1)).exists()


@pytest.mark.parametrize(
    "name", [VOW_NAME, "durable.mark", "removed.map", "old-copy", segment_name(1)]
)
def test_any_rest_of_a_log_is_put_aside(tmp_path, name):
    (tmp_path / LOG_FOLDER).mkdir()
    (tmp_path / LOG_FOLDER / name).touch()
    assert (set_aside(tmp_path, "by hand") / LOG_FOLDER / name).exists()


def test_an_index_behind_a_link_can_be_replaced_again_and_again(tmp_path, caplog):
    data = datadir(tmp_path)
    started(data)
    assert "files.elsewhere" not in caplog.text
    link_elsewhere(tmp_path / "index")
    data.open()
    for _ in range(2):
        data.place.stage().close()
        data.install()
    data.close()
    assert [path.name for path in tmp_path.glob("index*")] == ["index"]
    assert caplog.text.count(f"files.elsewhere {tmp_path / 'index'} is a link") == 1


def test_an_old_copy_stays_where_it_is(tmp_path):
    data = datadir(tmp_path)
    started(data)
    data.mark_as_copy("shown")
    with pytest.raises(LogError, match="an old copy"):
        mended(data)
    assert not aside(tmp_path)


def test_the_mark_of_an_old_copy_outlasts_a_power_cut():
    for seed in range(20):
        disk = MemDisk(random.Random(seed))
        mark_copy(disk)
        disk.crash()
        assert is_marked_copy(disk)


def test_an_old_copy_on_a_full_disk_is_named_all_the_same(tmp_path, monkeypatch):
    def full(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(OsDisk, "create", full)
    told = str(datadir(tmp_path).mark_as_copy("shown"))
    assert "an old copy" in told
    assert "cannot be noted here: No space left" in told


def test_a_start_warns_of_a_mounted_log(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(Path, "is_mount", lambda path: path.name == LOG_FOLDER)
    started(datadir(tmp_path))
    assert f"files.elsewhere {tmp_path / LOG_FOLDER} is a mount point" in caplog.text


def test_an_index_that_cannot_be_closed_does_not_hide_why_a_start_failed(tmp_path):
    data = datadir(tmp_path / "d")
    data.open()
    (tmp_path / "d" / "index").rename(tmp_path / "moved")
    with pytest.raises(ShelfError, match=r"^slots are missing; .*index cannot be closed"):
        data.mend(Damaged("slots are missing"))
    assert not aside(tmp_path / "d")


@pytest.mark.parametrize("has_started", [False, True])
async def test_nor_why_a_node_ends_and_the_directory_is_free(tmp_path, monkeypatch, has_started):
    def fail(*_):
        (tmp_path / "d" / "index").rename(tmp_path / "moved")
        raise OSError(errno.EIO, "the first error")

    if not has_started:
        monkeypatch.setattr(DataDir, "note_started", fail)
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path / "d"), {})
    with pytest.raises(OSError, match="the first error"):
        async with Node(config, identify(config), pytest.fail):
            fail()
    DirectoryLock(tmp_path / "d").close()
