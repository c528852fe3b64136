"""`racos recover`: a stopped node puts its log and index aside and begins without memory."""

import sys
from pathlib import Path
from typing import Annotated

import typer

_MEMBERS_MIN = 3  # of a cluster in which one may lose its memory


def recover_command(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="Data directory of a node.")],
) -> None:
    """Have a stopped node rebuild itself from the other members when it is started again.

    Its log and index are moved to DIR/damaged-1 (2, ..), where they stay until you remove them.
    """
    from racos.node.disk.datadir import set_aside
    from racos.storage.identity import DirectoryLock, IdentityError, read_identity
    from racos.storage.log import LogError

    try:
        identity = read_identity(directory)
        with DirectoryLock(directory):
            place = set_aside(directory, "nothing was changed")
    except (IdentityError, LogError) as error:
        print(f"racos: {error}", file=sys.stderr)
        raise typer.Exit(1) from None
    except OSError as error:
        print(f"racos: {error.filename or directory}: {error.strerror}", file=sys.stderr)
        raise typer.Exit(1) from None
    print(f"log and index are in {place} now, and nothing was deleted")
    if 0 < len(identity.members) < _MEMBERS_MIN:
        print(f"{identity.name} has too few others to be rebuilt by: move both back, or restore")
        return
    print(
        f"start {identity.name} as before: it takes everything from the other members, and has no "
        "vote until it has; its log and /metrics (racos_silent_*) tell how far it is"
    )
