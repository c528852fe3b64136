"""What docs/mqtt.md tells people to type and to set exists."""

import re
import shlex
from pathlib import Path

import pytest
import typer.main

from cluster.mqtt.command import app
from cluster.mqtt.settings import Broker, Settings, Version
from racos.tls.client import ClientTls

TEXT = (Path(__file__).parents[2] / "docs" / "mqtt.md").read_text()
LINES = [
    shlex.split(line.rstrip(" &")) for line in re.findall(r"^racos mqtt (.*)$", TEXT, re.MULTILINE)
]


@pytest.mark.parametrize("words", LINES, ids=" ".join)
def test_a_command_is_understood(words: list[str]) -> None:
    given = typer.main.get_command(app).make_context("mqtt", words).params
    broker = Broker.read(given["broker"], "", ClientTls(), Version.V5)
    out, into = (given["prefix"], given["topic"]), (given["subscribe"], given["into"])
    assert Settings.read(given["name"], broker, out, into)


def test_the_table_has_every_option() -> None:
    assert LINES
    options = {
        option
        for param in typer.main.get_command(app).params
        for option in param.opts
        if not getattr(param, "hidden", False)
    }
    table = TEXT.partition("## Options")[2].partition("\nWith ")[0]
    assert set(re.findall(r"`(--[a-z-]+)`", table)) == options - {"--help"}
