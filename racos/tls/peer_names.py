"""Who the other end is, by the certificate that OpenSSL has accepted."""

import ipaddress
import ssl
from collections.abc import Iterable
from typing import Any, cast

from racos.tls.pem import TlsFileError, read_blocks, read_whole

__all__ = ["common_name", "hosts", "is_for_host", "mismatch", "revoked_serials", "serials"]

type Certificate = dict[str, Any]  # as ssl decodes it; empty if none was checked


def common_name(certificate: Certificate) -> str:
    """The subject's common name; empty if it has none. The last one counts, as in Go."""
    found = ""
    for part in certificate.get("subject", ()):
        for kind, text in part:
            if kind == "commonName":
                found = text
    return found


def hosts(certificate: Certificate) -> tuple[list[str], list[str]]:
    """The DNS names and the addresses that it is made for."""
    names = certificate.get("subjectAltName", ())
    return (
        [text for kind, text in names if kind == "DNS"],
        [text for kind, text in names if kind == "IP Address"],
    )


def is_for_host(certificate: Certificate, host: str) -> bool:
    """Whether it is made for this name or address; `*` stands for one label in front."""
    names, addresses = hosts(certificate)
    try:
        wanted = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        plain = host.rstrip(".").lower()
        _, _, parent = plain.partition(".")
        allowed = {name.rstrip(".").lower() for name in names}
        return plain in allowed or (bool(parent) and f"*.{parent}" in allowed)
    return any(ipaddress.ip_address(address) == wanted for address in addresses)


def mismatch(certificate: Certificate, host: str) -> str | None:
    """The reason to refuse one that was called as this host; None if there is none.

    OpenSSL's rule would refuse what etcd takes: a dot at the end, `*.racos-members`, or `_` beside
    a wildcard. As in OpenSSL, the common name counts if there is no DNS name.
    """
    names, addresses = hosts(certificate)
    by_subject = {"subjectAltName": () if names else (("DNS", common_name(certificate)),)}
    if is_for_host(certificate, host) or is_for_host(by_subject, host):
        return None
    return f"has a certificate for {', '.join((*names, *addresses)) or 'no host'}, not for {host}"


def serials(connection: ssl.SSLObject) -> list[int]:
    """The serial numbers of all certificates that the other end has shown."""
    # The public method of that name gives them only in their encoded form.
    shown = cast("Any", connection)._sslobj.get_unverified_chain() or ()
    return [int(certificate.get_info()["serialNumber"], 16) for certificate in shown]


def revoked_serials(path: str) -> frozenset[int]:
    """What the lists in a file revoke, PEM or DER. As in etcd, their dates and signatures do not
    matter. Raises TlsFileError."""
    from cryptography import x509

    lists: Iterable[x509.CertificateRevocationList]
    try:
        blocks = [block.text for block in read_blocks(path) if block.label == "X509 CRL"]
        if blocks:
            lists = [x509.load_pem_x509_crl(text.encode()) for text in blocks]
        else:
            lists = [x509.load_der_x509_crl(read_whole(path))]
    except ValueError:
        raise TlsFileError(f"{path}: holds no certificate revocation list") from None
    return frozenset(entry.serial_number for each in lists for entry in each)
