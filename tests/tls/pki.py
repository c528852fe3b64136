"""Certificates for tests, good and bad."""

import ssl
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from racos.tls.authority import Authority
from racos.tls.client import ClientTls
from racos.tls.settings import TlsSettings

HERE = ("127.0.0.1", "localhost")
PAST = -0.002  # days: already over, but after the beginning


class Pki:
    """An authority, and files of what it signs."""

    def __init__(self, directory: Path, name: str = "ca") -> None:
        directory.mkdir(exist_ok=True)
        self.directory = directory
        self.authority = Authority.create(name, 10)
        self.ca = directory / f"{name}.crt"
        self.authority.save(self.ca, directory / f"{name}.key")

    def issue(self, name: str, hosts: Iterable[str] = HERE, days: float = 1) -> tuple[str, str]:
        """The paths of a certificate and its key; written over what is there."""
        cert, key = self.directory / f"{name}.crt", self.directory / f"{name}.key"
        self.authority.issue(name, hosts, days).save(cert, key)
        return str(cert), str(key)

    def revoke(self, *certs: str, encoding: Encoding = Encoding.PEM) -> str:
        """The path of a list with these certificates."""
        now = datetime.now(UTC)
        builder = (
            x509.CertificateRevocationListBuilder()
            .issuer_name(self.authority.certificate.subject)
            .last_update(now)
            .next_update(now + timedelta(days=1))
        )
        for cert in certs:
            serial = x509.load_pem_x509_certificate(Path(cert).read_bytes()).serial_number
            entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now)
            builder = builder.add_revoked_certificate(entry.build())
        path = self.directory / "revoked.crl"
        signed = builder.sign(self.authority.key, hashes.SHA256())
        path.write_bytes(signed.public_bytes(encoding))
        return str(path)

    def settings(self, name: str = "server", **more: object) -> TlsSettings:
        """Of an end that shows this certificate, made if it is missing, and asks for others."""
        cert, key = self.directory / f"{name}.crt", self.directory / f"{name}.key"
        if not cert.exists():
            self.issue(name)
        known = {"trusted_ca_file": str(self.ca), "client_cert_auth": True, **more}
        return TlsSettings(str(cert), str(key), **known)

    def client(self, cert: str = "", key: str = "") -> ssl.SSLContext:
        return ClientTls(str(self.ca), cert, key).context()
