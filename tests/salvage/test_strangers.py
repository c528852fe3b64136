"""Directories of two clusters that had the same flags, and of one whose members were rebuilt."""

import json
import shutil

import pytest

from racos.node.disk.datadir import ASIDE
from racos.salvage.salvage import NotSalvaged, salvage
from racos.storage.disk import OsDisk
from racos.storage.identity import IDENTITY_NAME
from racos.storage.vow import VOW_NAME, Written, write_vow
from tests.salvage.test_damage import members

__all__ = ["members"]


def note(directories, lane, numbers, *, kept=True):
    """The member knows these numbers of the three directories, its own among them; 0: none."""
    path = directories[lane] / IDENTITY_NAME
    identity = json.loads(path.read_text())
    for other, (member, number) in enumerate(zip(identity["members"], numbers, strict=True)):
        if number and other != lane:
            member["directory"] = f"{number:x}"
    path.write_text(json.dumps(identity))
    written = Written(numbers[lane], fresh=not kept, kept=kept, upto=-1)
    write_vow(OsDisk(directories[lane] / "log"), written)


@pytest.mark.parametrize(("one", "other"), [(0, 1), (1, 0), (1, 2), (2, 0)])
def test_those_of_two_clusters_are_refused(members, tmp_path, one, other):
    """The last has met nobody."""
    for lane, numbers in enumerate([(1, 2, 3), (4, 5, 6), (0, 0, 9)]):
        note(members, lane, numbers)
    told = f"{members[other]} is of another cluster than {members[one]}, though"
    with pytest.raises(NotSalvaged, match=told):
        salvage([members[one], members[other]], tmp_path / "out.db", accept_loss=True)
    assert not (tmp_path / "out.db").exists()


@pytest.mark.parametrize(
    ("first", "second", "kept"),
    [
        pytest.param((1, 2, 3), (1, 5, 3), True, id="rebuilt while the first was away"),
        pytest.param((1, 2, 3), (0, 5, 3), True, id="and it has not met the first"),
        pytest.param((1, 2, 3), (0, 5, 0), False, id="started on an empty directory, in vain"),
        pytest.param((1, 0, 0), (0, 2, 0), True, id="before numbers were noted"),
    ],
)
def test_those_of_one_are_not(members, tmp_path, first, second, kept):
    note(members, 0, first)
    note(members, 1, second, kept=kept)
    assert salvage(members[:2], tmp_path / "out.db").keys == 8


def test_a_damaged_vow_makes_no_stranger_and_counts_for_no_majority(members, tmp_path):
    note(members, 0, (1, 2, 3))
    note(members, 1, (0, 2, 0))
    path = members[1] / "log" / VOW_NAME
    path.write_bytes(path.read_bytes()[:-1] + b"?")
    found = salvage(members[:2], tmp_path / "out.db")
    assert (found.keys, found.is_complete) == (8, False)


def test_a_member_is_no_stranger_to_what_it_has_put_aside(members, tmp_path):
    note(members, 1, (0, 2, 0))
    shutil.copytree(members[1] / "log", members[1] / f"{ASIDE}1" / "log")
    note(members, 1, (0, 5, 0))
    assert salvage(members[:2], tmp_path / "out.db").keys == 8
