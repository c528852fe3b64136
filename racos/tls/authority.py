"""Makes certificates: an authority, what it signs for members and clients, and self-signed ones."""

import ipaddress
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from racos.whole_file import PRIVATE, whole_file

__all__ = ["Authority", "Pair", "is_of_a_member", "self_signed"]

_CLOCKS_DIFFER = timedelta(minutes=5)  # between this machine and who checks its certificates
_SERVER, _CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


class Pair(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

    def save(self, cert_file: Path, key_file: Path) -> None:
        """Write both; who reads meanwhile sees whole files. Raises OSError."""
        pem = serialization.Encoding.PEM
        secret = self.key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        _write(key_file, secret, PRIVATE)
        _write(cert_file, self.certificate.public_bytes(pem), 0o644)


class Authority(Pair):
    """Signs the certificates of one cluster."""

    @classmethod
    def create(cls, name: str, days: int) -> Self:
        key = ec.generate_private_key(ec.SECP256R1())
        subject = _name(name)
        builder = (
            _builder(subject, subject, key.public_key(), days)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(_usage(signs_others=True), critical=True)
        )
        return cls(builder.sign(key, hashes.SHA256()), key)

    @classmethod
    def open(cls, cert_file: Path, key_file: Path) -> Self:
        """Raises OSError, or ValueError if the files are not those of an authority."""
        certificate = x509.load_pem_x509_certificate(cert_file.read_bytes())
        key = serialization.load_pem_private_key(key_file.read_bytes(), None)
        if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
            raise ValueError(f"{key_file}: neither an EC nor an RSA key")
        if certificate.public_key() != key.public_key():
            raise ValueError(f"{key_file}: this key does not belong to {cert_file}")
        return cls(certificate, key)

    def issue(self, name: str, hosts: Iterable[str], days: int) -> Pair:
        """A certificate for `name`: with hosts one of a member, which serves and dials, without
        one of a client."""
        key = ec.generate_private_key(ec.SECP256R1())
        builder = (
            _builder(_name(name), self.certificate.subject, key.public_key(), days)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(signs_others=False), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()),
                critical=False,
            )
        )
        names = _alternative_names(hosts)
        purposes = [_SERVER, _CLIENT] if names else [_CLIENT]
        builder = builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return Pair(builder.sign(self.key, hashes.SHA256()), key)


def is_of_a_member(cert_file: Path) -> bool:
    """Whether a certificate was issued with hosts. Not so for what cannot be read as one."""
    try:
        extensions = x509.load_pem_x509_certificate(cert_file.read_bytes()).extensions
        return _SERVER in extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return False


def self_signed(hosts: Iterable[str], days: int) -> Pair:
    """What --auto-tls shows: it encrypts, but proves nothing."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "racos")])
    builder = (
        _builder(subject, subject, key.public_key(), days)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([_SERVER, _CLIENT]), critical=False)
        .add_extension(x509.SubjectAlternativeName(_alternative_names(hosts)), critical=False)
    )
    return Pair(builder.sign(key, hashes.SHA256()), key)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, days: int
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCKS_DIFFER)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _alternative_names(hosts: Iterable[str]) -> Sequence[x509.GeneralName]:
    names: list[x509.GeneralName] = []
    for host in dict.fromkeys(hosts):
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(host)))
        except ValueError:
            names.append(x509.DNSName(host))
    return names


def _usage(*, signs_others: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=signs_others,
        crl_sign=signs_others,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _write(path: Path, data: bytes, mode: int) -> None:
    with whole_file(path, mode, ".new") as file:
        file.write(data)
