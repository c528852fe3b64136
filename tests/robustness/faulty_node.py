"""`python -m tests.robustness.faulty_node FAULT FLAGS..`: a node whose disk fails (see `disks`)."""

import os
import sys

from etcdshim.server import run
from racos.node.integrity import scrubber
from racos.node.settings.config import parse
from tests.robustness.disks import Fault

if __name__ == "__main__":
    fault = Fault.parse(sys.argv[1])
    if fault.kind in ("slow", "slow-in-place"):
        scrubber.SHARE = 1.0  # its rests would hide from most puts that it waits for the disk
    sys.exit(run(parse(sys.argv[2:], os.environ), fault.disk))
