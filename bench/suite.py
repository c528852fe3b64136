"""Sets of workloads that are measured in parts, one file each: stopped at any time, resumed later.

A part is a plan of its own. Its file is written when the part is complete, so that a run which is
cut off loses one part at most, and each part can be measured when the machine is quiet.
"""

import json
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from racos.paths import exists

from .cases import Case
from .compare import Plan, Progress, compare
from .drive import BenchError
from .parts import FULL as FULL  # programs import them from here, too
from .parts import SERVICES as SERVICES
from .parts import SUITES, Part
from .result import Comparison


def run_suite(
    name: str,
    directory: Path,
    chosen: Sequence[str],
    progress: Progress,
    *,
    seconds: float | None,
    repetitions: int | None,
    cut_short: Callable[[Comparison], None] | None = None,
    **options: Any,
) -> list[str]:
    """Measure the parts that the directory lacks; the names of those still lacking.

    `chosen` names parts, none means all. Failures, and `cut_short`, are those of `compare`.
    """
    nodes = options["nodes"]
    parts = {part.name: part for part in _suite(name) if cases_of(part, nodes)}
    unknown = [each for each in chosen if each not in parts]
    if unknown:
        raise BenchError(f"{unknown[0]!r} is no part of {name}: those are {', '.join(parts)}")
    directory.mkdir(parents=True, exist_ok=True)
    _check_directory(directory, nodes, bool(options.get("tls")))
    for part in parts.values():
        path = _path(directory, part)
        if exists(path) or (chosen and part.name not in chosen):
            continue
        plan = Plan(
            cases=cases_of(part, nodes),
            shared=part.shared,
            windows=part.windows,
            side_by_side=part.side_by_side,
            warm_up=part.warm_up,
            seconds=seconds or part.seconds,
            repetitions=repetitions or part.repetitions,
            **options,
        )
        _write(path, compare(plan, progress, cut_short))
    return [part.name for part in parts.values() if not exists(_path(directory, part))]


def cases_of(part: Part, nodes: int) -> tuple[Case, ...]:
    """The part's cases that make sense with so many nodes."""
    cases = (Case.parse(text) for text in part.cases)
    return tuple(
        case
        for case in cases
        if (not case.down or 2 * case.down < nodes) and not (case.fills_one_node and nodes == 1)
    )


def read_parts(directory: Path) -> dict[str, Comparison]:
    """The results in a directory, by the parts' names, in the order of the suites.

    Raises BenchError when a file is none of ours.
    """
    found = {}
    for parts in SUITES.values():
        for part in parts:
            path = _path(directory, part)
            if exists(path):
                found[part.name] = _read(path)
    return found


def _suite(name: str) -> tuple[Part, ...]:
    if name not in SUITES:
        raise BenchError(f"{name!r} is no suite: those are {', '.join(SUITES)}")
    return SUITES[name]


def _check_directory(directory: Path, nodes: int, tls: bool) -> None:
    """Results of clusters of another kind must not come into one table."""
    for name, comparison in read_parts(directory).items():
        if bool(comparison.workload.get("tls")) != tls:
            how = "without" if tls else "with"
            raise BenchError(f"{directory} holds {name} {how} TLS: choose another --out")
        if comparison.workload["nodes"] != nodes:
            raise BenchError(
                f"{directory} holds {name} of {comparison.workload['nodes']} nodes, not {nodes}: "
                "choose another --out"
            )


def _path(directory: Path, part: Part) -> Path:
    return directory / f"{part.name}.json"


def _read(path: Path) -> Comparison:
    try:
        return Comparison.from_json(json.loads(path.read_text()))
    except (ValueError, KeyError, TypeError) as error:
        raise BenchError(f"{path} holds no results of this version: {error}") from error


def _write(path: Path, comparison: Comparison) -> None:
    """The file appears when it is whole."""
    unfinished = path.with_suffix(".unfinished")
    unfinished.write_text(json.dumps(comparison.to_json()) + "\n")
    os.replace(unfinished, path)
