"""Which callers a member catches up from that it has not heard of."""

import asyncio

import pytest

from racos.node.growth.guests import PEERS_MAX
from racos.node.growth.guides import AWAY_SECONDS, PATIENCE_SECONDS, Guides, Own, objection
from racos.node.settings.identity import Identity, Member
from racos.storage import identity as stored

DIRECTORY = 77
URLS = ("http://127.0.0.1:9",)
FOUNDERS = tuple(Member(id_, f"n{id_}", URLS) for id_ in (1, 2, 3))
OWN = Own(Identity(9, 3, 2, FOUNDERS, b""), DIRECTORY, is_empty=False)
ADDED = Own(OWN.identity._replace(changes=1), DIRECTORY, is_empty=True)
CALLERS = range(4, 40)


def told(directory: int = DIRECTORY, **changed) -> stored.Identity:
    members = (Member(3, "n3", URLS, (), directory), *[Member(id_, "", URLS) for id_ in CALLERS])
    return stored.Identity(3, 9, "n3", members, changes=4)._replace(**changed)


@pytest.mark.parametrize(
    ("answer", "own", "why"),
    [
        (told(), OWN, ""),
        (told(78), OWN, "does not know this data directory"),
        (told(0), OWN, "does not know this data directory"),
        (told(0), ADDED, ""),
        (told(0), ADDED._replace(is_empty=False), "does not know this data directory"),
        (told(0), OWN._replace(is_empty=True), "does not know this data directory"),  # a founder
        (told(78), ADDED, "does not know this data directory"),
        (told(cluster_id=8), OWN, "another cluster"),
        (told(origin=5), OWN, "another cluster"),
        (told(member_id=4), OWN, "another cluster"),
        (told(members=told().members[:1]), OWN, "another cluster"),
        (told(changes=1), ADDED, "no later change"),
    ],
)
def test_a_guide_is_of_this_very_cluster_and_knows_more(answer, own, why):
    found = objection(own, 4, answer)
    assert why in found
    assert bool(found) == bool(why)


class Rig:
    def __init__(self, answer: stored.Identity | str) -> None:
        self.own, self.answer, self.questions = OWN, answer, 0
        self.guides = Guides(lambda: self.own, self._ask)
        self.now = asyncio.get_running_loop().time() - PATIENCE_SECONDS

    async def _ask(self, _urls) -> stored.Identity | str:
        self.questions += 1
        return self.answer

    async def call(self, *ids: int, after: float = 0.0) -> None:
        self.now += after
        for id_ in ids:
            self.guides.called(id_, URLS, self.now)
        await asyncio.sleep(0)

    def wanted(self, removed=(), connected=(), after: float = 0.0) -> list[int]:
        self.now += after
        return [each.id for each in self.guides.wanted(removed, connected, self.now)]


async def guided() -> Rig:
    rig = Rig(told())
    await rig.call(4)
    await rig.call(4, after=PATIENCE_SECONDS + 0.01)
    assert rig.wanted() == [4]
    return rig


async def test_one_whose_addition_is_applied_in_time_is_not_asked():
    rig = Rig(told())
    await rig.call(4)
    await rig.call(4, after=PATIENCE_SECONDS / 2)
    assert (rig.questions, rig.wanted()) == (0, [])


async def test_one_that_does_not_answer_is_named_once_and_asked_again_later(caplog):
    rig = Rig("it does not answer")
    await rig.call(4)
    for _ in range(5):
        await rig.call(4, after=PATIENCE_SECONDS / 4 + 0.01)
    assert (rig.questions, rig.wanted()) == (1, [])
    await rig.call(4, after=5 * PATIENCE_SECONDS)
    assert rig.questions == 2
    assert caplog.messages == [
        "member.unknown id=4 calls, and is not listened to: it does not answer"
    ]
    rig.answer = told()
    await rig.call(4, after=PATIENCE_SECONDS)
    assert rig.wanted() == [4]


@pytest.mark.parametrize(
    ("identity", "removed", "stays"),
    [
        (OWN.identity._replace(changes=3), (), True),
        (OWN.identity._replace(changes=4), (), False),
        (OWN.identity._replace(members=(*FOUNDERS, Member(4, "", URLS))), (), False),
        (OWN.identity, (4,), False),
    ],
)
async def test_a_guide_stays_until_it_is_known_or_has_nothing_to_tell(identity, removed, stays):
    rig = await guided()
    rig.own = OWN._replace(identity=identity)
    assert rig.wanted(removed) == [4] * stays


async def test_one_that_is_away_for_long_is_forgotten():
    rig = await guided()
    assert rig.wanted(connected=[4], after=2 * AWAY_SECONDS) == [4]
    assert rig.wanted(after=AWAY_SECONDS - 1) == [4]
    assert rig.wanted(after=2) == []


async def test_many_callers_are_asked_one_at_a_time_and_only_so_many_are_talked_to():
    rig = Rig(told())
    await rig.call(*CALLERS)
    await rig.call(*CALLERS, after=PATIENCE_SECONDS + 0.01)
    assert rig.questions == 1
    for _ in CALLERS:
        await rig.call(*CALLERS)
    assert rig.questions == PEERS_MAX
    assert len(rig.wanted()) == PEERS_MAX - len(FOUNDERS)
