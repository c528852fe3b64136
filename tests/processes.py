"""Programs that run beside a test."""

import subprocess
from contextlib import contextmanager


@contextmanager
def running(words, **options):
    """As `Popen`, which after a failed assertion would wait for ever: this one kills the rest."""
    with subprocess.Popen(words, **options) as process:
        try:
            yield process
        finally:
            process.kill()
