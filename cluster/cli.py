"""The `racos` command. Only what it runs is imported: a node starts without the other commands."""

import os
import sys

from racos import __version__

from .stdout import answer, ended, write_by_line


def main() -> int:
    """Runs the command of sys.argv; the exit code. Errors are one line on stderr, never a trace."""
    argv = sys.argv[1:]
    if argv[:1] == ["serve"]:
        from .serve import serve

        return serve(argv[1:], os.environ, program="racos serve", version=f"racos {__version__}")
    if argv in (["--version"], ["version"]):
        return answer(f"racos {__version__}")
    from .commands import run

    write_by_line()
    return ended(run(argv))


if __name__ == "__main__":
    sys.exit(main())
