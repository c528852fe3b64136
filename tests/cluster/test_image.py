"""The container image, as podman or docker runs it. Build it as docs/service.md says, and then:

RACOS_IMAGE=racos python -m pytest tests/cluster/test_image.py
"""

import os
import shutil
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster.test_deploy import member_container

IMAGE = os.environ.get("RACOS_IMAGE", "")
ENGINE = shutil.which("podman") or shutil.which("docker") or ""
# What Kubernetes is asked for, too; and no network.
CONFINED = ("--read-only", "--cap-drop=all", "--security-opt=no-new-privileges", "--network=none")
PATIENCE = 60  # seconds
ASK = "import sys, urllib.request as web; print(web.urlopen(sys.argv[1]).read().decode(), end='')"

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(not (IMAGE and ENGINE), reason="RACOS_IMAGE names no image, or no engine"),
]


def engine(*words: str, given: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [ENGINE, *words], input=given, capture_output=True, text=True, timeout=PATIENCE, check=False
    )


def told(*words: str, given: str = "") -> str:
    done = engine(*words, given=given)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def volume() -> Iterator[str]:
    name = f"racos-{uuid.uuid4()}"
    yield name
    told("volume", "rm", name)


@contextmanager
def running(volume: str, *words: str) -> Iterator[str]:
    """A container's name. At the end it is told to stop, and has to do so in order."""
    name = told("run", "--detach", *CONFINED, f"--volume={volume}:/data", IMAGE, *words).strip()
    try:
        yield name
        told("stop", name)
        assert told("inspect", "--format={{.State.ExitCode}}", name).strip() == "0"
    finally:
        told("rm", "--force", name)


def test_a_new_container_has_what_the_last_one_was_given(volume: str) -> None:
    with running(volume) as name:
        told("exec", "--interactive", name, "racos", "put", "greeting", "-", given="hello")
    with running(volume) as name:
        assert told("exec", name, "racos", "get", "greeting") == "hello"


def test_it_takes_the_command_line_of_the_manifests(volume: str) -> None:
    container = member_container()
    words = [word.replace("$(NAME)", "racos-0") for word in container["args"]]
    path = container["livenessProbe"]["httpGet"]["path"]
    with running(volume, *words) as name:
        end = time.monotonic() + PATIENCE
        question = ("exec", name, "python", "-c", ASK, f"http://127.0.0.1:2379{path}")
        while engine(*question).returncode and time.monotonic() < end:
            pass  # as a probe does: again until it answers
        assert told(*question) == "ok\n"


def test_a_wrong_flag_is_told_in_one_line() -> None:
    done = engine("run", "--rm", "--network=none", IMAGE, "serve", "--wrong")
    assert done.returncode == 1
    assert done.stderr.strip().splitlines()[-1].startswith("racos serve: flag provided but not")
