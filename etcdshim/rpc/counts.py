"""What went through a server's connections and calls, counted where it passes, for metrics."""

from collections import Counter
from collections.abc import Callable

# Is told of calls that have ended: their path, the seconds that each took, how many they are.
type Durations = Callable[[str, float, int], None]


class Traffic:
    """Bytes of HTTP/2 connections."""

    __slots__ = ("received", "sent")

    def __init__(self) -> None:
        self.received = self.sent = 0


class CallCounts:
    """gRPC calls by path. Those that are open are known to `etcdshim.rpc.deadlines.Overseer`."""

    __slots__ = ("failed", "received", "sent", "started")

    def __init__(self) -> None:
        self.started: Counter[str] = Counter()
        self.failed: Counter[tuple[str, int]] = Counter()  # with their status
        self.received: Counter[str] = Counter()  # messages of streams that have ended
        self.sent: Counter[str] = Counter()
