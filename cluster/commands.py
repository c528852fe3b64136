"""The commands of `racos` besides `serve`: local clusters, the demonstration, the bench."""

import sys
import time
from collections import deque
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NoReturn

import typer

from racos import __version__
from racos.paths import exists

from .backup import restore_command, snapshot_app
from .certs import certs_command
from .find import NotFound
from .fsck import fsck_command
from .help import Commands
from .interruption import interruptible
from .machine import act_as_owner, running_clusters
from .output import Output
from .recover import recover_command
from .salvage import salvage_command
from .service import service_app
from .spec import STATE_FILE, ClusterError, NoCluster
from .supervisor import READY_TIMEOUT, LocalCluster, State
from .top import top_command
from .values import del_command, get_command, put_command, tidy_command

_WATCH_PAUSE = 0.5  # seconds between looks at the nodes of a foreground cluster

app = typer.Typer(
    cls=Commands,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)
cluster_app = typer.Typer(
    help="A cluster of local processes.",
    cls=Commands,
    no_args_is_help=True,
    rich_markup_mode=None,
)
app.add_typer(cluster_app, name="cluster")
app.add_typer(snapshot_app, name="snapshot")
app.add_typer(service_app, name="service")
app.command("restore")(restore_command)
app.command("fsck")(fsck_command)
app.command("recover")(recover_command)
app.command("salvage")(salvage_command)
app.command("certs")(certs_command)
app.command("top")(top_command)
app.command("put")(put_command)
app.command("get")(get_command)
app.command("del")(del_command)
app.command("tidy")(tidy_command)

DataDir = Annotated[Path, typer.Option("--data-dir", help="Directory of the local cluster.")]
Names = Annotated[list[str], typer.Argument(metavar="NAME...", help="Nodes: n1, n2, ..")]
_DEFAULT_DIR = Path("racos-cluster")
_PASS_ON = {"allow_extra_args": True, "ignore_unknown_options": True, "help_option_names": []}


def run(argv: Sequence[str]) -> int:
    """Runs a command; the exit code. What goes wrong is told in one line on stderr."""
    try:
        app(list(argv), prog_name="racos")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    except OSError as error:
        where = f"{error.filename}: " if error.filename is not None else ""
        print(f"racos: {where}{error.strerror or error}", file=sys.stderr)
        return 1
    except NoCluster as error:
        others = [f"{path} ({', '.join(names)})" for path, names in running_clusters().items()]
        running = f"; running ones: {', '.join(others)}" if others else ""
        print(f"racos: {error}{running}", file=sys.stderr)
        return 1
    except (ClusterError, NotFound) as error:
        print(f"racos: {error}", file=sys.stderr)
        return 1
    return 0


@app.command("serve", context_settings=_PASS_ON, add_help_option=False)
def serve_command() -> None:
    """Run one node (etcd's flags; `racos serve --help` lists them)."""
    # The entry point takes `racos serve` before it comes here, so that a node starts lean; this
    # line is for the list of commands.
    raise ClusterError("serve must be the first word: racos serve [flags]")


@app.command("sim", context_settings=_PASS_ON, add_help_option=False)
def sim_command(context: typer.Context) -> None:
    """Run simulated clusters under faults, one per seed (`racos sim --help`)."""
    from racos.sim.cli import run as simulate

    raise typer.Exit(simulate(context.args))


@app.command("explore", context_settings=_PASS_ON, add_help_option=False)
def explore_command(context: typer.Context) -> None:
    """Visit every state of one slot of a small cluster (`racos explore --help`)."""
    from racos.sim.explore_cli import run as explore

    raise typer.Exit(explore(context.args))


@app.command("engines", context_settings=_PASS_ON, add_help_option=False)
def engines_command(context: typer.Context) -> None:
    """Compare lanes with the published queue in simulated time (`racos engines --help`)."""
    from racos.sim.engines_cli import run as compare

    raise typer.Exit(compare(context.args))


@app.command("bench", context_settings=_PASS_ON, add_help_option=False)
def bench_command(context: typer.Context) -> None:
    """Compare throughput and latency with stock etcd (`racos bench --help`)."""
    try:
        if TYPE_CHECKING or __package__ == "cluster":
            from bench.cli import app as bench_app
        else:  # its name where Racos is installed
            from racos_bench.cli import app as bench_app
    except ModuleNotFoundError as error:
        raise ClusterError(f"{error}: pip install 'racos[bench]'") from None
    bench_app(context.args, prog_name="racos bench")


@app.command("mqtt", context_settings=_PASS_ON, add_help_option=False)
def mqtt_command(context: typer.Context) -> None:
    """Exchange changes of keys with an MQTT broker (`racos mqtt --help`)."""
    from .mqtt.command import app as mqtt_app

    mqtt_app(context.args, prog_name="racos mqtt")


@app.command("version")
def version_command() -> None:
    """Print the version."""
    print(f"racos {__version__}")


def _print_version(wanted: bool) -> None:
    if wanted:
        version_command()
        raise typer.Exit


@app.callback()
def options(
    _version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="As `version`."),
    ] = False,
) -> None:
    """Racos: a leaderless, erasure-coded key-value store that speaks etcd's API."""


@cluster_app.command()
def up(
    nodes: Annotated[int | None, typer.Option(help="Number of nodes, 1 to 9; 3 if new.")] = None,
    data_dir: DataDir = _DEFAULT_DIR,
    client_port: Annotated[
        int | None,
        typer.Option(
            help="Clients of node i (from 0) use this + 10*i, peers the next; 2379. 0: free ones."
        ),
    ] = None,
    detach: Annotated[bool, typer.Option("--detach", help="Return, and leave it running.")] = False,
    data_fragments: Annotated[
        int | None, typer.Option(help="Fragments that rebuild a value; 0: nodes that may not fail.")
    ] = None,
    engine: Annotated[
        str | None, typer.Option(help="lanes, or queue: the published algorithm, to compare.")
    ] = None,
    tls: Annotated[
        bool, typer.Option("--tls", help="Encrypt, with certificates made for it in its directory.")
    ] = False,
    show: Annotated[
        bool, typer.Option("--demo", help="If it had to be started, show it at work.")
    ] = False,
) -> None:
    """Start a cluster, or the one that is there, as it was, and wait until it serves."""
    cluster = _prepare(data_dir, detach, nodes, client_port, data_fragments, engine, tls)
    if len(cluster.pids()) == len(cluster.names):
        print(f"the cluster in {cluster.directory} runs already", file=sys.stderr)
        print("\n".join(cluster.exports()))
        return
    with nullcontext() if detach else interruptible():
        ran = [name for name in cluster.names if cluster.state(name) is not State.GONE]
        try:
            _start_and_report(cluster)
        except ClusterError, KeyboardInterrupt:
            for name in cluster.names:
                if name not in ran and cluster.state(name) is not State.GONE:
                    cluster.stop(name)
            raise
        print("\n".join(cluster.exports()), flush=True)
        if show:
            demo(data_dir)
        if not detach:
            print("Ctrl-C stops the cluster.", file=sys.stderr)
            _watch_until_interrupted(cluster)


@cluster_app.command()
def status(
    data_dir: DataDir = _DEFAULT_DIR,
    output: Annotated[Output, typer.Option("--output", "-o", help="How.")] = Output.TABLE,
) -> None:
    """Show the nodes: state, addresses, readiness, lanes, missing fragments, disk."""
    from .status import rows, show_json, show_table

    cluster = LocalCluster.open(data_dir)
    if output is Output.JSON:
        show_json(rows(cluster))
        return
    show_table(rows(cluster))
    print("\n".join(cluster.exports()))


@cluster_app.command()
def kill(names: Names, data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Kill nodes at once (SIGKILL)."""
    cluster = _open(data_dir, names)
    for name in names:
        pid = cluster.pid(name)
        cluster.kill(name)
        print(f"{name} killed (pid {pid})")


@cluster_app.command()
def pause(names: Names, data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Freeze nodes (SIGSTOP)."""
    cluster = _open(data_dir, names)
    for name in names:
        cluster.pause(name)
        print(f"{name} paused (pid {cluster.pid(name)})")


@cluster_app.command()
def resume(names: Names, data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Let frozen nodes go on (SIGCONT)."""
    cluster = _open(data_dir, names)
    for name in names:
        cluster.resume(name)
        print(f"{name} resumed (pid {cluster.pid(name)})")


Some = Annotated[list[str] | None, typer.Argument(metavar="[NAME...]", help="Nodes; or all.")]
Timeout = Annotated[float, typer.Option(help="Seconds to wait.")]


@cluster_app.command()
def start(
    names: Some = None, data_dir: DataDir = _DEFAULT_DIR, timeout: Timeout = READY_TIMEOUT
) -> None:
    """Start stopped nodes and wait until they serve, if enough of them run for that."""
    cluster = _open(data_dir, names or ())
    idle = [name for name in names or cluster.names if cluster.state(name) is State.GONE]
    if not idle and names:
        cluster.start(names[0])  # which says that it runs
    act_as_owner(cluster.directory)
    for name in idle:
        cluster.start(name)
    _wait_started(cluster, idle, timeout)


@cluster_app.command()
def stop(names: Some = None, data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Stop nodes in order (SIGTERM); their data stays."""
    cluster = _open(data_dir, names or ())
    for name in names or _alive(cluster):
        cluster.stop(name)
        print(f"{name} stopped")


@cluster_app.command()
def restart(
    names: Some = None, data_dir: DataDir = _DEFAULT_DIR, timeout: Timeout = READY_TIMEOUT
) -> None:
    """Stop and start nodes, one after the other, so that the cluster goes on."""
    cluster = _open(data_dir, names or ())
    wanted = names or cluster.names
    for name in wanted:
        if cluster.state(name) is not State.GONE:
            cluster.stop(name)
        act_as_owner(cluster.directory)
        cluster.start(name)
        _wait_started(cluster, [name], timeout)


@cluster_app.command("add")
def add_command(
    count: Annotated[int, typer.Argument(min=1, max=8, help="How many.")] = 2,
    data_dir: DataDir = _DEFAULT_DIR,
    timeout: Timeout = READY_TIMEOUT,
) -> None:
    """Add nodes. Above two, the number of voters is odd: one node more has no vote yet."""
    from .members import add

    cluster = _open(data_dir, ())
    act_as_owner(cluster.directory)
    for name in add(cluster, count, timeout):
        print(f"{name} is a new member: {cluster.endpoint(name)}")


@cluster_app.command("remove")
def remove_command(
    names: Names, data_dir: DataDir = _DEFAULT_DIR, timeout: Timeout = READY_TIMEOUT
) -> None:
    """Have nodes leave the cluster for good."""
    from .members import remove

    cluster = _open(data_dir, names)
    act_as_owner(cluster.directory)
    for name in names:
        print(f"{name} has left; what it had is in {remove(cluster, name, timeout)}")


@cluster_app.command("replace")
def replace_command(
    name: Annotated[str, typer.Argument(help="Node that is gone for good.")],
    data_dir: DataDir = _DEFAULT_DIR,
    timeout: Timeout = READY_TIMEOUT,
) -> None:
    """Put a new member on an empty directory in the place of one that does not run."""
    from .members import replace

    cluster = _open(data_dir, [name])
    act_as_owner(cluster.directory)
    aside = replace(cluster, name)
    _wait_started(cluster, [name], timeout)
    print(f"{name} is a new member; what the old one had is in {aside}")


@cluster_app.command()
def logs(
    name: Annotated[str, typer.Argument(help="Node.")],
    data_dir: DataDir = _DEFAULT_DIR,
    lines: Annotated[int, typer.Option(min=1, help="Last lines to show.")] = 100,
) -> None:
    """Print the end of a node's log."""
    with open(LocalCluster.open(data_dir).log_path(name), errors="replace") as file:
        sys.stdout.writelines(deque(file, maxlen=lines))


@cluster_app.command()
def down(data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Stop all nodes; their data stays."""
    cluster = LocalCluster.open(data_dir)
    running = len(cluster.pids())
    cluster.stop_all()
    print(f"{running} nodes stopped; their data stays in {cluster.directory}")


@cluster_app.command()
def demo(data_dir: DataDir = _DEFAULT_DIR) -> None:
    """Show a running cluster at work, with etcdctl."""
    from .demo import demonstrate

    demonstrate(LocalCluster.open(data_dir))


def _open(data_dir: Path, names: Sequence[str]) -> LocalCluster:
    """The cluster, if it has all these nodes: a wrong name must not be found half way."""
    cluster = LocalCluster.open(data_dir)
    for name in names:
        cluster.state(name)
    return cluster


def _alive(cluster: LocalCluster) -> list[str]:
    return [name for name in cluster.names if cluster.state(name) is not State.GONE]


def _wait_started(cluster: LocalCluster, names: Sequence[str], timeout: float) -> None:
    """Until they serve; without a majority, which only others can give them, until they run."""
    if cluster.has_majority():
        path, more = None, ""
    else:
        others = ", ".join(name for name in cluster.names if name not in _alive(cluster))
        path, more = "/version", f": it runs, and waits for a majority; start more of {others}"
    cluster.wait_ready(
        timeout,
        names=names,
        path=path,
        on_ready=lambda name: print(f"{name} started (pid {cluster.pid(name)}){more}"),
    )


def _prepare(
    data_dir: Path,
    detach: bool,
    nodes: int | None,
    client_port: int | None,
    data_fragments: int | None,
    engine: str | None,
    tls: bool,
) -> LocalCluster:
    """A new cluster, or the one that the directory remembers unless another one is asked for."""
    fragments = (f"--data-fragments={data_fragments}",) if data_fragments else ()
    engines = (f"--engine={engine}",) if engine not in (None, "lanes") else ()
    if not exists(data_dir / STATE_FILE):
        if exists(data_dir) and any(data_dir.iterdir()):
            raise ClusterError(f"{data_dir} is not empty and holds no cluster: choose another")
        return LocalCluster(
            3 if nodes is None else nodes,
            data_dir=data_dir,
            base_port=2379 if client_port is None else client_port,
            flags=fragments + engines,
            detached=detach,
            tls=tls,
        )
    act_as_owner(data_dir)
    cluster = LocalCluster.open(data_dir, detached=detach)
    flags = cluster.spec.flags
    if (
        nodes not in (None, len(cluster.names))
        or client_port not in (None, cluster.spec.nodes[0].client_port)
        or (data_fragments is not None and fragments != _only(flags, "--data-fragments"))
        or (engine is not None and engines != _only(flags, "--engine"))
        or (tls and not cluster.spec.tls)
    ):
        raise ClusterError(
            f"{data_dir} holds a cluster of {len(cluster.names)} nodes, clients on "
            f"{', '.join(cluster.endpoints())} {' '.join(flags)}: ask for the same, "
            "or choose another --data-dir"
        )
    return cluster


def _only(flags: Sequence[str], name: str) -> tuple[str, ...]:
    return tuple(flag for flag in flags if flag.partition("=")[0] == name)


def _start_and_report(cluster: LocalCluster) -> None:
    from rich.console import Console

    console = Console(stderr=True)
    began = time.monotonic()
    waiting = [name for name in cluster.names if cluster.state(name) is State.GONE]
    with console.status(f"starting {', '.join(waiting)}") as spinner:
        cluster.start_all()

        def told(name: str) -> None:
            waiting.remove(name)
            took = time.monotonic() - began
            console.print(f"{name} serves on {cluster.endpoint(name)} after {took:.1f} s")
            spinner.update(f"waiting for {', '.join(waiting)}")

        cluster.wait_ready(names=tuple(waiting), on_ready=told)


def _watch_until_interrupted(cluster: LocalCluster) -> None:
    """Tells of nodes that end; on Ctrl-C or SIGTERM stops them all."""
    try:
        _tell_of_ends(cluster)
    except KeyboardInterrupt:
        print("stopping", file=sys.stderr)
        cluster.stop_all()


def _tell_of_ends(cluster: LocalCluster) -> NoReturn:
    gone: set[str] = set()
    while True:
        time.sleep(_WATCH_PAUSE)
        current = LocalCluster.open(cluster.directory)
        for name in current.names:
            if current.state(name) is not State.GONE:
                gone.discard(name)
            elif name not in gone:
                gone.add(name)
                print(f"{name} ended: {current.last_log_line(name)}", file=sys.stderr)
