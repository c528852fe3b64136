"""docs/settings.md: its file is understood, and its tables say what the flags do."""

import re
from pathlib import Path

import pytest

from racos.node.settings.config import parse
from racos.node.settings.flag_table import FLAGS, Treatment
from racos.node.settings.logs import Rotation

TEXT = (Path(__file__).parents[2] / "docs" / "settings.md").read_text()
TREATMENT = {flag.name: flag.treatment for flag in FLAGS}


def test_the_file_is_understood(tmp_path: Path) -> None:
    (example,) = re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)
    path = tmp_path / "racos.yaml"
    path.write_text(example)
    config = parse([f"--config-file={path}"], {})
    assert config.warnings == ()
    assert config.n == 3
    assert config.client_tls is not None
    assert config.client_tls.client_cert_auth


@pytest.mark.parametrize(
    ("title", "treatment"),
    [
        ("Log", Treatment.USED),
        ("Plain HTTP", Treatment.USED),
        ("Flags without an effect", Treatment.IGNORED),
    ],
)
def test_flags_are_treated_as_told(title: str, treatment: Treatment) -> None:
    section = TEXT.split(f"## {title}\n")[1].split("\n## ")[0]
    rows = [line.split(" | ")[0] for line in section.splitlines() if line.startswith("| `")]
    named = [name for row in rows for name in re.findall(r"`--([a-z-]+)`", row)]
    assert named
    assert {name: TREATMENT[name] for name in named} == dict.fromkeys(named, treatment)


def test_the_default_of_rotation_is_as_told(tmp_path: Path) -> None:
    (default,) = re.findall(r"`(\{.*?\})`", TEXT)
    flags = ["--enable-log-rotation", f"--log-outputs={tmp_path / 'log'}"]
    told = parse([*flags, f"--log-rotation-config-json={default}"], {})
    assert told.log_rotation == Rotation() == parse(flags, {}).log_rotation
