"""The suites: sets of workloads, in parts that are measured one by one."""

from typing import Final, NamedTuple

from .cases import GROWTH


class Part(NamedTuple):
    """Cases that are measured together. Times in seconds."""

    name: str
    cases: tuple[str, ...]
    shared: bool = True  # one cluster for all cases of a repetition
    seconds: float = 2.0
    warm_up: float = 0.6
    repetitions: int = 5
    windows: int = 1
    side_by_side: bool = False  # a cluster for each number of keys, which take turns


def _levels(*keys: str) -> tuple[str, ...]:
    return tuple(f"{case},keys={each}" for each in keys for case in GROWTH)


FULL: Final = (
    Part("puts-small", ("put:256:1", "put:256:100", "put:256:400", "put:4k:100")),
    Part("puts-large", ("put:64k:32", "put:256k:16", "put:1m:16")),
    Part("gets", ("get:256:100", "get-serializable:256:100")),
    Part("get-cold", ("get-cold:1m:16",)),
    # Long enough for the favourite keys to be in the caches that a system has.
    Part(
        "ycsb", ("ycsb-a:1k:100", "ycsb-b:1k:100", "ycsb-a:64k:32", "ycsb-b:64k:32"),
        warm_up=4.0,
    ),
    Part("kill", ("put:256:50,kill=1",), shared=False, seconds=5.0),
    Part(
        "down",
        tuple(f"{case},down={down}" for down in (1, 2) for case in ("put:256:100", "put:64k:32")),
        shared=False,
    ),
    Part(
        "growth", _levels("10k", "1m"),
        seconds=1.0, warm_up=0.3, repetitions=1, windows=5, side_by_side=True,
    ),
    Part("watchers", ("watch:256:3000,rate=2",), seconds=2.0, repetitions=3),
)  # fmt: skip
SERVICES: Final = (
    Part("watch", ("watch:256:100", "watch:256:1000", "watch:256:1000,rate=20")),
    Part("watch-calls", ("watch-create::100", "watch-get:256:100")),
    Part("leases", ("lease-grant::100", "lease-keepalive::100"), shared=False),
    Part("kube", ("kube:1k:100",)),
    Part("stm", ("stm:256:100",)),
    Part("bursts", ("bulk:256:16", "watch:256:1000,rate=500"), shared=False),
    Part("scans", ("ycsb-e:1k:32", "poll:256:32")),
    Part("open", ("put:256:400,rate=1000", "put:256:400,rate=4000", "get:256:400,rate=8000")),
)
SUITES: Final = {"full": FULL, "services": SERVICES}
