"""`racos engines`: lanes and the published queue in one table."""

import sys
from collections.abc import Sequence
from typing import Annotated

import typer

app = typer.Typer(add_completion=False, rich_markup_mode=None, pretty_exceptions_enable=False)


@app.command()
def engines(
    nodes: Annotated[int, typer.Option(min=1, max=9, help="Nodes of each cluster.")] = 5,
    clients: Annotated[int, typer.Option(min=1, help="Closed-loop clients, all together.")] = 60,
    size: Annotated[int, typer.Option(min=0, help="Bytes of a value.")] = 256,
    seconds: Annotated[float, typer.Option(min=0.1, help="Virtual seconds of load.")] = 2.0,
    spread: Annotated[
        bool, typer.Option("--uneven", help="Messages and syncs take random times.")
    ] = False,
    delay: Annotated[float, typer.Option(min=0.0, help="Seconds of a message.")] = 100e-6,
    think: Annotated[
        float, typer.Option(min=0.0, help="Mean seconds of a client between two writes.")
    ] = 0.0,
    impatient: Annotated[
        bool,
        typer.Option("--impatient", help="The queue goes on with n-f proposals, as published."),
    ] = False,
) -> None:
    """Lanes against the published queue on simulated machines that are all alike."""
    # Here, so that --help is told without the simulator.
    from rich.console import Console

    from racos.sim.engines import Load, compare, one_write, setups

    for setup in setups(nodes):
        delays, syncs = one_write(setup)
        chain = f"{delays} message delays and {syncs} syncs, one after the other"
        print(f"{setup.engine}, k={setup.data}: a lone write takes {chain}")
    Console(width=140).print(
        compare(nodes, Load(clients, size, seconds, spread, delay, think, impatient))
    )
    print("per write, over all nodes: messages, frames, sent B, logged B, syncs")


def run(argv: Sequence[str]) -> int:
    """Runs the command; the exit code: 0, or 2 for a wrong call."""
    try:
        app(list(argv), prog_name="racos engines")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    return 0


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
