"""What the TLS flags say, checked as far as that goes without the files."""

import ssl
from dataclasses import dataclass

__all__ = ["TlsSettings", "TlsSettingsError", "openssl_ciphers", "version"]

_VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}

# Go's names, which etcd takes, and OpenSSL's for the same. TLS 1.3 has its own, all always allowed.
_CIPHERS = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    "TLS_AES_128_GCM_SHA256": "",
    "TLS_AES_256_GCM_SHA384": "",
    "TLS_CHACHA20_POLY1305_SHA256": "",
}


class TlsSettingsError(ValueError):
    """The settings do not fit together; the text is one line."""


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """One side of a member, for its clients or for its peers. Raises TlsSettingsError."""

    cert_file: str
    key_file: str
    client_cert_file: str = ""  # shown when this end dials; the two above if empty
    client_key_file: str = ""
    trusted_ca_file: str = ""  # empty: the authorities that the system trusts
    crl_file: str = ""
    client_cert_auth: bool = False
    allowed_cns: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    cipher_suites: tuple[str, ...] = ()  # by Go's names; empty: OpenSSL's choice
    min_version: str = "TLS1.2"
    max_version: str = ""  # empty: the newest
    checks_addresses: bool = False  # whether who dials must come from where its certificate says
    is_self_signed: bool = False  # certificates that prove nothing: nobody checks them
    flags: str = "--"  # how the flags begin that these settings come from

    def __post_init__(self) -> None:
        if not self.cert_file or not self.key_file:
            raise TlsSettingsError(
                f"{self.flags}cert-file and {self.flags}key-file must both be given"
            )
        if bool(self.client_cert_file) != bool(self.client_key_file):
            raise TlsSettingsError(
                f"{self.flags}client-cert-file and {self.flags}client-key-file must both be given, "
                "or neither"
            )
        if self.allowed_cns and self.allowed_hostnames:
            raise TlsSettingsError(
                f"{self.flags}cert-allowed-cn and {self.flags}cert-allowed-hostname exclude each "
                "other: give one"
            )
        if (self.allowed_cns or self.allowed_hostnames or self.crl_file) and (
            not self.wants_certificates
        ):
            raise TlsSettingsError(
                "allowed names and revoked certificates need certificates that are checked: give "
                f"{self.flags}client-cert-auth or {self.flags}trusted-ca-file"
            )
        least, most = version(self.min_version), version(self.max_version)
        if least is not None and most is not None and least > most:
            raise TlsSettingsError(
                f"min version ({self.min_version}) is greater than max version ({self.max_version})"
            )
        if least == ssl.TLSVersion.TLSv1_3 and self.cipher_suites:
            raise TlsSettingsError("cipher suites cannot be configured when only TLS1.3 is enabled")
        openssl_ciphers(self.cipher_suites)

    @property
    def wants_certificates(self) -> bool:
        """Whether who dials must show one; as in etcd, an authority to check them implies it."""
        return self.client_cert_auth or bool(self.trusted_ca_file)

    def files(self) -> tuple[str, ...]:
        """Every file that is read."""
        named = (
            self.cert_file,
            self.key_file,
            self.client_cert_file,
            self.client_key_file,
            self.trusted_ca_file,
            self.crl_file,
        )
        return tuple(file for file in named if file)

    def __str__(self) -> str:
        return (
            f"cert={self.cert_file},key={self.key_file},trusted-ca={self.trusted_ca_file},"
            f"client-cert-auth={self.client_cert_auth},crl-file={self.crl_file}"
        )


def version(name: str) -> ssl.TLSVersion | None:
    """The version of a flag; None for an empty one. Raises TlsSettingsError."""
    if name and name not in _VERSIONS:
        raise TlsSettingsError(f'unexpected TLS version "{name}" (must be one of: TLS1.2, TLS1.3)')
    return _VERSIONS.get(name)


def openssl_ciphers(names: tuple[str, ...]) -> str:
    """OpenSSL's list for suites up to TLS 1.2. Raises TlsSettingsError for an unknown name."""
    for name in names:
        if name not in _CIPHERS:
            raise TlsSettingsError(f'unexpected TLS cipher suite "{name}"')
    return ":".join(filter(None, dict.fromkeys(_CIPHERS[name] for name in names)))
