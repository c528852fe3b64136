"""Unix sockets for clients on the same machine: the file that a URL names, and listening there."""

import errno
import os
import socket
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from urllib.parse import unquote

__all__ = ["listening", "socket_path"]

_PATH_BYTES_MAX = 107  # of Linux
_ASK_SECONDS = 1.0  # for who listens to take a connection


def socket_path(url: str) -> str | None:
    """The path in `unix:///run/racos.sock`, relative in `unix://localhost:NAME` as with etcd, where
    `localhost:NAME` is the file's name. None for URLs of another kind."""
    scheme, _, rest = url.partition(":")
    return unquote(rest.removeprefix("//")) if scheme in ("unix", "unixs") else None


@contextmanager
def listening(path: str, backlog: int | None) -> Iterator[socket.socket]:
    """A listening socket whose file is there as long. Replaces a file that a crash has left. Raises
    OSError, whose text names the path, if another process listens there or nobody can. Without a
    `backlog` it is only bound, and refuses every client."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        try:
            if len(os.fsencode(path)) > _PATH_BYTES_MAX:
                raise OSError(errno.ENAMETOOLONG, os.strerror(errno.ENAMETOOLONG))
            with suppress(FileNotFoundError):
                _remove_unused(path)
            listener.bind(path)
            own = os.lstat(path)
            if backlog is not None:
                listener.listen(backlog)
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
            raise OSError(error.errno, f"listen unix {path}: bind: {reason}") from error
        try:
            yield listener
        finally:
            with suppress(OSError):
                if os.path.samestat(os.lstat(path), own):
                    os.unlink(path)


def _remove_unused(path: str) -> None:
    if not stat.S_ISSOCK(os.lstat(path).st_mode):
        raise OSError(errno.EEXIST, "there is a file that is no socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as caller:
        caller.settimeout(_ASK_SECONDS)
        try:
            caller.connect(path)
        except ConnectionRefusedError:
            os.unlink(path)
            return
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.EACCES):
                raise
    raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
