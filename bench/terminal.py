"""Plans carried out in a terminal: progress on stderr, the result on stdout and in files."""

import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn

import typer
from rich.console import Console
from rich.progress import (
    BarColumn,
    Progress,
    SpinnerColumn,
    TaskID,
    TextColumn,
    TimeElapsedColumn,
)
from rich.table import Column

from racos.paths import is_dir
from racos.tls.client import ClientTls

from .cases import Case
from .compare import Plan, compare
from .drive import BenchError
from .local import interruptible
from .overview import print_cut_short, print_overview
from .report import figures_of, print_report
from .result import Comparison
from .scratch import remove_leftovers
from .store import StorePlan, measure, print_store, to_json
from .suite import read_parts, run_suite
from .systems import ETCD, RACOS, find_etcd, flags_of
from .table import TABLE_NAME, table_of

_NO_TLS = ClientTls()


def run_cases(
    cases: tuple[Case, ...],
    *,
    as_json: bool,
    json_file: Path | None,
    plot: Path | None,
    systems: str | None,
    endpoints: str | None = None,
    client: ClientTls = _NO_TLS,
    one_table: bool = False,
    **options: Any,
) -> None:
    """Compare systems under each case; `one_table` for all of them, or one for each."""
    with _refusals():
        _check_places(json_file, plot)
        plan = Plan(
            cases=cases,
            systems=_systems(systems, endpoints),
            endpoints=_places(endpoints or "", client),
            **options,
        )
        if plot is not None:
            # Before the run, not after: a missing library should not cost its results.
            from .plot import check_format, draw

            check_format(plot)
        _prepare(plan.systems, plan.etcd, plan.data_dir)
        with _remains() as keep, _bars() as bars:
            comparison = compare(plan, _Display(bars), keep)
        # Neither a full disk nor a closed pipe (`| head`) may cost what the other one would get.
        try:
            if json_file is not None:
                json_file.write_text(json.dumps(comparison.to_json()) + "\n")
            if plot is not None:
                draw(comparison, plot)
        finally:
            if as_json:
                _print_json(figures_of(comparison))
            elif one_table:
                print_overview(comparison, Console())
            else:
                print_report(comparison, Console())


def run_parts(
    suite: str,
    out: Path,
    parts: Sequence[str],
    *,
    as_json: bool,
    systems: str | None,
    **options: Any,
) -> None:
    """Carry out what is missing of a suite."""
    with _refusals():
        names = _systems(systems, None)
        _prepare(names, options["etcd"], options["data_dir"])
        with _remains() as keep, _bars() as bars:
            missing = run_suite(
                suite, out, parts, _Display(bars), cut_short=keep, systems=names, **options
            )
        measured = read_parts(out)
        table = table_of(measured)
        (out / TABLE_NAME).write_text(table)
    if as_json:
        found = {name: figures_of(comparison) for name, comparison in measured.items()}
        _print_json({"parts": found, "missing": missing})
    else:
        typer.echo(table)
    if missing:
        typer.echo(f"not measured yet: {', '.join(missing)}", err=True)


def run_store(
    *, as_json: bool, json_file: Path | None, systems: str | None, **options: Any
) -> None:
    """Fill a store of each system, and measure what it costs."""
    with _refusals():
        _check_places(json_file)
        plan = StorePlan(systems=_systems(systems, None), **options)
        _prepare(plan.systems, plan.etcd, plan.data_dir)
        with _bars() as bars:
            results = measure(plan, _Display(bars), bars.console.print)
        try:
            if json_file is not None:
                json_file.write_text(json.dumps(to_json(plan, results)) + "\n")
        finally:
            if as_json:
                _print_json(to_json(plan, results))
            else:
                print_store(plan, results, Console())


def _prepare(systems: Sequence[str], etcd: str | None, data_dir: Path | None) -> None:
    """Find out now what would else fail in the middle, and clean up after runs that were killed."""
    if ETCD in systems:
        find_etcd(etcd)
    remove_leftovers(data_dir, lambda line: typer.echo(f"racos bench: {line}", err=True))


def _check_places(*files: Path | None) -> None:
    """Raises BenchError now for what would else fail when all is measured."""
    for path in files:
        if path is not None and not is_dir(path.parent):
            raise BenchError(f"{path}: there is no directory {path.parent}")


class _Display:
    """A live line on stderr: what runs, how far it is, and the rate."""

    def __init__(self, bars: Progress) -> None:
        self._bars = bars
        self._task: TaskID | None = None

    def begin(self, title: str, seconds: float) -> None:
        self._task = self._bars.add_task(title, total=seconds, note="")

    def note(self, text: str) -> None:
        assert self._task is not None
        self._bars.update(self._task, note=text)

    def advance(self, seconds: float, rate: float) -> None:
        assert self._task is not None
        self._bars.update(self._task, completed=seconds)
        if rate > 0:
            self._bars.update(self._task, note=f"{rate:,.0f}/s")

    def end(self, rate: float) -> None:
        assert self._task is not None
        total = self._bars.tasks[self._task].total
        self._bars.update(self._task, completed=total, note=f"{rate:,.0f}/s")


def _bars() -> Progress:
    return Progress(
        SpinnerColumn(),
        TextColumn("{task.description}", table_column=Column()),  # wraps, so that no figure is cut
        BarColumn(),
        TimeElapsedColumn(),
        TextColumn("{task.fields[note]}"),
        console=Console(stderr=True),
    )


@contextmanager
def _remains() -> Iterator[Callable[[Comparison], None]]:
    """Takes a comparison that is cut short, and shows it when the bars are over. On stderr: no
    program is to take it for a whole one."""
    kept: list[Comparison] = []
    try:
        yield kept.append
    finally:
        for comparison in kept:
            print_cut_short(comparison, Console(stderr=True))


def _print_json(figures: dict[str, Any]) -> None:
    typer.echo(json.dumps(figures, indent=1))


@contextmanager
def _refusals() -> Iterator[None]:
    """What goes wrong inside is one line on stderr and exit code 1. SIGTERM ends it in order, as
    Ctrl-C does."""
    try:
        with interruptible():
            yield
    except ModuleNotFoundError as error:
        _refuse(f"{error.name} is not installed: pip install 'racos[bench]'")
    except (BenchError, OSError) as error:
        _refuse(str(error))


def _places(endpoints: str, tls: ClientTls) -> tuple[str, ...]:
    """The endpoints of a list, those with TLS as URLs."""
    os.environ.update(tls.environ())  # where the processes that make the load find it
    words = (word.strip() for word in endpoints.split(","))
    return tuple(tls.url(word).removeprefix("http://") for word in words if word)


def _systems(asked: str | None, endpoints: str | None) -> tuple[str, ...]:
    names = tuple(dict.fromkeys((asked or f"{RACOS},{ETCD}").split(",")))
    for name in names:
        try:
            flags_of(name)
        except ValueError as error:
            raise typer.BadParameter(str(error)) from error
    if endpoints:
        return names if asked and len(names) == 1 else ("endpoints",)
    return names


def _refuse(reason: str) -> NoReturn:
    typer.echo(f"racos bench: {reason}", err=True)
    raise typer.Exit(1)
