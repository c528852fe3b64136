"""`racos put`, `get`, `del` and `tidy`: values of any size, from and to files and streams."""

import os
import stat
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, Annotated, Final, TextIO

import typer

from racos.tls.client import ClientTls
from racos.tls.pem import TlsFileError
from racos.whole_file import is_special, whole_file

from .connection import CaCert, Cert, CertKey, Password, User, caller
from .interruption import interruptible
from .spec import ClusterError

if TYPE_CHECKING:
    from racos.client.plain import Client, PlainDownload

STREAM: Final = "-"
_CHUNK_BYTES: Final = 1 << 20
_READS_MAX: Final = 5  # of a value that is replaced, and compacted, while it is read
_DENIED: Final = "etcdserver: permission denied"

Key = Annotated[str, typer.Argument(metavar="KEY", help="Key.")]
Endpoints = Annotated[str, typer.Option(help="Members.", envvar="ETCDCTL_ENDPOINTS")]
_HERE: Final = "127.0.0.1:2379"


def put_command(
    name: Key,
    file: Annotated[str, typer.Argument(metavar="FILE", help="Its value; - is standard input.")],
    lease: Annotated[
        str, typer.Option(help="Lease that the key is to live on, as for etcdctl.")
    ] = "",
    endpoints: Endpoints = _HERE,
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
    user: User = "",
    password: Password = "",
) -> None:
    """Put a file, of up to 1 GiB, as the value of a key.

    Readers see the old value or the new one, whole.
    """
    try:
        id_ = int(lease or "0", 16)
    except ValueError:
        raise ClusterError(f"--lease {lease!r} is not the hexadecimal id of a lease") from None
    with (
        _source(file) as source,
        _client(name, endpoints, cacert, cert, key, user, password) as client,
    ):
        began = time.monotonic()
        with client.upload(_key(name), lease=id_) as upload:
            for chunk in source:
                upload.write(chunk)
        took = time.monotonic() - began
    rate = f" ({upload.size / took / 1e6:.0f} MB/s)" if upload.size > 10 * _CHUNK_BYTES else ""
    print(f"put {upload.size} bytes at revision {upload.committed.revision}{rate}")


def get_command(
    name: Key,
    file: Annotated[
        str, typer.Argument(metavar="[FILE]", help="Where to; - is standard output.")
    ] = STREAM,
    revision: Annotated[int, typer.Option(min=0, help="As it was then; 0: now.")] = 0,
    as_of: Annotated[
        str, typer.Option(help="As it was at a time, such as 2026-12-18T01:00Z.")
    ] = "",
    endpoints: Endpoints = _HERE,
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
    user: User = "",
    password: Password = "",
) -> None:
    """Write the value of a key to a file or to standard output, and nothing else."""
    if revision and as_of:
        raise ClusterError("--revision or --as-of, not both")
    with _client(name, endpoints, cacert, cert, key, user, password) as client:
        if as_of:
            revision = _revision_at(client, name, as_of)
        _fetch(client, name, revision, file)


def del_command(
    name: Key,
    endpoints: Endpoints = _HERE,
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
    user: User = "",
    password: Password = "",
) -> None:
    """Delete a key with its value, however large."""
    from racos.client.outcomes import Damaged

    with _client(name, endpoints, cacert, cert, key, user, password) as client:
        with suppress(Damaged):
            if client.download(_key(name)) is None:
                raise ClusterError(f"{name}: there is no such key")
        done = client.delete(_key(name))
    print(f"deleted at revision {done.revision}")


def tidy_command(
    prefix: Annotated[str, typer.Argument(metavar="[PREFIX]", help="Of the keys to look at.")] = "",
    endpoints: Endpoints = _HERE,
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
    user: User = "",
    password: Password = "",
) -> None:
    """Remove what is left of large values that other tools have deleted or replaced."""
    with _client(prefix, endpoints, cacert, cert, key, user, password) as client:
        print(f"removed what was left of {client.tidy(_key(prefix))} values")


def _key(name: str) -> bytes:
    """Python hands on the bytes of an argument that are no text as surrogates."""
    return name.encode(errors="surrogateescape")


@contextmanager
def _client(
    name: str, endpoints: str, cacert: str, cert: str, key: str, user: str, password: str
) -> Generator[Client]:
    """Whatever the client raises becomes one line about this key."""
    from racos.client.outcomes import ClientError, Refused, Unknown
    from racos.client.plain import Client

    try:
        tls = ClientTls(cacert, cert, key)
        with interruptible(), Client(endpoints, tls=tls, user=caller(user, password)) as client:
            yield client
    except Refused as refused:
        hint = ""
        if refused.text == _DENIED:
            prefixes = f"racos.client/writes/ and racos.client/values/{name}"
            hint = f": the user needs the right to {name!r}, and to the prefixes {prefixes}"
        text = refused.text.removeprefix("racos: ")  # as our own errors begin anyway
        raise ClusterError(f"{name}: {text}{hint}") from None
    except Unknown as unknown:
        raise ClusterError(
            f"{name}: no answer came, so it may have been done or not ({unknown.reason}): look "
            "with `racos get`"
        ) from None
    except ClientError as error:
        raise ClusterError(f"{name}: {error}") from None
    except (TlsFileError, ValueError) as error:
        raise ClusterError(str(error)) from None


@contextmanager
def _source(file: str) -> Generator[Iterator[bytes]]:
    """What is in the file, a part at a time."""
    if file == STREAM:
        yield _chunks(_open(sys.stdin, "stdin").buffer)
        return
    with open(file, "rb") as opened:
        yield _unchanged(file, opened)


def _open(stream: TextIO | None, name: str) -> TextIO:
    if stream is None:
        raise ClusterError(f"{name} is closed")
    return stream


def _chunks(opened: IO[bytes]) -> Iterator[bytes]:
    while chunk := opened.read(_CHUNK_BYTES):
        yield chunk


def _unchanged(file: str, opened: IO[bytes]) -> Iterator[bytes]:
    """Raises ClusterError at the end if somebody has written to it meanwhile."""
    before = os.fstat(opened.fileno())
    size = 0
    for chunk in _chunks(opened):
        size += len(chunk)
        yield chunk
    after = os.fstat(opened.fileno())
    is_same = (before.st_size, before.st_mtime_ns) == (after.st_size, after.st_mtime_ns)
    is_all = size == before.st_size or not before.st_blocks  # /proc and /sys tell no sizes
    if stat.S_ISREG(before.st_mode) and not (is_same and is_all):
        raise ClusterError(f"{file} was changed while it was read: nothing was put")


def _revision_at(client: Client, name: str, time: str) -> int:
    """Says so if it cannot be known which value the key had then."""
    found = client.revision_at(time)
    before, after = found.before, found.after
    if before.revision != after.revision:
        around = (before.revision, found.revision, after.revision)
        if len({_version(client, name, revision) for revision in around}) > 1:
            print(
                f"racos: {name} was changed between revision {before.revision}, {before.time}, and "
                f"revision {after.revision}, {after.time}: this is how it was at {found.revision}",
                file=sys.stderr,
            )
    return found.revision


def _version(client: Client, name: str, revision: int) -> int:
    """The revision that a key had been written at by then; 0 if that is not known, or it was not
    there."""
    from racos.client.outcomes import Compacted

    try:
        found = client.download(_key(name), revision=revision)
    except Compacted:
        return 0
    return 0 if found is None else found.revision


def _fetch(client: Client, name: str, revision: int, file: str) -> None:
    """A value that is replaced, and compacted, while it is read is read anew where that can be."""
    from racos.client.outcomes import Compacted

    for left in reversed(range(_READS_MAX)):
        try:
            download = client.download(_key(name), revision=revision)
        except Compacted:
            raise ClusterError(
                f"{name}: revision {revision} is compacted: it is not kept any more"
            ) from None
        if download is None:
            raise ClusterError(f"{name}: there is no such key")
        try:
            _write(download, file)
            return
        except Compacted:
            if revision or file == STREAM or is_special(Path(file)) or not left:
                raise ClusterError(
                    f"{name}: it was replaced, and its history compacted, while it was read: "
                    "what came is not whole; ask again"
                ) from None


def _write(download: PlainDownload, file: str) -> None:
    """A file has its old content until the new one is whole."""
    if file == STREAM:
        with open(_open(sys.stdout, "stdout").fileno(), "wb", 0, closefd=False) as target:
            _copy(download, target, file)
        return
    with whole_file(Path(file)) as whole:
        _copy(download, whole, file)


def _copy(download: PlainDownload, target: IO[bytes], file: str) -> None:
    for piece in download:
        left = memoryview(piece)
        try:
            while left:
                left = left[target.write(left) :]
        except BrokenPipeError:  # whoever reads has enough
            raise typer.Exit(1) from None
        except OSError as error:
            raise ClusterError(f"{file}: {error.strerror}") from None
