"""The TLS flags: what they ask for on either side, as etcd understands them."""

from collections.abc import Iterable
from pathlib import Path

from racos.node.settings.flags import ConfigError, Given
from racos.tls.settings import TlsSettings, TlsSettingsError

__all__ = ["is_secure", "of_clients", "of_peers", "warnings"]


def of_clients(given: Given, data_dir: Path) -> TlsSettings | None:
    """For who connects to the client and metrics URLs; None if the flags ask for no TLS."""
    return _settings(
        given,
        data_dir / "fixtures" / "client",
        "",
        crl_file=given.text("client-crl-file"),
        allowed_hostnames=given.words("client-cert-allowed-hostname"),
    )


def of_peers(given: Given, data_dir: Path) -> TlsSettings | None:
    """For the other members."""
    return _settings(
        given,
        data_dir / "fixtures" / "peer",
        "peer-",
        crl_file=given.text("peer-crl-file"),
        allowed_cns=given.words("peer-cert-allowed-cn"),
        allowed_hostnames=given.words("peer-cert-allowed-hostname"),
        checks_addresses=not given.truth("peer-skip-client-san-verification"),
    )


def warnings(given: Given, client_urls: Iterable[str], peer_urls: Iterable[str]) -> tuple[str, ...]:
    """One line for each URL that is served without TLS although flags speak of it."""
    found = []
    for prefix, urls in (("", client_urls), ("peer-", peer_urls)):
        asked = [
            f"--{prefix}{flag}"
            for flag, value in (
                ("client-cert-auth", given.truth),
                ("trusted-ca-file", given.text),
                ("cert-file", given.text),
                ("auto-tls", given.truth),
            )
            if value(f"{prefix}{flag}")
        ]
        found += [
            f"{asked[0]} has no effect on {url}, which is plain HTTP"
            for url in urls
            if asked and not is_secure(url)
        ]
    return tuple(found)


def is_secure(url: str) -> bool:
    return url.startswith(("https:", "unixs:"))


def _settings(
    given: Given,
    made: Path,
    prefix: str,
    *,
    crl_file: str,
    allowed_hostnames: tuple[str, ...],
    allowed_cns: tuple[str, ...] = (),
    checks_addresses: bool = False,
) -> TlsSettings | None:
    cert_file, key_file = given.text(f"{prefix}cert-file"), given.text(f"{prefix}key-file")
    wants_certificates = given.truth(f"{prefix}client-cert-auth")
    trusted = given.text(f"{prefix}trusted-ca-file")
    is_self_signed = given.truth(f"{prefix}auto-tls") and not (cert_file or key_file)
    if is_self_signed:
        if wants_certificates or trusted:
            raise ConfigError(
                f"--{prefix}auto-tls makes certificates that nobody can check: with "
                f"--{prefix}client-cert-auth and --{prefix}trusted-ca-file, give "
                f"--{prefix}cert-file and --{prefix}key-file"
            )
        cert_file, key_file = str(made / "cert.pem"), str(made / "key.pem")
    if not cert_file and not key_file:
        return None
    try:
        return TlsSettings(
            cert_file=cert_file,
            key_file=key_file,
            client_cert_file=given.text(f"{prefix}client-cert-file"),
            client_key_file=given.text(f"{prefix}client-key-file"),
            trusted_ca_file=trusted,
            crl_file=crl_file,
            client_cert_auth=wants_certificates,
            allowed_cns=allowed_cns,
            allowed_hostnames=allowed_hostnames,
            cipher_suites=given.words("cipher-suites"),
            min_version=given.text("tls-min-version"),
            max_version=given.text("tls-max-version"),
            checks_addresses=checks_addresses,
            is_self_signed=is_self_signed,
            flags=f"--{prefix}",
        )
    except TlsSettingsError as error:
        raise ConfigError(str(error)) from None
