"""`racos sim`: what can be asked of the simulator, which is loaded when something is."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

app = typer.Typer(add_completion=False, rich_markup_mode=None, pretty_exceptions_enable=False)

Seeds = Annotated[int, typer.Option("--seeds", min=1, help="How many seeds to run.")]
Start = Annotated[int, typer.Option("--start", min=0, help="The first seed.")]
Jobs = Annotated[int, typer.Option("--jobs", min=1, help="Processes at once.")]
Minutes = Annotated[float | None, typer.Option("--minutes", help="Stop after this time.")]
Seed = Annotated[int | None, typer.Option("--seed", help="Run this one seed alone.")]
Trace = Annotated[bool, typer.Option("--trace", help="With --seed: print what happens.")]
Settings = Annotated[
    list[str] | None,
    typer.Option("--set", help="Change options: name=value,.. (faults=power+pause); repeatable."),
]
Engine = Annotated[str | None, typer.Option("--engine", help="lanes (as usual), or queue.")]
Ledger = Annotated[Path | None, typer.Option("--ledger", help="Append the result to this file.")]
Shrink = Annotated[bool, typer.Option("--shrink/--no-shrink", help="Make failures smaller.")]


def run(argv: Sequence[str]) -> int:
    """Runs the command; the exit code: 0 if every run held, 1 if not, 2 for a wrong call."""
    try:
        app(list(argv), prog_name="racos sim")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    except ValueError as error:
        print(f"racos sim: {error}", file=sys.stderr)
        return 2
    return 0


@app.command()
def sim(
    seeds: Seeds = 20,
    start: Start = 0,
    jobs: Jobs = 1,
    minutes: Minutes = None,
    seed: Seed = None,
    trace: Trace = False,
    settings: Settings = None,
    engine: Engine = None,
    ledger: Ledger = None,
    smaller: Shrink = True,
) -> None:
    """Simulated clusters under faults, one per seed, checked for every promise Racos makes.

    Whole clusters run in one process on virtual time: the production code on simulated disks,
    network and clocks. Equal seeds give equal runs.
    """
    from racos.sim.options import changed, draw
    from racos.sim.runs import run_campaign, run_seed

    # Programs that call this function give one string.
    text = settings if isinstance(settings, str) else ",".join(settings or ())
    if engine is not None:
        text = f"{text},engine={engine}"
    changed(draw(start), text)  # a wrong setting is told before anything runs
    if seed is not None:
        raise typer.Exit(run_seed(seed, text, print if trace else None, smaller=smaller))
    raise typer.Exit(run_campaign(seeds, start, jobs, minutes, text, ledger, smaller=smaller))
