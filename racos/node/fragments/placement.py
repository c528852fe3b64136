"""Where the fragments of a value are, as far as one member knows: its own log tells about itself,
and the beats of the others tell up to where they hold their own fragment of everything.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from racos.core.quorum import bits

if TYPE_CHECKING:
    from racos.mvcc.command import CodedValue
    from racos.node.driver import Driver

__all__ = ["Holder", "Placement", "placement"]

HERE: Final = "here"  # durable, by this member's own log
MISSING: Final = "missing"
FETCHED: Final = "fetched"  # missing, and being rebuilt just now
LOST: Final = "lost"  # missing, and the others have too little to rebuild it
SAID: Final = "said"  # durable, by that member's own word
# It may have it, but has not said so yet; or the value is still coded for other lanes.
UNSAID: Final = "unsaid"


class Holder(NamedTuple):
    """One member, and what it holds."""

    lane: int
    fragments: tuple[int, ...]  # the one it should hold; of this member all it has
    state: str
    answers: bool


class Placement(NamedTuple):
    needed: int  # so many fragments rebuild the value
    holders: tuple[Holder, ...]


def placement(driver: Driver, value: CodedValue, now: float) -> Placement:
    position = driver.values.position(value)
    live, wholes = driver.live(now), driver.replica.peers.wholes
    generation = driver.succession.kept.generations.of_position(position)
    is_older = generation.number < driver.generation  # and lanes were other members'
    holders = []
    for lane in range(driver.quorum.total):
        fragments: tuple[int, ...] = (lane,)
        if lane == driver.me:
            fragments = tuple(bits(driver.catalog.held(position)))
            state = driver.healer.standing(position)
        elif is_older:
            fragments, state = (), UNSAID
        else:
            state = SAID if position < wholes[lane] else UNSAID
        holders.append(Holder(lane, fragments, state, bool(live >> lane & 1)))
    return Placement(generation.data, tuple(holders))
