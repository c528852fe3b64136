"""How long, and for what, the random comparisons search.

Usually they are short. With `RACOS_COMPARE_SEED`, `RACOS_COMPARE_CALLS` and another etcd on the
PATH, they are a search.
"""

import os
import re
import subprocess
from functools import cache

from tests.compat.endpoints import find_etcd

SEED = int(os.environ.get("RACOS_COMPARE_SEED", "1"))
CALLS = int(os.environ.get("RACOS_COMPARE_CALLS", "600"))


@cache
def version() -> tuple[int, ...]:
    """Of the etcd that is compared with."""
    told = subprocess.run([find_etcd(), "--version"], capture_output=True, text=True, check=True)
    found = re.search(r"etcd Version: (\d+)\.(\d+)", told.stdout)
    assert found is not None
    return tuple(map(int, found.groups()))
