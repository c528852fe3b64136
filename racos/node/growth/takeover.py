"""What a driver takes over from the one of the generation before, on the same log and index."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from racos.errors import NotForLearner, RequestTimedOut
from racos.node.requests.leases import take_back

if TYPE_CHECKING:
    from racos.node.driver import Driver


def take_over(new: Driver, old: Driver, peers: Mapping[int, int]) -> None:
    """Go on with what waits there. `peers`: their numbers in the old generation and in this one;
    connections are to be told of afterwards."""
    assert old.succession.is_over, "it has still to end its generation"
    new.proof.trust(old.proof)
    new.values.inherit(old.values)
    new.untold = min(new.untold, old.untold)
    # Those that are behind are told how the old generation ended.
    new.keeper.inherit(old.keeper)
    for before, now in peers.items():
        if before in old.hellos:
            new.greeted(now, old.hellos[before])
        guest = old.guests.known.get(before)
        if (
            now < new.quorum.total
            and now != new.me
            and (guest is None or guest.generation < new.generation)
        ):
            new.guests.expect(now)
            new.replica.peer_down(now)  # nobody waits for it before it has come as far
    if old.relay is not None:
        old.relay.take_back()
    if new.relay is None or new.relay.serves:
        new.batcher.inherit(old.batcher)
    else:
        old.batcher.fail_all(NotForLearner())
    for read in old.take_reads():
        if not take_back(read, new.leases):
            new.read(read)
    for id_, reply in old.leases.take():
        new.leases.keep_alive(id_, reply)
    old.stop(RequestTimedOut())
