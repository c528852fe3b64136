"""What a member is by its index, and whether its directory may speak."""

import random

import pytest

from racos.core.generations import Generations, Regroup
from racos.core.quorum import Quorum
from racos.mvcc.encoding import MEMBERS
from racos.mvcc.members.commands import Follower, Occupant
from racos.mvcc.members.table import Members, encode
from racos.mvcc.shelf import MemoryShelf
from racos.node.growth import frames
from racos.node.growth.kept import Kept, read_kept, write_kept
from racos.node.growth.succession import quorum_of, settle_vow, standing
from racos.node.log.checkpoint import write_applied
from racos.storage.memdisk import MemDisk
from racos.storage.vow import VowFile, Written

ONE, THREE = Quorum(1, 0, 1), Quorum(3, 1, 2)


def grown(*directories: tuple[int, int]) -> MemoryShelf:
    """The index of a cluster that went from one member to three."""
    kept = Kept(Generations.founded(ONE)).ended(Regroup(0, directories), 130)
    shelf = MemoryShelf()
    write_kept(shelf, kept._replace(generations=kept.generations.succeeded(THREE, 128)))
    occupants = tuple([Occupant(id_, "", (f"p{id_}",)) for id_ in (1, 2, 3)])
    waits = (Follower(Occupant(4, "", ("p4",)), wants_vote=True),)
    shelf.put(MEMBERS, encode(Members(3, occupants, (), waits)))
    write_applied(shelf, 5000, 9)
    return shelf


def test_what_was_written_is_read() -> None:
    shelf = grown((2, 77), (3, 78))
    kept = read_kept(shelf, ONE)
    assert kept.directories == ((2, 77), (3, 78))
    assert [each.total for each in kept.generations.known] == [1, 3]
    assert read_kept(MemoryShelf(), THREE).generations.newest.quorum.constants == (3, 1, 2)


@pytest.mark.parametrize("pairs", [False, True])
def test_so_is_the_change_that_ends_a_generation(pairs: bool) -> None:
    shelf = MemoryShelf()
    write_kept(shelf, Kept(Generations.founded(ONE)).ended(Regroup(0, ((2, 7),), (1, 2), pairs), 9))
    assert read_kept(shelf, ONE)[1:] == (((2, 7),), (1, 2), pairs)


@pytest.mark.parametrize(("member", "lane"), [(1, 0), (3, 2), (4, 3), (9, 3)])
def test_the_index_says_which_lane_a_member_has(member: int, lane: int) -> None:
    stands = standing(grown(), ONE, 0, member)
    assert (stands.quorum.constants, stands.lane, stands.is_new) == ((3, 1, 2), lane, False)


def test_a_new_member_has_its_lane_before_it_has_applied_that_it_was_added() -> None:
    """Others have told it, in this generation."""
    assert standing(grown(), ONE, 1, 9, generation=1).lane == 1
    assert standing(grown(), ONE, 1, 9, generation=0).lane == 3  # of an earlier one


def test_without_an_index_a_member_of_a_later_generation_has_no_part_yet() -> None:
    assert standing(MemoryShelf(), THREE, 1, 2, generation=1).is_new
    assert standing(MemoryShelf(), THREE, 3, 4).is_new  # it has no vote
    assert not standing(MemoryShelf(), THREE, 1, 2).is_new


@pytest.mark.parametrize(("number", "speaks"), [(77, True), (78, False)])
def test_a_vote_is_for_one_directory(number: int, speaks: bool) -> None:
    """What a member has in another one is no proof that it has said nothing."""
    written = Written(number, fresh=False, kept=False, upto=-1)
    file = VowFile(MemDisk(random.Random(0)), written)
    settle_vow(grown((2, 77)), file, ONE, 2)
    assert file.written.kept is speaks


@pytest.mark.parametrize(
    ("before", "voters", "after"),
    [
        (ONE, 3, (3, 1, 2)),
        (THREE, 5, (5, 2, 3)),
        (Quorum(5, 2, 3), 1, (1, 0, 1)),
        (Quorum(3, 1, 1), 5, (5, 2, 1)),  # whole copies were wanted
    ],
)
def test_the_code_follows_the_number_of_voters(
    before: Quorum, voters: int, after: tuple[int, int, int]
) -> None:
    assert quorum_of(Members(positions=(None,) * voters), before).constants == after


def test_frames_name_their_generation() -> None:
    sent: list[bytes] = []

    class Link:
        def send(self, lane: int, header: bytes, blobs: object = ()) -> bool:
            assert (lane, blobs) == (1, ())
            sent.append(header)
            return True

    frames.TaggedLink(Link(), 7).send(1, b"said")
    assert frames.split(sent[0]) == (7, b"said")
    assert frames.split(b"said") == (0, b"said")
    with pytest.raises(ValueError, match="cut off"):
        frames.split(frames.MARK)
