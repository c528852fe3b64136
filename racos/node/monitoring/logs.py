"""Sets up the log: its lines as text or as JSON like etcd's, on streams and in files.

Whatever is logged may hold text of users, so nothing in it can end a line or command a terminal.
"""

import json
import logging
import re
import sys
from datetime import UTC, datetime
from pathlib import PurePath
from traceback import TracebackException

from racos.node.monitoring.log_files import PlainFile, RotatingFile
from racos.node.settings.config import ConfigError, NodeConfig
from racos.node.settings.logs import STREAMS

__all__ = ["LEVELS", "refuse", "set_up", "tell"]

LEVELS = {"debug": logging.DEBUG, "info": logging.INFO, "warn": logging.WARNING}
_NAMES = {"WARNING": "warn", "CRITICAL": "fatal"}  # as etcd calls them
_told = logging.getLogger("racos.told")
# Control characters, and those that break or reorder lines on a screen or stand for no character.
_HIDDEN = re.compile("[\x00-\x1f\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def set_up(config: NodeConfig) -> None:
    """Raises ConfigError if a file cannot be written."""
    handlers: list[logging.Handler] = []
    for output in config.log_outputs:
        try:
            handlers.append(_handler(output, config))
        except (OSError, ValueError) as error:  # ValueError: a NUL in the path
            reason = error.strerror if isinstance(error, OSError) else error
            raise ConfigError(f"--log-outputs: {output}: {reason}") from None
    formatter = JsonLines() if config.log_format == "json" else TextLines()
    for handler in handlers:
        handler.setFormatter(formatter)
    level = LEVELS.get(config.log_level, logging.ERROR)
    logging.basicConfig(handlers=handlers, level=level)
    _told.setLevel(logging.DEBUG)


def tell(level: int, text: str) -> None:
    """A line for whoever starts or watches the server, whatever the level of the log."""
    _told.log(level, "%s", text, stacklevel=2)


def refuse(text: str) -> None:
    """The last line of a server that cannot go on. It is on stderr in any case."""
    handlers = logging.getLogger().handlers
    if handlers:
        _told.critical("%s", text, stacklevel=2)
    if all(getattr(handler, "stream", None) is not sys.stderr for handler in handlers):
        print(escaped(text), file=sys.stderr, flush=True)


def escaped(text: str) -> str:
    return _HIDDEN.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


class TextLines(logging.Formatter):
    """Time, level and message; of what is told to a person, the message alone."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(message)s")

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 (logging's name)
        record.message = escaped(record.message)
        return record.message if record.name == _told.name else super().formatMessage(record)

    def formatException(self, ei: object) -> str:  # noqa: N802 (logging's name)
        return _trace(ei)


class JsonLines(logging.Formatter):
    """One object a line, with the keys and the look of zap, etcd's logger."""

    def format(self, record: logging.LogRecord) -> str:
        path, time = PurePath(record.pathname), datetime.fromtimestamp(record.created, UTC)
        fields = {
            "level": _NAMES.get(record.levelname, record.levelname.lower()),
            "ts": time.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "caller": f"{path.parent.name}/{path.name}:{record.lineno}",
            "msg": record.getMessage(),
        }
        if record.exc_info and record.exc_info[1] is not None:
            fields["error"] = str(record.exc_info[1])
            fields["stacktrace"] = _trace(record.exc_info)
        line = json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
        return _HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", line)


def _trace(exc_info: object) -> str:
    """A traceback in which the error's own text is one line."""
    assert isinstance(exc_info, tuple)
    parts = TracebackException(*exc_info).format()
    return "".join(
        part if part.startswith(" ") else f"{escaped(part.strip())}\n" for part in parts
    ).rstrip()


def _handler(output: str, config: NodeConfig) -> logging.Handler:
    if output in STREAMS:
        return logging.StreamHandler(sys.stderr if output == "stderr" else sys.stdout)
    if config.log_rotation is not None:
        return RotatingFile(output, config.log_rotation)
    return PlainFile(output)
