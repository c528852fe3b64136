"""Metrics in Prometheus's text format, as etcd writes it.

A member serves nobody meanwhile, and the others wait for its word. The library's writer checks and
escapes every name in every line anew, which takes several times as long as to collect the figures.
"""

from collections.abc import Iterable
from functools import lru_cache

from prometheus_client.core import Metric
from prometheus_client.utils import floatToGoString

# Counters whose names have no `_total` in etcd; the library adds it to all.
_BARE = {
    f"{name}_total": name for name in ("etcd_server_health_success", "etcd_server_health_failures")
}
# Where etcd writes 1, the library writes 1.0, and scripts that were made for etcd compare the text.
_OF_ETCD = ("etcd_", "grpc_", "os_", "process_")
_LINES_KEPT = 4096  # a member has about 500; 1200 with `--metrics=extensive`


def text_of(families: Iterable[Metric]) -> bytes:
    """Of counters, gauges and histograms, whose names and labels' names need no quotes."""
    lines = []
    for family in families:
        name = f"{family.name}_total" if family.type == "counter" else family.name
        name = _BARE.get(name, name)
        lines.append(f"# HELP {name} {_escaped(family.documentation)}\n")
        lines.append(f"# TYPE {name} {family.type}\n")
        lines += [_line(each.name, each.value, *each.labels.items()) for each in family.samples]
    return "".join(lines).encode()


@lru_cache(_LINES_KEPT)
def _line(name: str, value: float, *labels: tuple[str, str]) -> str:
    """Most figures are as they were the last time."""
    number: str = floatToGoString(value)  # type: ignore[no-untyped-call]
    if name.startswith(_OF_ETCD):
        number = number.removesuffix(".0")
    pairs = ",".join(f"{label}={_quoted(text)}" for label, text in sorted(labels))
    return f"{_BARE.get(name, name)}{'{' + pairs + '}' if pairs else ''} {number}\n"


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")


def _quoted(text: str) -> str:
    return '"' + _escaped(text).replace('"', r"\"") + '"'
