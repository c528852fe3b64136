"""Equal states."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from racos.mvcc.command import Command
from racos.mvcc.errors import StoreError
from racos.mvcc.store import Store
from racos.node.requests.applier import Applier
from racos.sim.violation import Violation


def digest_of(store: Store) -> bytes:
    """What two stores have in common exactly if their states are equal."""
    return store.state_digest()


class Seen(NamedTuple):
    digest: bytes
    lane: int


class Digests:
    """P-8: replicas that have applied the same hold the same state: keys, versions, leases.

    Looks are compared with each other, and at the end of the run with a store that never stopped,
    never took a state, and applied the whole order.

    Not verified: states between two looks (the world looks after every start, every state taken, a
    random part of the turns that applied something, and at the end), and results of commands (see
    `linear`).
    """

    def __init__(self) -> None:
        self.compared = 0
        self._seen: dict[int, Seen] = {}  # by position: all batches below it are applied

    def look(self, lane: int, applier: Applier) -> bool:
        """Whether there was something to see: no batch is half applied."""
        if not applier.between_batches:
            return False
        found = Seen(digest_of(applier.store), lane)
        known = self._seen.setdefault(applier.position, found)
        self.compared += known is not found
        if known.digest != found.digest:
            text = f"n{lane} and n{known.lane} differ, both with slots below"
            raise Violation("P-8", f"{text} {applier.position} applied")
        return True

    def check(self, order: Iterable[tuple[int, Command]], values: Mapping[bytes, bytes]) -> None:
        """`order`: all commands, each with its batch's place; `values`: by digest, those that are
        coded."""
        store = Store()
        looks = iter(sorted(self._seen.items()))
        position, seen = next(looks, (None, None))
        for place, command in order:
            while position is not None and position <= place:
                self._compare(store, position, seen)
                position, seen = next(looks, (None, None))
            loaded = {value: values[value.digest] for value in store.values_needed(command)}
            try:
                store.apply(command, loaded, False)
            except StoreError:
                continue  # refused everywhere
        while position is not None:
            self._compare(store, position, seen)
            position, seen = next(looks, (None, None))

    def _compare(self, store: Store, position: int, seen: Seen | None) -> None:
        assert seen is not None
        self.compared += 1
        if digest_of(store) != seen.digest:
            text = f"with slots below {position} applied n{seen.lane} had another state"
            raise Violation("P-8", f"{text} than they make")
