"""The log: its flags, the look of its lines, text of users in them, and rotation of its files."""

import gzip
import json
import logging
import os
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from racos.node.monitoring.log_files import PlainFile, RotatingFile
from racos.node.monitoring.logs import JsonLines, TextLines
from racos.node.settings.config import ConfigError, NodeConfig, parse
from racos.node.settings.logs import Rotation

HOSTILE = "a\nb\r\x1b[2J\u202e\u2028\ud800 ü"


def record(message: str, *args: object, level: int = logging.INFO, **more) -> logging.LogRecord:
    found = logging.LogRecord("racos", level, "/x/racos/node/node.py", 7, message, args, None)
    found.created, found.msecs = 1.5, 500.0
    found.__dict__.update(more)
    return found


def failure(text: str):
    try:
        raise ValueError(text)
    except ValueError:
        return sys.exc_info()


class TestLines:
    def test_json_has_the_keys_of_etcd(self) -> None:
        line = JsonLines().format(record("put.slow ms=%d", 5, level=logging.WARNING))
        assert line == (
            '{"level":"warn","ts":"1970-01-01T00:00:01.500Z","caller":"node/node.py:7",'
            '"msg":"put.slow ms=5"}'
        )

    def test_text_of_users_stays_in_its_line_and_comes_back_from_json(self) -> None:
        line = JsonLines().format(record("user=%s", HOSTILE))
        assert json.loads(line)["msg"] == f"user={HOSTILE}"
        for each in (line, TextLines().format(record("user=%s", HOSTILE))):
            assert each.splitlines() == [each]
            assert "ü" in each
            assert not set(each) & set(HOSTILE) - set("a b[2Jü")

    def test_errors_are_told_with_their_trace(self) -> None:
        error = failure("first\n2026-01-01 INFO forged")
        fields = json.loads(JsonLines().format(record("broke", exc_info=error)))
        assert fields["error"] == "first\n2026-01-01 INFO forged"
        assert "test_logs.py" in fields["stacktrace"]
        lines = TextLines().format(record("broke", exc_info=error)).splitlines()
        assert lines[1] == "Traceback (most recent call last):"
        assert lines[-1] == r"ValueError: first\n2026-01-01 INFO forged"


class TestFlags:
    def read(self, *flags: str) -> NodeConfig:
        return parse(flags, {})

    def test_the_default_is_text_on_stderr(self) -> None:
        config = self.read("--log-outputs=default", "--logger=zap")
        assert config == NodeConfig()
        assert (config.log_format, config.log_outputs) == ("console", ("stderr",))

    def test_several_outputs(self) -> None:
        config = self.read("--log-outputs=stdout,/var/log/racos.log,stdout")
        assert config.log_outputs == ("stdout", "/var/log/racos.log")

    def test_levels_and_formats_as_etcd_takes_them(self) -> None:
        levels = {"WARN": "warn", "warning": "warn", "dpanic": "panic", "": "info"}
        for text, level in levels.items():
            assert self.read(f"--log-level={text}").log_level == level
        assert self.read("--log-format=").log_format == "console"

    def test_rotation(self) -> None:
        rotated = ("--log-outputs=a.log", "--enable-log-rotation")
        assert self.read(*rotated).log_rotation == Rotation(100, 0, 0, False, False)
        given = '--log-rotation-config-json={"maxsize": 5, "MaxBackups": 3, "compress": true}'
        assert self.read(*rotated, given).log_rotation == Rotation(5, 0, 3, False, True)
        assert self.read(given).log_rotation is None
        for outputs in ("stderr,a.log", "stdout,a.log,stderr", "stderr,stdout"):
            assert self.read(f"--log-outputs={outputs}", "--enable-log-rotation").log_rotation

    @pytest.mark.parametrize(
        ("flags", "told"),
        [
            ("--log-format=text", "want one of json, console"),
            ("--logger=capnslog", "want one of zap"),
            ("--log-outputs=default,a.log", "stands alone"),
            ("--log-outputs=systemd/journal", "write to stderr"),
            ("--enable-log-rotation", "must have a single file"),
            ("--enable-log-rotation --log-outputs=a,b", "must have a single file"),
        ],
    )
    def test_what_cannot_be_is_told(self, flags: str, told: str) -> None:
        with pytest.raises(ConfigError, match=told):
            self.read(*flags.split())

    @pytest.mark.parametrize(
        ("text", "told"),
        [
            ("{x", "is not JSON"),
            ("[" * 100_000, "is not JSON"),
            ("5", "must be an object"),
            ('{"maxsize":"5"}', 'maxsize is "5": want a whole number'),
            ('{"maxsize":-1}', "maxsize is -1: want a whole number that is not negative"),
            ('{"compress":1}', "compress is 1: want true or false"),
            ('{"maxsise":1}', "has no 'maxsise'"),
        ],
        ids=lambda part: part[:20],
    )
    def test_bad_rotation_is_told(self, text: str, told: str) -> None:
        with pytest.raises(ConfigError, match=re.escape(told)):
            self.read(
                "--enable-log-rotation", "--log-outputs=a", f"--log-rotation-config-json={text}"
            )


class TestFiles:
    @pytest.fixture
    def path(self, tmp_path: Path) -> Path:
        return tmp_path / "racos.log"

    @pytest.fixture
    def handlers(self) -> Iterator[list[logging.Handler]]:
        opened: list[logging.Handler] = []
        yield opened
        for handler in opened:
            handler.close()

    def rotating(self, path: Path, handlers, **rotation) -> RotatingFile:
        handlers.append(RotatingFile(str(path), Rotation(maxsize=1, **rotation)))
        return handlers[0]

    def fill(self, handler: RotatingFile, letters: str) -> None:
        """A line of 600 KiB for each letter: two do not fit into a file."""
        for letter in letters:
            handler.handle(record(letter * 600 * 1024))
            if handler._tidying is not None:
                handler._tidying.join()

    def test_a_full_file_is_replaced(self, path: Path, handlers) -> None:
        self.fill(self.rotating(path, handlers), "abc")
        old = sorted(set(path.parent.iterdir()) - {path})
        assert [file.read_text()[0] for file in (*old, path)] == ["a", "b", "c"]
        assert all(
            re.fullmatch(r"racos-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log", file.name)
            for file in old
        )

    def test_old_files_are_removed_and_compressed(self, path: Path, handlers) -> None:
        foreign = path.with_name("racos-notes.log")
        foreign.write_text("mine")
        ancient = path.with_name("racos-2020-01-01T00-00-00.000.log")
        ancient.write_text("ancient")
        handler = self.rotating(path, handlers, maxage=30, maxbackups=2, compress=True)
        self.fill(handler, "ab")
        assert not ancient.exists()
        self.fill(handler, "cde")
        old = sorted(set(path.parent.iterdir()) - {path, foreign})
        assert [gzip.decompress(file.read_bytes())[:1] for file in old] == [b"c", b"d"]

    def test_a_rotating_file_that_was_removed_is_begun_again(self, path, handlers, capsys) -> None:
        """Else it would grow for ever, where nobody can see or remove it."""
        handler = self.rotating(path, handlers)
        self.fill(handler, "a")
        path.unlink()
        self.fill(handler, "bc")
        assert [file.read_text()[0] for file in sorted(path.parent.iterdir())] == ["b", "c"]
        assert not capsys.readouterr().err

    def test_a_file_that_was_moved_away_is_begun_again(self, path: Path, handlers) -> None:
        handler = PlainFile(str(path))
        handlers.append(handler)
        handler.handle(record("one"))
        os.rename(path, f"{path}.1")
        handler.handle(record("two"))
        assert path.read_text() == "two\n"

    def test_lost_lines_are_told_once_and_harm_nobody(
        self, path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        directory = path.parent / "logs"
        directory.mkdir()
        handler = PlainFile(str(directory / path.name))
        shutil.rmtree(directory)
        handler.handle(record("lost"))
        handler.handle(record("lost"))
        told = capsys.readouterr().err
        assert told.startswith("racos: the log cannot be written: ")
        assert f": {directory / path.name}: No such file or directory" in told
        assert told.count("\n") == 1
        directory.mkdir()
        handler.handle(record("there again"))
        handler.close()
        assert (directory / path.name).read_text() == "there again\n"
