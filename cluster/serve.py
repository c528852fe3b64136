"""One node in this process: flags to configuration, configuration to a running server."""

import gc
import os
import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from racos.node.settings.flags import Ask, Asked, ConfigError, help_text, read

from .stdout import answer


def serve(argv: Sequence[str], environ: Mapping[str, str], *, program: str, version: str) -> int:
    """Runs a node until it is told to stop; the exit code. Wrong flags: one line on stderr, 1."""
    _open_streams()
    if os.getpid() == 1:
        # In a container. Until the server listens to signals, it takes a handler to end this one.
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    if not __debug__:
        return _refuse(program, "python -O removes the checks that keep data safe: run without it")
    # What comes next is imported when it is needed: a wrong flag is told, and --help answered,
    # without loading the server.
    try:
        given = read(argv, environ)
        with _uncollected():
            from racos.node.settings.config import configure
        config = configure(given)
    except Asked as asked:
        return answer(version if asked.ask is Ask.VERSION else help_text(program))
    except ConfigError as error:
        return _refuse(program, str(error))
    with _uncollected():
        from etcdshim.server import run
    return run(config, program=program)


@contextmanager
def _uncollected() -> Iterator[None]:
    """Imports make hardly any garbage; to look for it meanwhile takes a tenth of a start."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def _open_streams() -> None:
    """A file of data that got the number of a closed one would be written to by any library."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)


def _refuse(program: str, reason: str) -> int:
    print(f"{program}: {reason}", file=sys.stderr)
    return 1
