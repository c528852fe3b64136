"""What docs/{simulator,exploration,queue-engine}.md tell people to type is understood."""

import re
import shlex
from pathlib import Path

import pytest
import typer.main
from click import Command, Group

from bench.cli import app as bench
from cluster.commands import app as racos
from racos.node.settings.config import parse
from racos.sim.cli import app as sim
from racos.sim.engines_cli import app as engines
from racos.sim.explore_cli import app as explore

DOCS = Path(__file__).parents[2] / "docs"
APPS = {"bench": bench, "sim": sim, "explore": explore, "engines": engines}
LINES = [
    shlex.split(line, comments=True)[1:]
    for name in ("simulator", "exploration", "queue-engine")
    for line in re.findall(r"^racos .*$", (DOCS / f"{name}.md").read_text(), re.MULTILINE)
]


def test_there_are_commands() -> None:
    assert {words[0] for words in LINES} == {*APPS, "serve", "cluster"}


@pytest.mark.parametrize("words", LINES, ids=" ".join)
def test_a_command_is_understood(words: list[str]) -> None:
    if words[0] == "serve":
        assert parse([word for word in words[1:] if word != ".."], {}).warnings == ()
        return
    command: Command = typer.main.get_command(APPS.get(words[0], racos))
    rest = words[1:] if words[0] in APPS else words
    while isinstance(command, Group):
        command, rest = command.commands[rest[0]], rest[1:]
    command.make_context(words[0], rest)  # raises UsageError for what it does not know
