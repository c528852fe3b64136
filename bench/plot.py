"""A comparison as a picture: throughput and latency, or, for a fault run, successes over time.

Many workloads in one run have a picture of another kind (`plot_overview`).
"""

from collections.abc import Sequence
from pathlib import Path
from textwrap import fill
from typing import Final, Literal

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.backend_bases import FigureCanvasBase
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from .cases import Case
from .drive import BenchError
from .plot_overview import draw_overview
from .plot_style import colour_of, plot_latencies, set_latency_axes, set_numbers
from .report import ratio, title_of
from .result import Comparison, Measurement, Summary

_LINES: Final[Sequence[Literal["-", "--", ":", "-."]]] = ("-", "--", ":", "-.")  # one per case
_STEP_S: Final = 0.05  # of the fault run's time line: 10 ms would be all noise
_TITLE_MAX: Final = 100  # characters in a line
_BARS_WIDE: Final = 6  # more have their figures upright
_KILL: Final = "#b3001b"


def check_format(path: Path) -> None:
    """Raises BenchError if a picture cannot be written under this name."""
    formats = FigureCanvasBase.get_supported_filetypes()
    if path.suffix and path.suffix[1:].lower() not in formats:
        raise BenchError(f"{path}: pictures are .png, .svg or .pdf")


def draw(comparison: Comparison, path: Path) -> None:
    """Write a picture; the name's end tells its format."""
    with mpl.rc_context({"font.size": 11, "axes.spines.top": False, "axes.spines.right": False}):
        cases = comparison.summaries()
        if all(case.kill for case in cases):
            figure = _draw_fault(comparison)
        elif len({case.text for case in cases}) > 1 or len(cases) > len(_LINES):
            figure = draw_overview(comparison, fill(title_of(comparison), _TITLE_MAX))
        else:
            figure = _draw_figures(comparison)
        figure.savefig(path, dpi=120)


def _title(comparison: Comparison) -> str:
    return fill(f"{comparison.measurements[0].case.text}: {title_of(comparison)}", _TITLE_MAX)


def _draw_figures(comparison: Comparison) -> Figure:
    figure = Figure(figsize=(12, 5.5), layout="constrained")
    figure.suptitle(_title(comparison))
    left, right = figure.subplots(1, 2)
    summaries = comparison.summaries()
    systems = list(dict.fromkeys(each.system for each in comparison.measurements))
    _draw_throughput(left, summaries, systems)
    _draw_latency(right, summaries)
    # Beside the axes: inside, it would cover bars and curves.
    keys: list[Patch | Line2D] = [Patch(color=colour_of(name), label=name) for name in systems]
    if len(summaries) > 1:
        for label, style in zip(_differences(list(summaries)), _LINES, strict=False):
            keys.append(Line2D([], [], color="black", linestyle=style, linewidth=2, label=label))
    figure.legend(handles=keys, loc="outside lower center", ncols=len(keys), frameon=False)
    return figure


def _differences(cases: list[Case]) -> list[str]:
    """What tells each case from the others."""
    parts = [case.load_text.split(", ") for case in cases]
    common = set(parts[0]).intersection(*parts)
    return [", ".join(part for part in each if part not in common) for each in parts]


def _draw_throughput(
    axes: Axes, summaries: dict[Case, dict[str, Summary]], systems: list[str]
) -> None:
    width = 0.8 / len(systems)
    upright = len(summaries) * len(systems) > _BARS_WIDE
    for position, group in enumerate(summaries.values()):
        for index, system in enumerate(systems):
            at = position + (index - (len(systems) - 1) / 2) * width
            summary = group.get(system)
            if summary is None:
                _note(axes, "none", at, 0, upright=upright)
                continue
            low, high = min(summary.throughputs), max(summary.throughputs)
            axes.bar(at, summary.throughput, width * 0.94, color=colour_of(system))
            if low < high:
                ends = [[summary.throughput - low], [high - summary.throughput]]
                axes.errorbar(at, summary.throughput, ends, color="black", capsize=4)
            _note(axes, f"{summary.throughput:,.0f}", at, high, upright=upright)
    axes.set_xticks(range(len(summaries)), [_case_label(*item) for item in summaries.items()])
    values = [
        rate for group in summaries.values() for each in group.values() for rate in each.throughputs
    ]
    positive = [value for value in values if value > 0]
    label = "operations per second"
    axes.margins(y=0.25 if upright else 0.1)
    if positive and max(positive) > 20 * min(positive):
        axes.set_yscale("log")  # small and large values differ by orders of magnitude
        label += " (logarithmic)"
    else:
        axes.set_ylim(0, None if positive else 1)
    set_numbers(axes.yaxis)
    axes.set_ylabel(label)
    repeated = len(values) > sum(map(len, summaries.values()))
    axes.set_title("Throughput, median and range" if repeated else "Throughput")


def _note(axes: Axes, text: str, at: float, above: float, *, upright: bool) -> None:
    """Above a bar, or, where there is none, above the axis: logarithmic ones have no 0."""
    axes.annotate(
        text,
        (at, above),
        xycoords="data" if above else ("data", "axes fraction"),
        xytext=(0, 5),
        textcoords="offset points",
        ha="center",
        rotation="vertical" if upright else "horizontal",
        fontsize=10,
    )


def _case_label(case: Case, group: dict[str, Summary]) -> str:
    label = case.load_text.replace(", ", "\n")
    share = ratio(group, lambda each: each.throughput)
    return label if share is None or len(group) > 2 else f"{label}\nratio {share:.2f}"


def _draw_latency(axes: Axes, summaries: dict[Case, dict[str, Summary]]) -> None:
    for group, style in zip(summaries.values(), _LINES, strict=False):
        for summary in group.values():
            plot_latencies(axes, summary, style)
    set_latency_axes(axes)
    axes.set_xlabel("latency, ms")
    axes.set_ylabel("% of operations that took at most this long")
    axes.set_title("Latency: further left is better")


def _draw_fault(comparison: Comparison) -> Figure:
    """Of each system in each case the repetition with the longest gap."""
    groups = [
        [
            max(summary.measurements, key=lambda each: each.timeline.longest_gap())
            for summary in systems.values()
        ]
        for systems in comparison.summaries().values()
    ]
    count = sum(map(len, groups))
    figure = Figure(figsize=(12, 1 + 3 * count), layout="constrained")
    figure.suptitle(_title(comparison))
    panels = list(figure.subplots(count, 1, squeeze=False, sharex=True).flat)
    left = iter(panels)
    for group in groups:
        own = [next(left) for _ in group]
        for axes, measurement in zip(own, group, strict=True):
            _draw_timeline(axes, measurement)
        highest = max(axes.get_ylim()[1] for axes in own)
        for axes in own:
            axes.set_ylim(0, highest)  # so that the systems' heights can be compared
    panels[-1].set_xlabel("time, seconds")
    return figure


def _draw_timeline(axes: Axes, measurement: Measurement) -> None:
    timeline = measurement.timeline
    group = round(_STEP_S / timeline.STEP_S)
    # The last bucket only holds what falls on the window's edge.
    starts = range(0, len(timeline.counts) - 1, group)
    rates = [sum(timeline.counts[at : at + group]) / _STEP_S for at in starts]
    times = [at * timeline.STEP_S for at in starts]
    # A step reaches to the next point, so the last one needs an end.
    axes.fill_between(
        [*times, measurement.seconds],
        [*rates, rates[-1]],
        step="post",
        color=colour_of(measurement.system),
        linewidth=0,
    )
    length, start = timeline.longest_gap()
    axes.axvspan(start, start + length, color=_KILL, alpha=0.15, linewidth=0)
    if measurement.killed_at_s is not None:
        early = measurement.killed_at_s < measurement.seconds / 8  # no room to the left
        axes.axvline(measurement.killed_at_s, color=_KILL, linestyle="--")
        axes.annotate(
            f"{measurement.killed} killed",
            (measurement.killed_at_s, 1),
            xycoords=("data", "axes fraction"),
            xytext=(6 if early else -6, 0),
            textcoords="offset points",
            ha="left" if early else "right",
            va="bottom",
            color=_KILL,
        )
    axes.set_title(
        f"{measurement.system}, {measurement.case.load_text}: longest gap {length * 1e3:,.0f} ms",
        loc="left",
        pad=18,
    )
    axes.set_xlim(0, measurement.seconds)
    axes.set_ylim(bottom=0)
    set_numbers(axes.yaxis)
    axes.set_ylabel("successes per second")
