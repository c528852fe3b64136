"""How often something took how long, for metrics: cheap to note, put in order when asked."""

from bisect import bisect_left
from collections.abc import Sequence


class Histogram:
    """Durations by buckets whose bounds double, as most of etcd's do."""

    __slots__ = ("_bounds", "_counts", "total")

    def __init__(self, first: float, count: int) -> None:
        """`first` is the bound of the lowest of `count` buckets, in seconds; one more has the
        rest."""
        self._bounds = [first * 2**power for power in range(count)]
        self._counts = [0] * (count + 1)
        self.total = 0.0  # seconds

    @classmethod
    def with_bounds(cls, bounds: Sequence[float]) -> Histogram:
        histogram = cls(0.0, len(bounds))
        histogram._bounds = list(bounds)
        return histogram

    def note(self, seconds: float, times: int = 1) -> None:
        self._counts[bisect_left(self._bounds, seconds)] += times
        self.total += seconds * times

    def above(self, seconds: float) -> int:
        """How many took longer than the first bound from `seconds` on."""
        return sum(self._counts[bisect_left(self._bounds, seconds) + 1 :])

    def buckets(self) -> list[tuple[str, float]]:
        """Prometheus's: each bound with how many took at most that."""
        found, so_far = [], 0
        for bound, count in zip((*map(str, self._bounds), "+Inf"), self._counts, strict=True):
            so_far += count
            found.append((bound, float(so_far)))
        return found
