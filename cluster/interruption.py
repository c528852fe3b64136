"""Lets a command clear up when it is told to end, as it does after Ctrl-C."""

import signal
import sys
import threading
from collections.abc import Generator
from contextlib import contextmanager
from typing import Final

_AGAIN_SECONDS: Final = 0.01


@contextmanager
def interruptible() -> Generator[None]:
    """Meanwhile SIGTERM raises KeyboardInterrupt."""
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with _repeating_lost_interrupts():
            yield
    except RuntimeError as error:  # of `threading`, when it is interrupted between two locks
        if isinstance(error.__context__, KeyboardInterrupt):
            raise error.__context__ from None
        raise
    finally:
        signal.signal(signal.SIGTERM, before)


@contextmanager
def _repeating_lost_interrupts() -> Generator[None]:
    """Python drops what a finalizer or a weak reference's callback raises, as at the end of each
    import, and the command would go on. Raised again at once, it would be dropped again."""
    hook, thread = sys.unraisablehook, threading.get_ident()
    timers: list[threading.Timer] = []

    def on_dropped(dropped: sys.UnraisableHookArgs) -> None:
        if dropped.exc_type is KeyboardInterrupt:
            timer = threading.Timer(_AGAIN_SECONDS, signal.pthread_kill, (thread, signal.SIGTERM))
            timer.start()
            timers.append(timer)
        else:
            hook(dropped)

    sys.unraisablehook = on_dropped
    try:
        yield
    finally:
        sys.unraisablehook = hook
        for timer in timers:  # while the signal still has its handler
            timer.join()
