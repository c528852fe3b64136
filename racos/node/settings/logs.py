"""The flags about the log: where it goes, and how its files are rotated."""

import json
from typing import NamedTuple

from racos.node.settings.flags import ConfigError, Given

__all__ = ["STREAMS", "Rotation", "level_of", "outputs_of", "rotation_of"]

STREAMS = ("stderr", "stdout")
_OTHER_NAMES = {"": "info", "warning": "warn", "dpanic": "panic"}  # that etcd takes
_FLAG = "--log-rotation-config-json"


class Rotation(NamedTuple):
    """When a log file is replaced, and what becomes of old ones. Names and meaning are etcd's."""

    maxsize: int = 100  # MiB
    maxage: int = 0  # days; 0: kept
    maxbackups: int = 0  # files; 0: all
    localtime: bool = False  # in names of old files
    compress: bool = False  # old files


def level_of(given: Given) -> str:
    """By its usual name, if it has one."""
    text = given.text("log-level").lower()
    return _OTHER_NAMES.get(text, text)


def outputs_of(given: Given) -> tuple[str, ...]:
    """`stderr`, `stdout` and paths of files. Raises ConfigError."""
    outputs = tuple(dict.fromkeys(given.words("log-outputs")))
    if "systemd/journal" in outputs:
        raise ConfigError("--log-outputs: write to stderr, which systemd puts into its journal")
    if outputs in ((), ("default",)):
        return STREAMS[:1]
    if "default" in outputs:
        raise ConfigError('--log-outputs: "default" stands alone: write stderr')
    return outputs


def rotation_of(given: Given, outputs: tuple[str, ...]) -> Rotation | None:
    """None if files are not rotated. Raises ConfigError."""
    if not given.truth("enable-log-rotation"):
        return None
    files = [output for output in outputs if output not in STREAMS]
    if len(files) > 1 or (len(outputs) == 1 and not files):  # as etcd, which lets two streams pass
        raise ConfigError("--enable-log-rotation: --log-outputs must have a single file then")
    try:
        fields = json.loads(given.text(_FLAG.removeprefix("--")))
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"{_FLAG} is not JSON: {error}") from None
    if not isinstance(fields, dict):
        raise ConfigError(f"{_FLAG} must be an object, such as {{}}")
    defaults = Rotation()._asdict()
    found = {name.lower(): value for name, value in fields.items()}  # Go takes any case
    for name, value in found.items():
        if name not in defaults:
            raise ConfigError(f"{_FLAG} has no {name!r}: want some of {', '.join(defaults)}")
        kind = type(defaults[name])
        if type(value) is not kind or value < 0:
            want = "true or false" if kind is bool else "a whole number that is not negative"
            raise ConfigError(f"{_FLAG}: {name} is {json.dumps(value)}: want {want}")
    rotation = Rotation(**found)
    return rotation if rotation.maxsize else rotation._replace(maxsize=Rotation().maxsize)
