"""What a server logs, and where, as a collector of logs finds it."""

import json
from pathlib import Path

import pytest

from cluster.spec import lay_out
from tests.e2e.serving import refusal, serve, serving

pytestmark = [pytest.mark.process, pytest.mark.slow]


def flags(directory: Path, *more: str) -> list[str]:
    spec = lay_out(1, system="racos", client_port=0)
    return [*spec.node_flags(spec.nodes[0], directory / "n1"), *more]


def test_every_line_is_json_on_all_outputs(tmp_path: Path) -> None:
    path = tmp_path / "racos.log"
    more = ["--log-format=json", f"--log-outputs=stderr,{path}", "--max-wals=3"]
    with serving(flags(tmp_path, *more)) as process:
        process.terminate()
        assert process.wait(30) == 0
    told = [json.loads(line) for line in path.read_text().splitlines()]
    assert all(list(each) == ["level", "ts", "caller", "msg"] for each in told)
    assert told[0]["level"] == "warn"
    assert "--max-wals is accepted but has no effect" in told[0]["msg"]
    assert "ready to serve client requests" in [each["msg"] for each in told]


def test_a_refusal_is_on_stderr_wherever_the_log_goes(tmp_path: Path) -> None:
    path = tmp_path / "racos.log"
    outputs = f"--log-outputs={path}"
    told = refusal(serve(flags(tmp_path, outputs, "--data-dir=/proc/racos")))
    assert "/proc/racos" in told
    assert path.read_text().endswith(f"{told}\n")
    assert f"{path}/x" in refusal(serve(flags(tmp_path, f"{outputs}/x")))


def test_a_full_log_is_put_aside(tmp_path: Path) -> None:
    path, old = tmp_path / "racos.log", "an old line\n" * 100_000
    path.write_text(old)
    more = ["--enable-log-rotation", '--log-rotation-config-json={"maxsize":1}']
    with serving(flags(tmp_path, f"--log-outputs=stderr,{path}", *more)) as process:
        process.terminate()
        assert process.wait(30) == 0
    assert [each.read_text() for each in tmp_path.glob("racos-*.log")] == [old]
    assert "ready to serve client requests" in path.read_text()
