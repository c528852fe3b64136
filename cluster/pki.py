"""Certificates of clusters: an authority, one certificate per member, and some for clients."""

import shlex
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from racos.paths import exists, matching
from racos.tls.client import CACERT, CERT, KEY

from .spec import ClusterError

__all__ = ["AUTHORITY", "Paths", "exports", "flags", "make", "members_in", "paths"]

AUTHORITY = "ca"
_CA_DAYS = 3650


class Paths(NamedTuple):
    cert: Path
    key: Path


def paths(directory: Path, name: str) -> Paths:
    """Where the certificate of a member, a client or the authority (`ca`) is."""
    return Paths(directory / f"{name}.crt", directory / f"{name}.key")


def flags(directory: Path, name: str, members: Iterable[str] = ()) -> list[str]:
    """What a member is started with to show and to demand certificates, on both ports. Of other
    members, those that are named are let in; all whom the authority knows if none is."""
    own, authority = paths(directory, name), paths(directory, AUTHORITY)
    both = [
        f"--{prefix}{flag}"
        for prefix in ("", "peer-")
        for flag in (
            f"cert-file={own.cert}",
            f"key-file={own.key}",
            f"trusted-ca-file={authority.cert}",
            "client-cert-auth",
        )
    ]
    # The authority signs clients, too, and these are no members.
    allowed = ",".join(members)
    return [*both, f"--peer-cert-allowed-cn={allowed}"] if allowed else both


def members_in(directory: Path) -> list[str]:
    """The names of the members whose certificates are there."""
    from racos.tls.authority import is_of_a_member

    return sorted(path.stem for path in matching(directory, "*.crt") if is_of_a_member(path))


def exports(directory: Path, client: str) -> list[str]:
    """The lines for a shell with which etcdctl shows the certificate of a client."""
    own, authority = paths(directory, client), paths(directory, AUTHORITY)
    values = {CACERT: authority.cert, CERT: own.cert, KEY: own.key}
    return [f"export {name}={shlex.quote(str(path))}" for name, path in values.items()]


def make(
    directory: Path,
    members: Mapping[str, Sequence[str]],
    clients: Iterable[str],
    *,
    days: int,
    replace: bool = False,
) -> list[Paths]:
    """Make what is missing of an authority, and certificates of members (with their hosts) and
    clients; what was written, in order. Raises ClusterError, and has written nothing then, if a key
    is there already, unless it is to be replaced. The authority is never replaced."""
    from racos.tls.authority import Authority, Pair

    clients = list(clients)
    _check_names([*members, *clients])
    wanted = [paths(directory, name) for name in (*members, *clients)]
    there = [pair.key for pair in wanted if exists(pair.key) or exists(pair.cert)]
    if there and not replace:
        raise ClusterError(
            f"{', '.join(map(str, there))}: there already; --replace makes new ones, which members "
            "and clients use from their next connection on"
        )
    own = paths(directory, AUTHORITY)
    is_new = not (exists(own.cert) or exists(own.key))
    if not is_new:
        try:
            authority = Authority.open(*own)
        except (OSError, ValueError) as error:
            raise ClusterError(f"cannot use the authority in {directory}: {error}") from None
    else:
        authority = Authority.create(f"racos {directory.absolute().name}", max(days, _CA_DAYS))
    made: list[tuple[Pair, Paths]] = [(authority, own)] if is_new else []
    for name, hosts in (*members.items(), *((client, ()) for client in clients)):
        try:
            made.append((authority.issue(name, hosts, days), paths(directory, name)))
        except ValueError as error:
            raise ClusterError(f"no certificate can be made for {name}: {error}") from None
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    for pair, files in made:
        pair.save(*files)
    return [files for _, files in made]


def _check_names(names: Sequence[str]) -> None:
    for name in names:
        if not name or name == AUTHORITY or name.startswith(".") or "/" in name:
            raise ClusterError(f'"{name}" cannot be the name of a certificate here')
        if names.count(name) > 1:
            raise ClusterError(f'"{name}" is named twice: each needs a name of its own')
