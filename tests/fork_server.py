"""`python -m tests.fork_server`: imports the server once, and forks for each node (see `forks`).

Asked by lines of JSON on its input, until that ends; answers each with a number.
"""

import gc
import json
import os
import runpy
import sys
import time

from cluster.leash import end_with


def serve() -> dict:
    """Returns in a child, with what that was asked to be."""
    for line in sys.stdin:
        asked = json.loads(line)
        if "ended" in asked:
            answer = os.waitstatus_to_exitcode(os.waitpid(asked["ended"], 0)[1])
        elif (answer := os.fork()) == 0:
            return asked
        os.write(1, b"%d\n" % answer)
    sys.exit(0)


def become(node: dict, parent: int) -> None:
    """As `Process.start` would have made it."""
    end_with(parent)
    os.setsid()
    nothing = os.open(os.devnull, os.O_RDONLY)
    log = os.open(node["log"], os.O_WRONLY | os.O_APPEND)
    for number, descriptor in enumerate((nothing, log, log)):
        os.dup2(descriptor, number)
    os.close(nothing)
    os.close(log)
    os.chdir(node["directory"])
    os.environ.clear()
    os.environ.update(node["environ"])
    time.sleep(node["delay"])
    sys.argv = node["words"]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    gc.disable()
    import etcdshim.server  # noqa: F401

    gc.freeze()
    gc.enable()
    assert len(os.listdir("/proc/self/task")) == 1, "a fork would lose a thread of the imports"
    own = os.getpid()
    become(serve(), own)
