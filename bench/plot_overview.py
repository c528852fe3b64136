"""Many workloads in one picture: who is faster by how much, and the latencies of each."""

from typing import Final

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from .cases import Case
from .plot_style import colour_of, plot_latencies, set_latency_axes, set_numbers
from .report import ratio, rival, spread
from .result import Comparison, Summary
from .systems import RACOS

_COLUMNS: Final = 4  # of the small pictures of latencies
_ROW_IN: Final = 0.5  # height of a workload's line, inches
_CELL_IN: Final = 2.1  # height of a row of small pictures


def draw_overview(comparison: Comparison, title: str) -> Figure:
    """Ratios above (or throughputs, unless there are two systems), latencies below."""
    groups = list(comparison.summaries().values())
    systems = list(dict.fromkeys(each.system for each in comparison.measurements))
    rows = -(-len(groups) // _COLUMNS)
    heights = (1.4 + _ROW_IN * len(groups), 0.6 + _CELL_IN * rows)
    figure = Figure(figsize=(13, sum(heights) + 0.8), layout="constrained")
    figure.suptitle(title)
    keys = [Patch(color=colour_of(name), label=name) for name in systems]
    figure.legend(handles=keys, loc="outside lower center", ncols=len(keys), frameon=False)
    upper, lower = figure.subfigures(2, 1, squeeze=False, height_ratios=heights).flat
    axes = upper.subplots()
    if len(systems) == 2 and any(spread(group) for group in groups):
        _draw_ratios(axes, groups, systems)
    else:
        _draw_throughputs(axes, groups, systems)
    _set_rows(axes, groups, systems)
    lower.suptitle("Latency: % of operations that took at most so many ms; further left is better")
    cells = list(lower.subplots(rows, _COLUMNS, squeeze=False, sharey=True).flat)
    for cell, group in zip(cells, groups, strict=False):
        for summary in group.values():
            plot_latencies(cell, summary)
        set_latency_axes(cell)
        case = _case(group)
        cell.set_title(f"{case.text}\n{case.load_text}", fontsize=10)
    for cell in cells[len(groups) :]:
        cell.set_visible(False)
    for cell in cells[: len(groups) : _COLUMNS]:
        cell.set_ylabel("%")
    return figure


def _draw_ratios(axes: Axes, groups: list[dict[str, Summary]], systems: list[str]) -> None:
    for at, group in enumerate(groups):
        share, ends = ratio(group, lambda each: each.throughput), spread(group)
        if not share or ends is None:
            axes.annotate(
                "no ratio", (1, at), xytext=(6, 0), textcoords="offset points", va="center"
            )
            continue
        colour = colour_of(RACOS if share >= 1 else rival(group) or RACOS)
        axes.barh(at, share - 1, left=1, height=0.6, color=colour)
        if ends[0] < ends[1]:
            low, high = max(0.0, share - ends[0]), max(0.0, ends[1] - share)
            axes.errorbar(share, at, xerr=[[low], [high]], color="black", capsize=3)
        right = share >= 1
        axes.annotate(
            f"{share:.2f}",
            (max(share, ends[1]) if right else min(share, ends[0]), at),
            xytext=(6 if right else -6, 0),
            textcoords="offset points",
            ha="left" if right else "right",
            va="center",
            weight="bold",
        )
    axes.set_xscale("log")  # twice as fast is as far from 1 as half as fast
    axes.update_datalim([(0.6, 0), (1.6, 0)])  # lest a few % look like a lot
    axes.autoscale_view()
    axes.axvline(1, color="black", linewidth=1)
    other = next(name for name in systems if name != RACOS)
    axes.set_title(
        f"Throughput of {RACOS} / {other}, median and range: right of 1, {RACOS} is faster"
    )


def _draw_throughputs(axes: Axes, groups: list[dict[str, Summary]], systems: list[str]) -> None:
    for at, group in enumerate(groups):
        for system, summary in group.items():
            if summary.throughput:
                # One above the other, so that equal ones can be seen.
                place = at + 0.15 * (systems.index(system) - (len(systems) - 1) / 2)
                axes.plot(summary.throughput, place, "o", color=colour_of(system), markersize=9)
    axes.set_xscale("log")
    axes.set_title("Throughput: operations per second, median")


def _set_rows(axes: Axes, groups: list[dict[str, Summary]], systems: list[str]) -> None:
    places = range(len(groups))
    cases = [_case(group) for group in groups]
    axes.set_yticks(places, [f"{case.text}\n{case.load_text}" for case in cases])
    axes.set_ylim(len(groups) - 0.4, -0.6)  # the first workload on top
    axes.margins(x=0.15)
    set_numbers(axes.xaxis)
    axes.grid(axis="x", alpha=0.3)
    rates = axes.secondary_yaxis("right")
    rates.set_yticks(places, [_rates(group, systems) for group in groups])
    rates.tick_params(length=0)
    rates.spines["right"].set_visible(False)
    axes.annotate(
        f"per second:\n{' / '.join(systems)}",
        (1, 1),
        xycoords="axes fraction",
        xytext=(7, 0),
        textcoords="offset points",
        va="bottom",
    )


def _rates(group: dict[str, Summary], systems: list[str]) -> str:
    return " / ".join(
        f"{group[name].throughput:,.0f}" if name in group else "-" for name in systems
    )


def _case(group: dict[str, Summary]) -> Case:
    return next(iter(group.values())).case
