"""Python's collector, told which objects stay: a node stands still while it looks at them."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

__all__ = ["building_state", "keep_state", "replacing_state"]

# The first two, multiplied, are about how many objects one pause looks at, where many new ones
# stay: 400,000 took as long as others wait before they suspect a member.
_THRESHOLDS: Final = 20_000, 3, 100
_NEVER: Final = 1 << 30


@contextmanager
def building_state() -> Iterator[None]:
    """What is made now mostly stays, so it is looked at only once. The collector is not turned
    off: a long log may be replayed, whose garbage would pile up."""
    before = gc.get_threshold()
    gc.set_threshold(_THRESHOLDS[0], _NEVER, _NEVER)
    try:
        yield
    finally:
        gc.set_threshold(*before)


def keep_state() -> None:
    """A start is over. What it made stays: collections need not look at it again."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_THRESHOLDS)


@contextmanager
def replacing_state() -> Iterator[None]:
    """The old one is freed afterwards. Its parts know each other, so that takes a collection, and
    one that looks at what `keep_state` has put aside."""
    with building_state():
        yield
        gc.unfreeze()
        gc.collect()
