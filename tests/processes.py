"""Programs that run beside a test."""

import os
import stat
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

_PYTHONS = (Path(sys.executable).resolve(), Path(sys.base_prefix, "bin"))  # the last may be a link
_PLACES = [place for path in (*_PYTHONS, Path(__file__).resolve()) for place in path.parents]
needs_another_user = pytest.mark.skipif(
    os.geteuid() != 0 or not all(place.stat().st_mode & stat.S_IXOTH for place in _PLACES),
    reason="only root can act for somebody else, who has to reach Python and this clone",
)


@contextmanager
def running(words, **options):
    """As `Popen`, which after a failed assertion would wait for ever: this one kills the rest."""
    with subprocess.Popen(words, **options) as process:
        try:
            yield process
        finally:
            process.kill()
