"""`racos certs`: the certificates of a real cluster."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from .spec import ClusterError

_EVERYWHERE = ("localhost", "127.0.0.1", "::1")  # for who connects on the member's own machine


def certs_command(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="Where to write them.")],
    member: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=HOST,..", help="A member, its names and addresses; repeat."),
    ] = None,
    client: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="A client, and the name in its certificate; repeat."),
    ] = None,
    days: Annotated[int, typer.Option(min=1, max=36500, help="How long they are valid.")] = 365,
    replace: Annotated[
        bool, typer.Option("--replace", help="Write new ones over those that are there.")
    ] = False,
) -> None:
    """Make certificates for members and clients, and first an authority that signs them.

    The authority in DIR is used again if there is one.
    """
    from . import pki

    members = dict(map(_member, member or ()))
    if len(members) != len(member or ()):
        raise ClusterError("a member is named twice")
    if not members and not client:
        raise ClusterError("nothing to make: name a --member or a --client")
    for pair in pki.make(directory, members, client or (), days=days, replace=replace):
        print(f"wrote {pair.cert} and {pair.key}")
    authority = pki.paths(directory, pki.AUTHORITY)
    if members:
        print(f"\nEach member needs its own two files and {authority.cert}, these flags,")
        print("and https:// in all its URLs:")
        every = pki.members_in(directory)
        for name in members:
            flags = map(shlex.quote, (f"--name={name}", *pki.flags(directory, name, every)))
            print("racos serve", " \\\n  ".join(flags))
        if others := [name for name in every if name not in members]:
            print(f"{', '.join(others)} need the same --peer-cert-allowed-cn.")
    if client:
        print("\nEach client needs its own two files and the same authority:")
        for name in client:
            print("\n".join(pki.exports(directory, name)))
    print(f"\nKeep {authority.key} away from members and clients: who has it can be anybody.")


def _member(text: str) -> tuple[str, list[str]]:
    name, equals, hosts = text.partition("=")
    found = [host.strip("[] ") for host in hosts.split(",") if host.strip()]
    if not equals or not name or not found:
        raise ClusterError(f'--member "{text}" is not of the form NAME=HOST,HOST')
    return name, [*found, *_EVERYWHERE]
