"""`racos .. --help`, of every command: at once, whole, with what the options are and default to."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import typer.main

from bench.cli import app as bench
from cluster.commands import app
from cluster.mqtt.command import app as mqtt
from racos.sim.cli import app as sim
from racos.sim.engines_cli import app as engines
from racos.sim.explore_cli import app as explore

ROOT = Path(__file__).parents[2]
PASSED_ON = {"bench": bench, "sim": sim, "explore": explore, "engines": engines, "mqtt": mqtt}


def commands(command: Any, words: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """All that can be asked, each with its words; `serve` has a help of its own."""
    if len(words) == 1 and words[0] in PASSED_ON:
        command = typer.main.get_command(PASSED_ON[words[0]])
    yield words, command
    for name, part in getattr(command, "commands", {}).items():
        if name != "serve":
            yield from commands(part, (*words, name))


ALL = dict(commands(typer.main.get_command(app)))


@pytest.mark.process
@pytest.mark.slow
def test_help_loads_nothing_that_only_work_needs() -> None:
    code = (
        "import json, sys\n"
        "from cluster.cli import main\n"
        "for words in json.loads(sys.argv[1]):\n"
        "    sys.argv = ['racos', *words, '--help']\n"
        "    assert main() == 0, words\n"
        "    heavy = {'asyncio', 'crc32c', 'google', 'pydantic', 'racos.core', 'rich'}\n"
        "    assert not heavy & set(sys.modules), (words, heavy & set(sys.modules))\n"
    )
    words = json.dumps([["serve"], *ALL])
    subprocess.run(
        [sys.executable, "-c", code, words], cwd=ROOT, check=True, stdout=subprocess.DEVNULL
    )


@pytest.mark.parametrize("words", ALL, ids=" ".join)
def test_options_are_explained(words: tuple[str, ...]) -> None:
    command = ALL[words]
    assert command.help
    for option in command.params:
        if option.param_type_name == "option":
            assert option.help, option.name


def test_bench_is_whole_on_a_narrow_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    for words in ((), ("put",), ("compare",), ("store",), ("grow",)):
        with pytest.raises(SystemExit):
            bench([*words, "--help"], prog_name="racos bench", terminal_width=60)
        text = capsys.readouterr().out
        assert "…" not in text
        assert "[default: " in text or not words
