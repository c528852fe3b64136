"""What `racos sim` does: run seeds, replay one with its trace, shrink what fails, tell of it."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from rich.console import Console
from rich.progress import Progress

from racos.sim.campaign import Failure, append_ledger, current_commit, run_many, run_one
from racos.sim.options import changed, draw
from racos.sim.shrink import shrink
from racos.sim.world import Outcomes

_FAILURES_MAX = 5  # then a campaign ends: more of the same teach little
_STOPPING = (signal.SIGTERM, signal.SIGHUP)  # besides SIGINT


def run_seed(
    seed: int, settings: str, write: Callable[[str], None] | None, *, smaller: bool
) -> int:
    """One seed, told to `write` event by event; the command's exit code."""
    result = run_one(changed(draw(seed), settings), write)
    if isinstance(result, Failure):
        print(result.report())
        if smaller and write is None:
            _shrink(result)
        return 1
    print(
        f"seed {seed} held: {result.messages} messages, {result.calls} calls, {result.deaths} "
        f"deaths in {result.virtual_seconds:.2f} virtual seconds; trace {result.trace}"
    )
    return 0


def run_campaign(
    seeds: int,
    start: int,
    jobs: int,
    minutes: float | None,
    settings: str,
    ledger: Path | None,
    *,
    smaller: bool,
) -> int:
    """Many seeds, their sum, and a line in the ledger; the command's exit code."""
    failures = 0
    commit = current_commit()
    with Progress(console=Console(stderr=True), transient=True) as progress:
        task = progress.add_task("seeds", total=seeds)

        def tell(result: Outcomes | Failure) -> None:
            nonlocal failures
            progress.advance(task)
            if isinstance(result, Failure):
                failures += 1
                print(result.report(), flush=True)

        wanted = (number for number in range(start, start + seeds) if failures < _FAILURES_MAX)
        with _stopped_gently():
            totals = run_many(wanted, settings=settings, jobs=jobs, minutes=minutes, tell=tell)
    for line in totals.lines():
        print(line)
    if ledger is not None:
        append_ledger(ledger, commit, settings, totals)
    if totals.failures and smaller and not totals.stopped:
        _shrink(totals.failures[0])
    return int(bool(totals.failures))


@contextmanager
def _stopped_gently() -> Iterator[None]:
    """A campaign that is told to end still says what it did, and writes its line."""

    def interrupt(_number: int, _frame: object) -> None:
        # Once: `timeout` sends it twice, and a pool that is interrupted as it ends never does.
        for number in _STOPPING:
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    before = {number: signal.signal(number, interrupt) for number in _STOPPING}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _shrink(failure: Failure) -> None:
    print("shrinking ..", flush=True)
    small = shrink(failure, tell=lambda smaller: print(f"  {smaller.options.text()}", flush=True))
    print(f"smallest found:\n{small.report()}")
