"""How a client proves who it is and whom it trusts: etcdctl's variables and options."""

import ssl
from collections.abc import Mapping
from typing import NamedTuple, Self

from racos.tls.pem import TlsFileError, certificates, load_pair, private_key

__all__ = ["CACERT", "CERT", "KEY", "ClientTls"]

CACERT, CERT, KEY = "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"


class ClientTls(NamedTuple):
    """Paths of PEM files; empty where not given."""

    cacert: str = ""  # authorities of the servers; empty: those that the system trusts
    cert: str = ""
    key: str = ""  # empty: in the same file as the certificate

    @classmethod
    def of(cls, environ: Mapping[str, str]) -> Self:
        return cls(*(environ.get(name, "") for name in (CACERT, CERT, KEY)))

    def environ(self) -> dict[str, str]:
        """The variables that say so."""
        return {name: path for name, path in zip((CACERT, CERT, KEY), self, strict=True) if path}

    def url(self, endpoint: str) -> str:
        """The endpoint with its scheme: as for etcdctl, files mean TLS unless http:// is said."""
        scheme, _, place = endpoint.strip().rpartition("://")
        scheme = scheme.lower() or ("https" if any(self) else "http")
        if scheme.startswith("http"):
            place = ("localhost" if place.startswith(":") else "") + place.rstrip("/")
        return f"{scheme}://{place}"

    def context(self) -> ssl.SSLContext:
        """For connections that speak gRPC or plain HTTP. Raises TlsFileError."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if self.cacert:
            try:
                context.load_verify_locations(cadata="".join(certificates(self.cacert)))
            except ssl.SSLError as error:
                raise TlsFileError(f"{self.cacert}: a damaged certificate: {error}") from None
        else:
            context.load_default_certs()
        if self.cert:
            load_pair(context, self.cert, self.key or self.cert)
        return context

    def pem(self) -> tuple[bytes | None, bytes | None, bytes | None]:
        """Authorities, key and certificates for gRPC, which takes only tidy text, and ends the
        process where a part does not fit. Raises TlsFileError."""
        context = self.context()
        authorities = "".join(certificates(self.cacert)).encode() if self.cacert else None
        if not self.cert:
            return authorities, None, None
        own = load_pair(context, self.cert, self.key or self.cert)
        rest = [other for other in certificates(self.cert) if other != own]
        key = private_key(self.key or self.cert)
        return authorities, key.encode(), "".join((own, *rest)).encode()
