"""Runs a command again and again, and tells it to end at another place each time.

    python -m tests.e2e.interrupter DIRECTORY WORD..

The places are those where Python looks for signals: a function begins, or one in C has returned.
Prints a line for each run that ends wrongly or leaves a draft in DIRECTORY, and then how many
places there were. A run that hangs ends this process with the stacks of all threads.
"""

import faulthandler
import gc
import io
import signal
import sys
import threading
from contextlib import redirect_stdout, suppress
from pathlib import Path

import typer

from cluster import commands

HANG_SECONDS = 20
CALLERS = 3  # that tell one place from another

set_handler = signal.signal


class Interrupter:
    def __init__(self):
        self.places = set()
        self.place = None  # of this run

    def follow(self, number, handler):
        """In the place of `signal.signal`: only while the command takes SIGTERM itself."""
        if number == signal.SIGTERM:
            sys.setprofile(None)
        before = set_handler(number, handler)
        if number == signal.SIGTERM and callable(handler) and self.place is None:
            sys.setprofile(self._on_event)
        return before

    def _on_event(self, frame, event, _argument):
        if event not in ("call", "c_return") or frame.f_code.co_filename == __file__:
            return
        place = ()
        while frame is not None and len(place) < CALLERS:
            place += ((frame.f_code.co_filename, frame.f_lineno, frame.f_lasti),)
            frame = frame.f_back
        if place not in self.places:
            self.places.add(place)
            self.place = place
            sys.setprofile(None)
            signal.raise_signal(signal.SIGTERM)


def outcome(command, words):
    faulthandler.dump_traceback_later(HANG_SECONDS, exit=True)
    try:
        with redirect_stdout(io.StringIO()):
            return command.main(list(words), standalone_mode=False)
    except Exception as error:  # a wrong end, which is printed
        return repr(error)
    finally:
        set_handler(signal.SIGTERM, signal.SIG_DFL)
        # A run stands for a process, with which this would go: see `Client._exclusively`.
        with suppress(RuntimeError):
            threading._active_limbo_lock.release()


def main():
    directory, *words = sys.argv[1:]
    command = typer.main.get_command(commands.app)
    assert outcome(command, words) is None  # all is imported now
    gc.freeze()
    gc.disable()  # collections would come at other places from run to run
    interrupter = Interrupter()
    signal.signal = interrupter.follow
    while True:
        gc.collect()
        interrupter.place = None
        code = outcome(command, words)
        if interrupter.place is None:
            break
        drafts = list(Path(directory).glob("*.part"))
        if code != 128 + signal.SIGINT or drafts:
            print(code, drafts, interrupter.place)
        for draft in drafts:
            draft.unlink()
    print(len(interrupter.places))


if __name__ == "__main__":
    main()
