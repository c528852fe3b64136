"""`racos bench` (or `python -m bench.cli`): Racos and stock etcd under one load, in one run.

What the commands do is imported when they do it: `--help` answers at once.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Annotated, Any

import typer

from racos.tls.client import CACERT, CERT, KEY, ClientTls

from .cases import (
    GET,
    GET_SERIALIZABLE,
    GROWTH,
    PUT,
    USUAL,
    WORKLOADS,
    Case,
    parse_count,
    parse_size,
)
from .draws import DISTRIBUTIONS
from .local import Commands
from .parts import SUITES

app = typer.Typer(
    help="Compare Racos with stock etcd under the same load, in one run.",
    cls=Commands,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


class Output(Enum):
    TABLE = "table"
    JSON = "json"


_WORKLOAD = (
    "NAME[:SIZE[:CLIENTS[:DISTRIBUTION]]], and options behind commas, such as "
    "ycsb-a:64k:32:uniform or put:256:100,rate=2000; repeat. "
    f"Names: {', '.join(WORKLOADS)}. Distributions of keys: {', '.join(DISTRIBUTIONS)}. "
    "Options: rate (per second), keys, down (nodes), back (these, after seconds), "
    "kill (a node, after seconds), "
    "pause (a node, for milliseconds of each 100), rotate (1: each operation to the next node)."
)
Workloads = Annotated[
    list[str] | None,
    typer.Option(
        metavar="WORKLOAD",
        help=f"{_WORKLOAD}  [default: {len(USUAL)} usual ones, of all kinds]",
    ),
]
Sizes = Annotated[
    list[str],
    typer.Option("--size", metavar="SIZE", help="Bytes of a value (256, 64k, 1m); repeat."),
]
Size = Annotated[str, typer.Option(metavar="SIZE", help="Bytes of a value (256, 64k, 1m).")]
Clients = Annotated[int, typer.Option(min=1, help="Clients, each with one request in flight.")]
Nodes = Annotated[int, typer.Option(min=1, max=9, help="Nodes of each cluster.")]
Seconds = Annotated[float, typer.Option(help="Length of one measurement.")]
WarmUp = Annotated[float, typer.Option(help="Seconds of load before each measurement.")]
Repetitions = Annotated[int, typer.Option(min=1, help="Measurements of each system, taking turns.")]
Only = Annotated[
    str | None, typer.Option(metavar="SYSTEM", help="Load this system alone: racos, etcd, ..")
]
Writers = Annotated[int | None, typer.Option(min=1, help="Nodes that get clients.  [default: all]")]
Systems = Annotated[
    str | None,
    typer.Option(
        metavar="NAME,..",
        help="What to compare: racos, etcd, racos-k1 (plain copies), racos-k2, .. (another code), "
        "racos-cache512, .. (so many MiB of large values in memory), "
        "racos-queue (the published algorithm).  [default: racos,etcd]",
    ),
]
Cacert = Annotated[str, typer.Option(envvar=CACERT, help="Authority of --endpoints.")]
Cert = Annotated[str, typer.Option(envvar=CERT, help="Certificate to show --endpoints.")]
Key = Annotated[str, typer.Option(envvar=KEY, help="Its private key.")]
Endpoints = Annotated[
    str | None,
    typer.Option(
        metavar="HOST:PORT,..",
        help="Servers that run already. Keys below bench/ are written and deleted there.",
    ),
]
FillQuota = Annotated[
    bool, typer.Option("--fill-quota", help="Go on when --endpoints are nearly out of space.")
]
Etcd = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="The etcd binary.  [default: on PATH, or the wheel's]"),
]
ClientPort = Annotated[
    int,
    typer.Option(
        help="Clients of node i (from 0) use this + 10*i, peers the next.  [default: free ports]",
        show_default=False,
    ),
]
Tls = Annotated[
    bool,
    typer.Option("--tls", help="Encrypt, for clients and between nodes, with new certificates."),
]
Auth = Annotated[
    bool, typer.Option("--auth", help="Turn users on; clients show the token of one of them.")
]
DataDir = Annotated[
    Path | None,
    typer.Option(
        metavar="DIR",
        help="Where the clusters keep their data while they run.  [default: a temporary "
        "directory in this one]",
    ),
]
Keys = Annotated[
    int | None,
    typer.Option(min=1, help="Keys in use.  [default: 10000, or fewer, by workload and size]"),
]
Connections = Annotated[int, typer.Option(min=1, help="Connections to each endpoint.")]
Processes = Annotated[int, typer.Option(min=1, help="Processes of the load generator.")]
Timeout = Annotated[
    float | None,
    typer.Option(
        min=0.01, help="Seconds a client waits for an answer.  [default: 10; 0.25 if a node dies]"
    ),
]
KillAfter = Annotated[
    float,
    typer.Option(help="Kill the leader (or a node) so many seconds into the measurement; 0: none."),
]
Down = Annotated[int, typer.Option(min=0, help="Kill so many nodes before the measurement.")]
Rates = Annotated[
    list[float] | None,
    typer.Option(
        "--rate",
        metavar="NUMBER",
        help="Operations that arrive per second, answered or not; repeat for several rates.  "
        "[default: each client sends when it has its answer]",
    ),
]
Json = Annotated[
    Path | None,
    typer.Option("--json", metavar="FILE", help="Write everything measured to this file."),
]
Plot = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Draw the result into this file (.png, .svg or .pdf)."),
]
Form = Annotated[
    Output, typer.Option("--output", "-o", help="How to print the result: for people or programs.")
]


@app.command()
def put(
    size: Sizes = ["256"],  # noqa: B006 (typer reads it, nobody changes it)
    clients: Clients = 100,
    nodes: Nodes = 3,
    seconds: Seconds = 5.0,
    warm_up: WarmUp = 1.0,
    repetitions: Repetitions = 3,
    only: Only = None,
    systems: Systems = None,
    endpoints: Endpoints = None,
    cacert: Cacert = "",
    cert: Cert = "",
    key: Key = "",
    etcd: Etcd = None,
    client_port: ClientPort = 0,
    tls: Tls = False,
    auth: Auth = False,
    data_dir: DataDir = None,
    keys: Keys = None,
    connections: Connections = 1,
    processes: Processes = 1,
    timeout: Timeout = None,
    kill_after: KillAfter = 0.0,
    down: Down = 0,
    rate: Rates = None,
    writers: Writers = None,
    output: Form = Output.TABLE,
    json_file: Json = None,
    plot: Plot = None,
    fill_quota: FillQuota = False,
) -> None:
    """Puts of random values."""
    from .terminal import run_cases

    run_cases(
        _adjusted(_cases(PUT, size, clients), keys, down, kill_after, rate),
        as_json=output is Output.JSON, json_file=json_file, plot=plot,
        systems=only or systems, endpoints=endpoints, fill_quota=fill_quota,
        client=ClientTls(cacert, cert, key), client_port=client_port, tls=tls, auth=auth,
        nodes=nodes, seconds=seconds, warm_up=warm_up, repetitions=repetitions,
        etcd=etcd, data_dir=data_dir, connections=connections, processes=processes,
        timeout=timeout, writers=writers,
    )  # fmt: skip


@app.command()
def get(
    size: Sizes = ["256"],  # noqa: B006 (typer reads it, nobody changes it)
    clients: Clients = 100,
    serializable: Annotated[
        bool, typer.Option("--serializable", help="Read what the node has, without a quorum.")
    ] = False,
    nodes: Nodes = 3,
    seconds: Seconds = 5.0,
    warm_up: WarmUp = 1.0,
    repetitions: Repetitions = 3,
    only: Only = None,
    systems: Systems = None,
    endpoints: Endpoints = None,
    cacert: Cacert = "",
    cert: Cert = "",
    key: Key = "",
    etcd: Etcd = None,
    client_port: ClientPort = 0,
    tls: Tls = False,
    auth: Auth = False,
    data_dir: DataDir = None,
    keys: Keys = None,
    connections: Connections = 1,
    processes: Processes = 1,
    timeout: Timeout = None,
    kill_after: KillAfter = 0.0,
    down: Down = 0,
    rate: Rates = None,
    output: Form = Output.TABLE,
    json_file: Json = None,
    plot: Plot = None,
    fill_quota: FillQuota = False,
) -> None:
    """Gets of single keys, linearizable unless said otherwise."""
    from .terminal import run_cases

    cases = _cases(GET_SERIALIZABLE if serializable else GET, size, clients)
    run_cases(
        _adjusted(cases, keys, down, kill_after, rate),
        as_json=output is Output.JSON, json_file=json_file, plot=plot,
        systems=only or systems, endpoints=endpoints, fill_quota=fill_quota,
        client=ClientTls(cacert, cert, key), client_port=client_port, tls=tls, auth=auth,
        nodes=nodes, seconds=seconds, warm_up=warm_up, repetitions=repetitions,
        etcd=etcd, data_dir=data_dir, connections=connections, processes=processes, timeout=timeout,
    )  # fmt: skip


@app.command("compare")
def compare_workloads(
    workload: Workloads = None,
    suite: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help=f"A set of workloads in parts, into --out, instead: {', '.join(SUITES)}.",
        ),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR", help="Directory of a suite's results; parts that are there are kept."
        ),
    ] = None,
    part: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME", help="Run these parts of the suite only; repeat.  [default: all]"
        ),
    ] = None,
    shared: Annotated[
        bool, typer.Option("--shared", help="Measure all workloads in one cluster, in order.")
    ] = False,
    nodes: Nodes = 3,
    seconds: Annotated[
        float | None, typer.Option(help="Length of one measurement.  [default: 5, or the suite's]")
    ] = None,
    warm_up: WarmUp = 1.0,
    repetitions: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Measurements of each system, taking turns.  [default: 5, or the suite's]",
        ),
    ] = None,
    only: Only = None,
    systems: Systems = None,
    endpoints: Endpoints = None,
    cacert: Cacert = "",
    cert: Cert = "",
    key: Key = "",
    etcd: Etcd = None,
    client_port: ClientPort = 0,
    tls: Tls = False,
    auth: Auth = False,
    data_dir: DataDir = None,
    keys: Keys = None,
    connections: Connections = 1,
    processes: Processes = 1,
    timeout: Timeout = None,
    kill_after: KillAfter = 0.0,
    down: Down = 0,
    rate: Rates = None,
    seed: Annotated[int, typer.Option(help="Of values, keys and the order of operations.")] = 1,
    output: Form = Output.TABLE,
    json_file: Json = None,
    plot: Plot = None,
    fill_quota: FillQuota = False,
) -> None:
    """Many workloads in one run and one table: puts, gets, mixes, pages, watches, leases."""
    from .terminal import run_cases, run_parts

    if suite is not None:
        if workload or endpoints or json_file or plot or keys or rate or down or kill_after:
            raise typer.BadParameter("a suite has its own workloads and files: leave away what "
                                     "chooses others")  # fmt: skip
        if auth:
            raise typer.BadParameter("a suite is measured without users: leave --auth away")
        if out is None:
            raise typer.BadParameter("--suite needs a directory for its results: --out DIR")
        run_parts(
            suite, out, part or [], as_json=output is Output.JSON, systems=only or systems,
            nodes=nodes, seconds=seconds, repetitions=repetitions, etcd=etcd, data_dir=data_dir,
            client_port=client_port, tls=tls,
            connections=connections, processes=processes, seed=seed,
        )  # fmt: skip
        return
    cases = tuple(_checked(Case.parse, text) for text in workload or USUAL)
    run_cases(
        _adjusted(cases, keys, down, kill_after, rate),
        as_json=output is Output.JSON, json_file=json_file, plot=plot,
        systems=only or systems, endpoints=endpoints, fill_quota=fill_quota,
        client=ClientTls(cacert, cert, key), client_port=client_port, tls=tls, nodes=nodes,
        seconds=5.0 if seconds is None else seconds, warm_up=warm_up, auth=auth,
        repetitions=repetitions or 5, etcd=etcd, data_dir=data_dir, connections=connections,
        processes=processes, timeout=timeout, seed=seed, shared=shared, one_table=True,
    )  # fmt: skip


@app.command()
def store(
    keys: Annotated[int, typer.Option(min=1, help="Keys to put.")] = 102_400,
    size: Size = "256",
    rounds: Annotated[
        int,
        typer.Option(
            min=0, help="How often all are put again, and as often once more with compactions."
        ),
    ] = 1,
    clients: Annotated[int, typer.Option(min=1, help="Clients; a divisor of the keys.")] = 64,
    nodes: Nodes = 3,
    wait: Annotated[float, typer.Option(help="Seconds for space to come back.")] = 30.0,
    phase_seconds: Annotated[
        float, typer.Option(min=0.1, help="Seconds at most for a phase of overwriting.")
    ] = 1800.0,
    systems: Systems = None,
    etcd: Etcd = None,
    client_port: ClientPort = 0,
    tls: Tls = False,
    etcd_flag: Annotated[
        list[str] | None,
        typer.Option(metavar="--NAME=VALUE", help="A further flag for etcd; repeat."),
    ] = None,
    data_dir: DataDir = None,
    output: Form = Output.TABLE,
    json_file: Json = None,
) -> None:
    """What a full store costs: memory, disk, restart, counts, and puts while old versions go."""
    from .terminal import run_store

    run_store(
        as_json=output is Output.JSON, json_file=json_file, systems=systems,
        keys=keys, size=_checked(parse_size, size), rounds=rounds, clients=clients, nodes=nodes,
        wait=wait, phase_seconds=phase_seconds, etcd=etcd, etcd_flags=tuple(etcd_flag or ()),
        client_port=client_port, tls=tls,
        data_dir=data_dir,
    )  # fmt: skip


@app.command()
def grow(
    level: Annotated[
        list[str],
        typer.Option(metavar="KEYS", help="Keys in the store (10k, 1m); repeat, ascending."),
    ] = ["10k", "100k", "1m"],  # noqa: B006 (typer reads it, nobody changes it)
    workload: Annotated[
        list[str] | None,
        typer.Option(
            metavar="WORKLOAD",
            help=f"What to measure at each level. {_WORKLOAD}  [default: {', '.join(GROWTH)}]",
        ),
    ] = None,
    size: Size = "256",
    nodes: Nodes = 3,
    seconds: Seconds = 5.0,
    warm_up: WarmUp = 1.0,
    repetitions: Repetitions = 1,
    only: Only = None,
    systems: Systems = None,
    etcd: Etcd = None,
    client_port: ClientPort = 0,
    tls: Tls = False,
    data_dir: DataDir = None,
    connections: Connections = 1,
    processes: Processes = 1,
    output: Form = Output.TABLE,
    json_file: Json = None,
    plot: Plot = None,
) -> None:
    """The same workloads as one store grows: cost per operation, memory per key."""
    from .terminal import run_cases

    sized = [_checked(Case.parse, text) for text in workload or GROWTH]
    cases = tuple(
        _changed(case, size=_checked(parse_size, size), keys=_checked(parse_count, each))
        for each in level
        for case in sized
    )
    run_cases(
        cases, as_json=output is Output.JSON, json_file=json_file, plot=plot,
        systems=only or systems, nodes=nodes, seconds=seconds, warm_up=warm_up,
        repetitions=repetitions, etcd=etcd, client_port=client_port, tls=tls, data_dir=data_dir,
        connections=connections, processes=processes, shared=True, one_table=True,
    )  # fmt: skip


def _cases(workload: str, sizes: Sequence[str], clients: int) -> tuple[Case, ...]:
    return tuple(Case(workload, _checked(parse_size, size), clients) for size in sizes)


def _adjusted(
    cases: tuple[Case, ...],
    keys: int | None,
    down: int,
    kill_after: float,
    rates: list[float] | None,
) -> tuple[Case, ...]:
    """The cases with what the options say of all of them; one for each rate."""

    return tuple(
        _changed(
            case,
            keys=keys or case.keys,
            down=down or case.down,
            kill=kill_after or case.kill,
            rate=rate or case.rate,
        )
        for case in cases
        for rate in rates or [0.0]
    )


def _changed(case: Case, **changes: Any) -> Case:
    try:
        return replace(case, **changes)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from error


def _checked[T](parse: Callable[[str], T], text: str) -> T:
    """What a parser makes of an option; its refusal is the option's."""
    try:
        return parse(text)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from error


if __name__ == "__main__":
    app()
