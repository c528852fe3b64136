"""What one end shows and whom it trusts, by files that may be replaced at any time.

Every new connection asks for it, and gets what the files hold then. Files that cannot be used, or
of which only some are replaced yet, are told once, and what was there before goes on.
"""

import logging
import os
import ssl
import time
from collections.abc import Coroutine
from datetime import UTC, datetime, timedelta
from math import inf
from typing import Any, NamedTuple

from racos.tls.addresses import misplaced
from racos.tls.peer_names import (
    Certificate,
    common_name,
    is_for_host,
    revoked_serials,
    serials,
)
from racos.tls.pem import TlsFileError, certificates, load_pair
from racos.tls.settings import TlsSettings, openssl_ciphers, version
from racos.tls.turnstile import Turnstile

__all__ = ["Credentials"]

_SOON = timedelta(days=14)
_AGAIN_SECONDS = 1.0

type _Signature = tuple[tuple[int, ...] | None, ...]

log = logging.getLogger(__name__)


class _Loaded(NamedTuple):
    accepting: ssl.SSLContext
    dialling: ssl.SSLContext
    revoked: frozenset[int]
    own: str  # the certificate, PEM


class Credentials:
    """For the clients or the peers of a member. Raises TlsFileError if the files cannot be used.

    `protocols` are offered to who dials, the best first.
    """

    def __init__(
        self, settings: TlsSettings, whose: str, *, protocols: tuple[str, ...] = ()
    ) -> None:
        self.settings = settings
        self.turnstile = Turnstile()  # for the handshakes of connections that come in
        self._whose = whose  # "clients" or "peers", for the log
        self._protocols = protocols
        self._signature = _sign(settings.files())
        self._again_at = inf  # when files that could not be used are tried once more
        self._loaded = self._load()
        self._tell("tls.loaded")

    def accepting(self) -> ssl.SSLContext:
        """For a connection that comes in now."""
        self._refresh()
        return self._loaded.accepting

    def dialling(self) -> ssl.SSLContext:
        """For a `TlsStream` that is dialled now."""
        self._refresh()
        return self._loaded.dialling

    def verify(self, connection: ssl.SSLObject, _address: str) -> str | None:
        """Why a peer that OpenSSL has accepted is refused all the same; None if it is not."""
        settings, revoked = self.settings, self._loaded.revoked
        if revoked:
            for serial in serials(connection):
                if serial in revoked:
                    return f"has a certificate that is revoked (serial {serial:x})"
        if settings.allowed_cns or settings.allowed_hostnames:
            shown: Certificate = connection.getpeercert() or {}
            name = common_name(shown)
            if settings.allowed_cns and name not in settings.allowed_cns:
                return f'has a certificate of "{name}", which {settings.flags}cert-allowed-cn lacks'
            if settings.allowed_hostnames and not any(
                is_for_host(shown, host) for host in settings.allowed_hostnames
            ):
                return (
                    f'has a certificate of "{name}" that is for none of the hosts of '
                    f"{settings.flags}cert-allowed-hostname"
                )
        return None

    def verify_dialler(
        self, connection: ssl.SSLObject, address: str
    ) -> str | Coroutine[Any, Any, str | None] | None:
        """The same for one that has dialled from this address, which may have to be looked up."""
        problem = self.verify(connection, address)
        shown: Certificate = connection.getpeercert() or {}
        if problem is None and shown and self.settings.checks_addresses:
            return None if is_for_host(shown, address) else misplaced(shown, address)
        return problem

    def _refresh(self) -> None:
        signature = _sign(self.settings.files())
        is_new = signature != self._signature
        if not is_new and time.monotonic() < self._again_at:
            return
        self._signature, self._again_at = signature, inf
        try:
            self._loaded = self._load()
        except TlsFileError as error:
            # The cause may pass while the files stay as they are: no descriptor was free, say.
            self._again_at = time.monotonic() + _AGAIN_SECONDS
            if is_new:
                log.warning(
                    "tls.not_replaced for=%s %s; the former certificate goes on", self._whose, error
                )
        else:
            self._tell("tls.replaced")

    def _load(self) -> _Loaded:
        settings = self.settings
        accepting = self._context(ssl.PROTOCOL_TLS_SERVER)
        own = load_pair(accepting, settings.cert_file, settings.key_file)
        if self._protocols:
            accepting.set_alpn_protocols(list(self._protocols))
        # A session taken up again would not show its certificate to the rules of today.
        accepting.options |= ssl.OP_NO_TICKET
        accepting.num_tickets = 0
        dialling = self._context(ssl.PROTOCOL_TLS_CLIENT)
        load_pair(
            dialling,
            settings.client_cert_file or settings.cert_file,
            settings.client_key_file or settings.key_file,
        )
        dialling.check_hostname = False  # `TlsStream` does, by etcd's rule
        if settings.is_self_signed:
            dialling.verify_mode = ssl.CERT_NONE
        else:
            self._trust(dialling, ssl.Purpose.SERVER_AUTH)
        if settings.wants_certificates:
            accepting.verify_mode = ssl.CERT_REQUIRED
            self._trust(accepting, ssl.Purpose.CLIENT_AUTH)
        revoked = revoked_serials(settings.crl_file) if settings.crl_file else frozenset[int]()
        return _Loaded(accepting, dialling, revoked, own)

    def _context(self, protocol: int) -> ssl.SSLContext:
        settings = self.settings
        context = ssl.SSLContext(protocol)
        context.minimum_version = version(settings.min_version) or ssl.TLSVersion.TLSv1_2
        context.maximum_version = version(settings.max_version) or ssl.TLSVersion.MAXIMUM_SUPPORTED
        context.options |= ssl.OP_NO_RENEGOTIATION
        # As in Go, whatever the file of authorities holds is trusted, also one that others signed.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if ciphers := openssl_ciphers(settings.cipher_suites):
            context.set_ciphers(ciphers)
        return context

    def _trust(self, context: ssl.SSLContext, purpose: ssl.Purpose) -> None:
        path = self.settings.trusted_ca_file
        if not path:
            context.load_default_certs(purpose)
            return
        try:
            context.load_verify_locations(cadata="".join(certificates(path)))
        except ssl.SSLError as error:
            raise TlsFileError(f"{path}: holds a damaged certificate: {error.reason}") from None

    def _tell(self, event: str) -> None:
        """Say until when the certificate in use is valid, loudly if that is not long."""
        from cryptography import x509

        certificate = x509.load_pem_x509_certificate(self._loaded.own.encode())
        until = certificate.not_valid_after_utc
        left = until - datetime.now(UTC)
        level = logging.WARNING if left < _SOON else logging.INFO
        verb = "expired" if left < timedelta() else "valid_until"
        log.log(
            level,
            "%s for=%s file=%s %s=%s",
            event,
            self._whose,
            self.settings.cert_file,
            verb,
            until.isoformat(),
        )


def _sign(files: tuple[str, ...]) -> _Signature:
    """Changes whenever one of the files does."""
    return tuple(map(_sign_one, files))


def _sign_one(file: str) -> tuple[int, ...] | None:
    try:
        status = os.stat(file)
    except OSError:
        return None
    return status.st_mtime_ns, status.st_ctime_ns, status.st_ino, status.st_size
