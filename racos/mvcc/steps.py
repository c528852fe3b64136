"""Work in steps: each `next` does a little, and the result comes at the end. In between others may
do something."""

from collections.abc import Generator

__all__ = ["Steps", "finish"]

type Steps[T] = Generator[None, None, T]


def finish[T](steps: Steps[T]) -> T:
    """All that is left, at once."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
