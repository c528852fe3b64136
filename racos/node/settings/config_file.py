"""The file of `--config-file`: etcd's settings in YAML, read as the texts of their flags.

Keys are names of flags; the TLS flags may also stand in etcd's two sections. What etcd would read
otherwise than a person does (`name: no`, a list of URLs) is taken as it stands there.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import yaml

from racos.node.settings.flag_table import Flag, Kind
from racos.node.settings.flags import ConfigError, check_kind, is_known, lookup
from racos.text import encoding_of

__all__ = ["Setting", "read_file"]

BYTES_MAX = 256 * 1024  # far above any configuration; the parser takes seconds for more
_LISTS = frozenset(
    [
        "advertise-client-urls",
        "cipher-suites",
        "client-cert-allowed-hostname",
        "cors",
        "discovery-endpoints",
        "host-whitelist",
        "initial-advertise-peer-urls",
        "initial-cluster",
        "listen-client-http-urls",
        "listen-client-urls",
        "listen-metrics-urls",
        "listen-peer-urls",
        "log-outputs",
        "peer-cert-allowed-cn",
        "peer-cert-allowed-hostname",
    ]
)
_BOTH = [
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-cert-auth",
    "trusted-ca-file",
    "auto-tls",
]
_SECTIONS = {
    "client-transport-security": {
        **{key: key for key in _BOTH},
        "allowed-hostname": "client-cert-allowed-hostname",
        "crl-file": "client-crl-file",
    },
    "peer-transport-security": {
        **{key: f"peer-{key}" for key in _BOTH},
        "allowed-cn": "peer-cert-allowed-cn",
        "allowed-hostname": "peer-cert-allowed-hostname",
        "crl-file": "peer-crl-file",
        "skip-client-san-verification": "peer-skip-client-san-verification",
    },
}
_BLANKS = re.compile(r"[ \t]*")
_LINE_ENDS = ("", "\r", "\n", "#")
_NOT_SETTINGS = ("config-file", "version")
_BOOL, _INT, _NULL = (f"tag:yaml.org,2002:{name}" for name in ("bool", "int", "null"))


class Setting(NamedTuple):
    flag: Flag
    text: str  # as after `--FLAG=`; checked to parse as the flag's kind
    place: str  # file and line


def read_file(path: str, warnings: list[str]) -> list[Setting]:
    """The settings in order; one that is there twice counts as it is last. Raises ConfigError,
    whose text names file, line and cause."""
    text = _text_of(path)
    try:
        root = _Loader(text).get_single_node()
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise _wrong(path, line, f"{chr(error.character)!r} cannot stand here") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        raise _wrong(path, mark.line + 1 if mark else 1, _cause(error)) from None
    except RecursionError:
        raise ConfigError(f"{path}: nested too deeply") from None
    if root is None or root.tag == _NULL:
        warnings.append(f"{path} holds no settings: defaults are used")
        return []
    found: dict[str, Setting] = {}
    for setting in _settings(path, root, warnings):
        if known := found.pop(setting.flag.name, None):
            warnings.append(f"{setting.place} replaces {setting.flag.name} of {known.place}")
        found[setting.flag.name] = setting
    return list(found.values())


class _Loader(yaml.SafeLoader):
    """Takes tabs after words for blanks, as etcd does; this library refuses them everywhere."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text

    def scan_to_next_token(self) -> None:
        super().scan_to_next_token()
        while self.peek() == "\t":
            blanks = _BLANKS.match(self.text, self.index)
            assert blanks is not None
            begins_line = not self.text[self.index - self.column : self.index].strip()
            if begins_line and self.text[blanks.end() : blanks.end() + 1] not in _LINE_ENDS:
                return  # it indents
            self.forward(len(blanks.group()))
            super().scan_to_next_token()


def _text_of(path: str) -> str:
    try:
        with open(path, "rb") as file:
            data = file.read(BYTES_MAX + 1)
    except (OSError, ValueError) as error:  # ValueError: a NUL in the path
        reason = error.strerror if isinstance(error, OSError) else error
        raise ConfigError(f"--config-file {path}: {reason}") from None
    if len(data) > BYTES_MAX:
        raise ConfigError(f"{path}: larger than {BYTES_MAX // 1024} KiB: not a configuration")
    try:
        return data.decode(encoding_of(data))
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise _wrong(path, line, "not text in UTF-8 or UTF-16") from None


def _wrong(path: str, line: int, cause: str) -> ConfigError:
    return ConfigError(f"{path}, line {line}: {cause}")


def _cause(error: yaml.MarkedYAMLError) -> str:
    """The parser's words in one line."""
    problem = " ".join((error.problem or error.context or "not YAML").split())
    if r"'\t'" in problem:
        return "a tab cannot indent: use blanks"
    if "another document" in problem:
        return "a second document begins: want one"
    if "mapping values are not allowed" in problem or "expected <block end>" in problem:
        return "a colon too many, or lines that are not indented alike"
    if "expected alphabetic or numeric character" in problem:
        return "a value that begins with * or & needs quotes"
    return problem


def _settings(path: str, root: yaml.Node, warnings: list[str]) -> Iterator[Setting]:
    for key, value, line in _pairs(path, root):
        if key in _SECTIONS:
            if value.tag != _NULL:
                yield from _section(path, key, value)
        elif is_known(key) and key not in _NOT_SETTINGS:
            yield from _setting(path, line, lookup(key), value)
        elif isinstance(value, yaml.MappingNode):
            # All sections that there are protect something: one that is misspelt must not be lost.
            raise _wrong(path, line, f"there is no section {key!r}: want {', '.join(_SECTIONS)}")
        else:
            warnings.append(f"{path}, line {line}: unknown setting {key!r} is ignored")


def _section(path: str, section: str, node: yaml.Node) -> Iterator[Setting]:
    flags = _SECTIONS[section]
    for key, value, line in _pairs(path, node):
        if key not in flags:
            raise _wrong(
                path, line, f"there is no {key!r} in {section}: want one of {', '.join(flags)}"
            )
        yield from _setting(path, line, lookup(flags[key]), value)


def _pairs(path: str, node: yaml.Node) -> Iterator[tuple[str, yaml.Node, int]]:
    """Key, value and line of each pair."""
    if not isinstance(node, yaml.MappingNode):
        raise _wrong(path, node.start_mark.line + 1, "want lines of the form `name: value`")
    for key, value in node.value:
        line = key.start_mark.line + 1
        if not isinstance(key, yaml.ScalarNode):
            raise _wrong(path, line, "want the name of a setting before the colon")
        yield key.value, value, line


def _setting(path: str, line: int, flag: Flag, value: yaml.Node) -> Iterator[Setting]:
    """One setting, or none if it is left empty."""
    if isinstance(value, yaml.SequenceNode) and flag.name in _LISTS:
        parts = value.value
    else:
        parts = [value]
    if not all(isinstance(part, yaml.ScalarNode) for part in parts):
        what = "a list" if isinstance(value, yaml.SequenceNode) else "a section"
        raise _wrong(path, line, f"{flag.name} is {what}: want one value")
    text = ",".join(_text(flag.kind, part) for part in parts if part.tag != _NULL)
    if not text:
        return
    place = f"{path}, line {line}"
    if any(ord(char) < 0x20 for char in text):
        raise ConfigError(f"{place}: {flag.name} holds a character that cannot be meant: {text!r}")
    try:
        check_kind(flag, text, flag.name)
    except ConfigError as error:
        raise ConfigError(f"{place}: {error}") from None
    yield Setting(flag, text, place)


def _text(kind: Kind, node: yaml.ScalarNode) -> str:
    """What would be written after the flag."""
    text = " ".join(node.value.strip().splitlines())
    if kind is Kind.BOOL and node.tag == _BOOL:
        return str(text.lower() in ("true", "yes", "on")).lower()
    if kind in (Kind.NUMBER, Kind.SIZE, Kind.DURATION) and node.tag == _INT and ":" not in text:
        with suppress(ValueError):  # then it is refused as the text that it is
            number = int(text.replace("_", ""), 0 if text.strip("+-")[1:2] in tuple("xb") else 10)
            return f"{number}ns" if kind is Kind.DURATION else str(number)  # as etcd reads them
    return text
