"""Whom a member takes for one of another cluster with the same flags, and whom it never may."""

import pytest

from racos.node.integrity.acquaintance import Acquaintance, are_strangers
from racos.node.settings.identity import Identity, Member
from racos.storage.vow import Written

REBUILT = {"upto": 500}
EMPTY = {"fresh": True, "kept": False}


def said(lane, numbers, *, fresh=False, kept=True, upto=-1, met=()):
    """What one of the first two members tells the other. `numbers` are of all directories as it
    knows them; 0: it does not."""
    noted = [0 if other == lane else number for other, number in enumerate(numbers)]
    members = tuple(Member(id_, "", (), (), number) for id_, number in enumerate(noted, 1))
    identity, vow = Identity(9, lane + 1, lane, members, b""), (fresh, kept, upto, met)
    told = Acquaintance.of(identity, Written(numbers[lane], *vow), peer_id=2 - lane)
    return Acquaintance.decode(told.encode())


def verdict(one, other):
    assert are_strangers(one, other) == are_strangers(other, one), "or one of them would send"
    return are_strangers(one, other)


STRANGERS = {
    "all three began twice": (said(0, (1, 2, 3), met=(2, 3)), said(1, (4, 5, 6), met=(4, 6))),
    "two began without the third": (said(0, (1, 2, 3), met=(2, 3)), said(1, (0, 5, 6), met=(6,))),
    "one that was only told so": (said(0, (1, 2, 3), **REBUILT), said(1, (0, 5, 6))),
    "one that had not noted the other yet": (said(0, (1, 2, 3)), said(1, (0, 5, 0), met=(6,))),
    "one backup was restored twice": (said(0, (1, 2, 3)), said(1, (0, 5, 6))),
    "a cluster of two": (said(0, (1, 2), met=(2,)), said(1, (4, 5), met=(4,))),
}
FELLOWS = {
    "as ever": (said(0, (1, 2, 3), met=(2, 3)), said(1, (1, 2, 3), met=(1, 3))),
    "they have never met": (said(0, (1, 0, 3), met=(3,)), said(1, (0, 2, 0))),
    "a start on an empty directory by mistake": (said(0, (1, 2, 3)), said(1, (7, 2, 3))),
    "and only what it saw at the beginning": (said(0, (1, 0, 0), met=(3,)), said(1, (7, 2, 3))),
    "one is being rebuilt": (said(0, (1, 2, 3), met=(2, 3)), said(1, (7, 5, 0), **EMPTY)),
    "all others were rebuilt meanwhile": (
        said(0, (1, 2, 3, 4, 5), met=(2, 3, 4, 5)),
        said(1, (0, 6, 7, 8, 9), **REBUILT),
    ),
    "all have lost the files of their vows": (said(0, (4, 2, 3)), said(1, (1, 5, 3))),
    "both of two have": (said(0, (4, 2)), said(1, (1, 5))),
    "one has lost that and its notes": (said(0, (4, 0, 0)), said(1, (1, 2, 3), met=(1, 3))),
}


@pytest.mark.parametrize("case", STRANGERS)
def test_of_two_clusters(case):
    assert verdict(*STRANGERS[case])


@pytest.mark.parametrize("case", FELLOWS)
def test_of_one_cluster(case):
    assert not verdict(*FELLOWS[case])


def test_other_versions_say_less_or_more():
    one, other = STRANGERS["all three began twice"]
    data = other.encode()
    assert verdict(one, Acquaintance.decode(data + b"more"))
    assert not any(verdict(one, Acquaintance.decode(data[:end])) for end in range(len(data)))
