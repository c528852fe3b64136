"""Whether who dials comes from a place that its certificate names, as etcd asks of members."""

from collections.abc import Iterable
from contextlib import suppress

from racos.lookups import addresses_of, name_of
from racos.tls.peer_names import Certificate, hosts, is_for_host

__all__ = ["misplaced"]


async def misplaced(certificate: Certificate, address: str) -> str | None:
    """The reason to refuse a certificate shown from this address; None if there is none. One that
    names no place may come from anywhere."""
    names, addresses = hosts(certificate)
    if is_for_host(certificate, address) or not (names or addresses):
        return None
    if await _is_at(address, names):
        return None
    named = ", ".join((*names, *addresses))
    return f"comes from {address}, but has a certificate for {named}"


async def _is_at(address: str, names: Iterable[str]) -> bool:
    """Whether one of the names, of which some may begin with `*.`, is that of the address."""
    if not names:
        return False
    with suppress(OSError):  # it has no name
        found = await name_of(address)
        if is_for_host({"subjectAltName": tuple(("DNS", name) for name in names)}, found):
            return True
    for name in names:
        with suppress(OSError):
            known = () if name.startswith("*") else await addresses_of(name)
            if address in [each.partition("%")[0] for each in known]:  # without the interface
                return True
    return False
