"""`python -m tests.compiled.seeds FIRST COUNT`: what the simulator does, a line for each seed.

It uses compiled code where a member would. The lines must be the same either way.
"""

import os
import sys

from racos import compiled


def main(first, count):
    compiled.use(os.environ)
    print(f"compiled={compiled.is_used()}")

    from racos.core.replica import Replica
    from racos.node import engines
    from racos.sim.campaign import Failure, run_seed

    # The simulator taps methods of each replica, which a compiled class allows only in its heirs.
    engines.Replica = type("Replica", (Replica,), {})
    for seed in range(first, first + count):
        outcome = run_seed(seed)
        print(seed, outcome.report() if isinstance(outcome, Failure) else f"held {outcome.trace}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
