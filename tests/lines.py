"""Work counted in lines of Python, so that a busy machine says the same as a quiet one."""

import asyncio
import sys
from contextlib import contextmanager


@contextmanager
def _counting():
    """A list, to whose last number each line adds one."""
    lines = [0]

    def count(_frame, event, _argument):
        lines[-1] += event == "line"
        return count

    before = sys.gettrace()
    sys.settrace(count)
    try:
        yield lines
    finally:
        sys.settrace(before)


def counted(work):
    """The result of work in steps, and the lines of the longest one."""
    with _counting() as lines:
        try:
            while True:
                next(work)
                lines.append(0)
        except StopIteration as end:
            return end.value, max(lines)


async def counted_turns(work):
    """The result of a coroutine, and the lines of the loop's longest turn meanwhile."""
    task = asyncio.ensure_future(work)
    with _counting() as lines:
        while not task.done():
            await asyncio.sleep(0)
            lines.append(0)
    return task.result(), max(lines)
