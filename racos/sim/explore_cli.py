"""`racos explore`: every state of one slot, configuration by configuration."""

import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from racos.moved import find_name

if TYPE_CHECKING:
    from racos.sim.explore import Outcome, Shape
    from racos.sim.explore_shapes import Search


def __getattr__(name: str) -> object:
    """Programs import the configurations from here."""
    return find_name(__name__, name)


app = typer.Typer(add_completion=False, rich_markup_mode=None, pretty_exceptions_enable=False)


def run(argv: Sequence[str]) -> int:
    """Runs the command; the exit code: 0 if every invariant held, 1 if not, 2 for a wrong call."""
    try:
        app(list(argv), prog_name="racos explore")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    return 0


@app.command()
def explore(
    states: Annotated[
        int, typer.Option("--states", min=1, help="At most so many states per configuration.")
    ] = 1_000_000,
    minutes: Annotated[
        float, typer.Option("--minutes", min=0.0, help="At most so long per configuration.")
    ] = 10.0,
    only: Annotated[str, typer.Option("--only", help="Configurations whose name has this.")] = "",
) -> None:
    """One slot of a small cluster in every state that messages, crashes and coins can lead to.

    Prints a row per configuration: states, transitions, values of a single replica, depth (events
    from the start), quiet states, and whether all was explored or a bound was met.
    """
    # Here, so that --help is told without the simulator.
    from racos.sim.explore import HEADER
    from racos.sim.explore_shapes import CONFIGURATIONS

    chosen = [(kind, shape) for kind, shape in CONFIGURATIONS if only in shape.name]
    if not chosen:
        print(f"racos explore: no configuration is called {only}", file=sys.stderr)
        raise typer.Exit(2)
    print(HEADER, flush=True)
    outcomes = [_one(kind, shape._replace(states_max=states), minutes) for kind, shape in chosen]
    print(f"{sum(outcome.states for outcome in outcomes):,} states in all")
    raise typer.Exit(int(any(outcome.broken for outcome in outcomes)))


def _one(kind: Search, shape: Shape, minutes: float) -> Outcome:
    tell = _progress if sys.stderr.isatty() else None
    outcome = kind(shape).run(tell, seconds_max=60 * minutes)
    print(outcome.line(), flush=True)
    for line in outcome.trace:
        print(f"    {line}", flush=True)
    return outcome


def _progress(text: str) -> None:
    print(f"\r{text:<70}", end="", file=sys.stderr, flush=True)
