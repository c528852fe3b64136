"""What the other members' versions know, by what they said of themselves last."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from racos.node.peers.wire import Hello

if TYPE_CHECKING:
    from racos.node.driver import Driver


def all_know(driver: Driver, knows: Callable[[Hello], bool]) -> bool:
    """Whether each was heard since this member's start, and knows something. One that has never
    begun has no say: it will take the state."""
    everyone, hellos = driver.store.members.members.everyone, driver.hellos.values()
    if not everyone:  # they are those who founded the cluster
        return sum(map(knows, hellos)) == driver.quorum.total - 1
    said = {hello.member_id: knows(hello) for hello in hellos}
    return all(
        said.get(occupant.id, not occupant.name)
        for occupant in everyone
        if occupant is not None and occupant.id != driver.member_id
    )
