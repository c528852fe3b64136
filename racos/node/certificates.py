"""What a member shows its clients and its peers: opened at its start, made if the flags say so."""

from collections.abc import Iterable
from pathlib import Path

from racos.node.settings.config import address
from racos.node.settings.flags import ConfigError
from racos.paths import exists
from racos.tls.credentials import Credentials
from racos.tls.pem import TlsFileError
from racos.tls.settings import TlsSettings
from racos.unix_socket import socket_path

__all__ = ["open_credentials"]

_DAYS_OF_YEAR = 365
_YEARS_MAX = 1000  # dates end with the year 9999


def open_credentials(
    settings: TlsSettings | None,
    whose: str,
    urls: Iterable[str],
    years: int,
    protocols: tuple[str, ...] = (),
) -> Credentials | None:
    """For listeners on these URLs; None without TLS. Raises ConfigError naming what is wrong."""
    if settings is None:
        return None
    if settings.is_self_signed:
        _make_missing(settings, urls, years)
    try:
        return Credentials(settings, whose, protocols=protocols)
    except TlsFileError as error:
        raise ConfigError(str(error)) from None


def _make_missing(settings: TlsSettings, urls: Iterable[str], years: int) -> None:
    cert_file, key_file = Path(settings.cert_file), Path(settings.key_file)
    if exists(cert_file) and exists(key_file):
        return
    from racos.tls.authority import self_signed

    cert_file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    hosts = [address(url)[0] if socket_path(url) is None else "localhost" for url in urls]
    self_signed(hosts, min(years, _YEARS_MAX) * _DAYS_OF_YEAR).save(cert_file, key_file)
