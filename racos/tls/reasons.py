"""What OpenSSL's errors mean, in words that complete "peer ..." or "client ..."."""

import re
import ssl

__all__ = ["TlsError", "explain"]

_ALERT = re.compile(r"ALERT_(\w+)")
_ALERTS_OF_CERTIFICATES = frozenset(
    (
        "ACCESS_DENIED",
        "BAD_CERTIFICATE",
        "CERTIFICATE_EXPIRED",
        "CERTIFICATE_REQUIRED",
        "CERTIFICATE_REVOKED",
        "CERTIFICATE_UNKNOWN",
        "UNKNOWN_CA",
        "UNSUPPORTED_CERTIFICATE",
    )
)
_BAD_RECORD = "sent a record that is damaged, or was changed on its way"
_REASONS = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "shows no certificate",
    "HTTP_REQUEST": "speaks plain HTTP where TLS is wanted",
    "WRONG_VERSION_NUMBER": "does not speak TLS",
    "PACKET_LENGTH_TOO_LONG": "does not speak TLS",
    "BAD_PACKET_LENGTH": "does not speak TLS",
    "UNSUPPORTED_PROTOCOL": "speaks no TLS version that is allowed here",
    "VERSION_TOO_LOW": "speaks no TLS version that is allowed here",
    "NO_SHARED_CIPHER": "has no cipher suite in common with this end",
    "DECRYPTION_FAILED_OR_BAD_RECORD_MAC": _BAD_RECORD,
    "RECORD_LAYER_FAILURE": _BAD_RECORD,  # newer OpenSSLs tell Python no more than that
    "UNEXPECTED_EOF_WHILE_READING": "closed the connection during the handshake",
}


# OpenSSL's numbers for a chain that ends at nobody who is trusted.
_UNTRUSTED = frozenset((2, 18, 19, 20, 21))
_EXPIRED = 10
_WRONG_PURPOSE = 26


class TlsError(ConnectionError):
    """The two ends do not trust or do not understand each other; the text completes "peer ..."."""


def explain(error: ssl.SSLError) -> str:
    """Why a handshake, or what followed it, failed."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"has a certificate {_complaint(error)}"
    reason = error.reason or ""
    alert = _ALERT.search(reason)
    if alert is None:
        return _REASONS.get(reason) or f"broke TLS: {_plain(reason) or error}"
    if alert[1] in _ALERTS_OF_CERTIFICATES:
        return f"does not accept our certificate: {_plain(alert[1])}"
    return f"ended the handshake: {_plain(alert[1])}"


def _complaint(error: ssl.SSLCertVerificationError) -> str:
    if error.verify_code in _UNTRUSTED:
        return "of an authority that is not trusted here"
    if error.verify_code == _EXPIRED:
        return "that has expired"
    if error.verify_code == _WRONG_PURPOSE:
        return "that is not made for this end of a connection (key usage)"
    why = error.verify_message.rstrip(".")
    return f"that is not valid here: {why[:1].lower()}{why[1:]}"


def _plain(name: str) -> str:
    return name.lower().replace("_", " ").replace("unknown ca", "unknown authority")
