"""etcd's `--feature-gates`: which of them say what happens here anyway."""

from collections.abc import Callable, Iterator

__all__ = ["without_effect"]

# Members are compared at their start and all the time, and leases end when they should whatever
# member fails (README.md).
_ALWAYS = ("InitialCorruptCheck", "CompactHashCheck", "LeaseCheckpoint", "LeaseCheckpointPersist")


def without_effect(text: str, parse: Callable[[str], bool]) -> Iterator[str]:
    """The gates that are asked to be otherwise than they are. Raises ValueError."""
    for word in filter(None, map(str.strip, text.split(","))):
        name, equals, value = word.partition("=")
        if not equals:
            raise ValueError(f"missing bool value for {name}")
        if parse(value.strip()) != (name.strip() in _ALWAYS):
            yield word
