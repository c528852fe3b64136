"""What the workloads' operations consist of: numbers that every `--help` needs, and no code."""

from typing import Final, NamedTuple

VALUE_MIN: Final = 8  # bytes; a shorter value cannot tell which one it is
LIMIT: Final = 500  # keys of a page: what Kubernetes' clients ask for
POLLED: Final = 100  # keys of a list that is asked for again and again
POLLS_PER_PUT: Final = 9
BULK_PUTS: Final = 100  # of a transaction; servers allow 128
SCAN_MAX: Final = 100  # keys; YCSB draws the length of a scan evenly from 1 to this
SCAN_AVERAGE: Final = (1 + SCAN_MAX) / 2


class Recipe(NamedTuple):
    """Shares of the operations; they add up to 1."""

    read: float
    update: float = 0.0  # a put to a key that exists
    insert: float = 0.0  # a put to a new key
    modify: float = 0.0  # a get, then a put to the same key: one operation of two calls
    scan: float = 0.0  # some keys in order, from a drawn one on


RECIPES: Final = {
    "mixed": Recipe(read=0.7, update=0.3),
    "ycsb-a": Recipe(read=0.5, update=0.5),
    "ycsb-b": Recipe(read=0.95, update=0.05),
    "ycsb-c": Recipe(read=1.0),
    "ycsb-d": Recipe(read=0.95, insert=0.05),
    "ycsb-e": Recipe(read=0.0, scan=0.95, insert=0.05),
    "ycsb-f": Recipe(read=0.5, modify=0.5),
}
