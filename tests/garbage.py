"""What only a collection frees. That comes by the number of objects, whatever bytes they hold, and
hardly ever for those that have lived long."""

import gc
from contextlib import contextmanager
from types import FrameType

_OURS = ("racos.", "etcdshim.")


@contextmanager
def left_to_collector():
    """A set that afterwards has the names of our functions and classes among such garbage."""
    names = set()
    gc.collect()
    gc.disable()
    try:
        yield names
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        for each in gc.garbage:
            if isinstance(each, FrameType):
                if each.f_globals["__name__"].startswith(_OURS):
                    names.add(each.f_code.co_qualname)
            elif type(each).__module__.startswith(_OURS) and not isinstance(each, BaseException):
                names.add(type(each).__name__)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
