"""What all pictures share: a colour for each system, numbers on axes, and curves of latencies."""

from math import log10
from typing import Final

from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.ticker import LogLocator, MaxNLocator, NullLocator

from .result import Summary
from .systems import ETCD, QUEUE, RACOS

# Each is as much lighter than the one before as a print in grey needs.
_COLOURS: Final = {
    f"{RACOS}-k1": "#4b2e83",
    RACOS: "#1f77b4",
    QUEUE: "#c9609a",
    ETCD: "#f2a33a",
    f"{RACOS}-k2": "#a9ded0",
}
_OTHER: Final = "#bdbdbd"
# Up to so many decades on a logarithmic axis, these in each have a number; none: even steps.
_STEPS: Final = ((0.35, ()), (1, (1, 1.5, 2, 3, 5, 7)), (2, (1, 2, 5)), (3, (1, 3)))


def colour_of(system: str) -> str:
    """The same in every picture."""
    return _COLOURS.get(system, _OTHER)


def set_numbers(axis: Axis) -> None:
    """Numbers as people write them: 0.5, 200, 1,000. On a logarithmic axis there are enough."""
    if axis.get_scale() == "log":
        low, high = axis.get_view_interval()
        decades = log10(high / low)
        steps = next((each for most, each in _STEPS if decades < most), (1.0,))
        axis.set_major_locator(LogLocator(subs=steps) if steps else MaxNLocator(4))
        axis.set_minor_locator(NullLocator())
    axis.set_major_formatter("{x:,.10g}")


def plot_latencies(axes: Axes, summary: Summary, style: str = "-") -> None:
    """Add the curve of % of operations over latency in ms."""
    times: list[float] = []
    shares: list[float] = []
    seen = 0
    for upper, count in summary.latency.steps():
        seen += count
        times.append(upper * 1e3)
        shares.append(100 * seen / summary.latency.total)
    if times:
        # From the axis on, so that few operations, or one, are a line, too.
        axes.plot([times[0], *times], [0, *shares], style, color=colour_of(summary.system), lw=2)


def set_latency_axes(axes: Axes) -> None:
    """Latencies differ by orders of magnitude, shares do not."""
    axes.set_ylim(0, 101)
    if not axes.lines:
        axes.set_xticks([])
        axes.text(0.5, 0.5, "no results", transform=axes.transAxes, ha="center")
        return
    axes.set_xscale("log")
    set_numbers(axes.xaxis)
    axes.grid(alpha=0.3)
