"""A comparison as tables for people: one per value size, the systems side by side."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict
from typing import Any, Final, NamedTuple

from rich.console import Console
from rich.table import Table

from .cases import Case, counted
from .result import Comparison, Summary
from .systems import ETCD, RACOS

_MEMORY_FILESYSTEMS: Final = ("tmpfs", "ramfs")


class _Row(NamedTuple):
    label: str
    figure: Callable[[Summary], float | None]
    show: Callable[[float], str]


def print_report(comparison: Comparison, console: Console) -> None:
    """Print every table, then what they were measured on."""
    for case, systems in comparison.summaries().items():
        console.print(_table(comparison, case, systems))
        for summary in systems.values():
            print_errors(summary, console)
    print_footer(comparison, console)


def figures_of(comparison: Comparison) -> dict[str, Any]:
    """What the tables show, for programs: all of `Comparison.to_json` but single measurements."""
    figures = comparison.to_json()
    del figures["measurements"]
    figures["ratios"] = [
        {
            "case": asdict(case),
            "system": RACOS,
            "other": rival(systems),
            "throughput": ratio(systems, lambda each: each.throughput),
            "lowest": ends[0],
            "highest": ends[1],
            "server_cpu_us_per_op": ratio(systems, lambda each: each.server_us),
        }
        for case, systems in comparison.summaries().items()
        if (ends := spread(systems)) is not None
    ]
    return figures


def title_of(comparison: Comparison) -> str:
    """Who was measured: systems, versions, nodes."""
    return f"{versions_text([comparison])}, {nodes_text(comparison)}"


def versions_text(comparisons: Iterable[Comparison]) -> str:
    """Every system with each version of it that was measured."""
    measured = (each for comparison in comparisons for each in comparison.measurements)
    first, *others = dict.fromkeys(f"{each.system} {each.version}" for each in measured)
    return f"{first} against {', '.join(others)}" if others else first


def nodes_text(comparison: Comparison) -> str:
    """How large each cluster was; of servers that ran already, only the endpoints are known."""
    endpoints = comparison.workload.get("endpoints")
    if endpoints:
        return counted(len(endpoints), "endpoint")
    guards = {"tls": "TLS", "auth": "users"}
    used = [name for key, name in guards.items() if comparison.workload.get(key)]
    secured = f" with {' and '.join(used)}" if used else ""
    return counted(comparison.workload["nodes"], "node") + secured


def ratio(systems: dict[str, Summary], figure: Callable[[Summary], float | None]) -> float | None:
    """Racos's figure over its rival's; None when one is missing or 0."""
    other = rival(systems)
    if other is None:
        return None
    ours, theirs = figure(systems[RACOS]), figure(systems[other])
    return ours / theirs if ours is not None and theirs else None


def spread(systems: dict[str, Summary]) -> tuple[float, float] | None:
    """The lowest and highest ratio of throughputs of repetitions that were run side by side."""
    other = rival(systems)
    if other is None:
        return None
    pairs = zip(systems[RACOS].throughputs, systems[other].throughputs, strict=False)
    ratios = [ours / theirs for ours, theirs in pairs if theirs]
    return (min(ratios), max(ratios)) if ratios else None


def rival(systems: dict[str, Summary]) -> str | None:
    """Whom Racos is compared with; None when one of the two is missing."""
    others = [name for name in systems if name != RACOS]
    if RACOS not in systems or not others:
        return None
    return ETCD if ETCD in others else others[0]


def print_errors(summary: Summary, console: Console) -> None:
    """Who was killed in a fault run, and which errors the clients had to live with."""
    killed = sorted({each.killed for each in summary.measurements if each.killed})
    if killed:
        console.print(f"{summary.system}: killed {', '.join(killed)}", highlight=False)
    for text, count in summary.errors.items():
        console.print(f"{summary.system}: {count} x {text}", style="yellow", highlight=False)


def print_footer(comparison: Comparison, console: Console) -> None:
    """What it was measured on, and how."""
    console.print(footer(comparison), style="dim", highlight=False)


def _table(comparison: Comparison, case: Case, systems: dict[str, Summary]) -> Table:
    table = Table(title=f"{case.full_text}, {nodes_text(comparison)}")
    table.add_column("")
    for summary in systems.values():
        table.add_column(f"{summary.system} {summary.version}", justify="right")
    both = len(systems) == 2
    if both:
        table.add_column("ratio", justify="right", style="bold")
    for row in _rows(case):
        figures = [row.figure(summary) for summary in systems.values()]
        if all(figure is None for figure in figures):
            continue
        cells = ["-" if figure is None else row.show(figure) for figure in figures]
        if both:
            share = ratio(systems, row.figure)
            cells.append("" if share is None else f"{share:.2f}")
        table.add_row(row.label, *cells)
    spread = [_spread(summary) for summary in systems.values()]
    table.add_row("repetitions, ops/s", *spread, *([""] if both else []), style="dim")
    return table


def _rows(case: Case) -> Sequence[_Row]:
    rows = [_Row("throughput, ops/s (median)", lambda each: each.throughput, "{:,.0f}".format)]
    moved = case.moved_bytes
    if moved >= 1024:
        rows.append(
            _Row("value bytes, MB/s", lambda each: each.throughput * moved / 1e6, "{:,.1f}".format)
        )
    for label, at in (("p50", 0.5), ("p90", 0.9), ("p99", 0.99)):
        rows.append(_Row(f"latency {label}, ms", _quantile(at), "{:.2f}".format))
    rows += [
        _Row("latency max, ms", lambda each: each.latency.maximum * 1e3, "{:.1f}".format),
        _Row("CPU of all servers, us/op", lambda each: each.server_us, "{:.1f}".format),
        _Row("CPU of the client, us/op", lambda each: each.client_us, "{:.1f}".format),
        _Row("client's share of CPU", lambda each: each.client_share, "{:.0%}".format),
    ]
    if case.written_bytes:
        rows.append(
            _Row("disk bytes per value byte", lambda each: each.disk_ratio, "{:.2f}".format)
        )
    rows.append(_Row("wire bytes per value byte", lambda each: each.wire_ratio, "{:.2f}".format))
    if case.kill:
        rows.append(_Row("longest gap, ms", lambda each: each.longest_gap * 1e3, "{:,.0f}".format))
        rows.append(_Row("errors", lambda each: float(sum(each.errors.values())), "{:,.0f}".format))
    return rows


def _quantile(at: float) -> Callable[[Summary], float]:
    return lambda summary: summary.latency.quantile(at) * 1e3


def _spread(summary: Summary) -> str:
    return " ".join(f"{each:,.0f}" for each in summary.throughputs)


def footer(comparison: Comparison) -> str:
    """One line: machine, repetitions, and whether a sync costs anything."""
    machine, work = comparison.machine, comparison.workload
    where = f"{machine.cores} cores, {machine.cpu}, {machine.filesystem}, Python {machine.python}"
    windows = f"{work['windows']} windows of " if work.get("windows", 1) > 1 else ""
    times = f"{work['seconds']:g} s after {work['warm_up']:g} s of warm-up"
    how = f"{work['repetitions']} x {windows}{times}"
    commit = f", commit {machine.commit}" if machine.commit else ""
    synced = "every write synced to disk before its answer"
    if machine.filesystem in _MEMORY_FILESYSTEMS:
        synced = "data in memory, where a sync costs nothing: name a directory on disk (--data-dir)"
    return f"{where}{commit}; {how}; {synced}"
