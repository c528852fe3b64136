"""JSON web tokens, as etcd's: whoever has the key can check them.

A token is of the revision of users and roles at which it was made: after a change of them it opens
no keys any more, and its client logs in again. PyJWT signs; only this kind of token needs it.
"""

import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import jwt
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from etcdshim.accounts.options import BadTokenOption
from etcdshim.backend import Backend
from etcdshim.errors import Refusal
from racos.mvcc.auth.commands import Caller

TTL_SECONDS = 300.0
KNOWN_MAX = 10_000  # tokens that need not be checked again
METHODS = (
    *("HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    *("ES256", "ES384", "ES512", "EdDSA"),
)
_HASH = "HS"  # methods that begin so have one secret for signing and checking
_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"
# The end is looked at with each use; the other claims say nothing here.
_OPTIONS: Final[Any] = {
    f"verify_{claim}": False for claim in ("aud", "exp", "iat", "iss", "jti", "sub")
}


class Key(NamedTuple):
    method: str
    private: Any  # None: this member only checks tokens
    public: Any
    ttl_seconds: float


class WebTokens:
    """`now` is the time of day, which those who make tokens and those who check them agree on."""

    def __init__(self, backend: Backend, key: Key, now: Callable[[], float] = time.time) -> None:
        self._gate = backend.gate
        self._key = key
        self._now = now
        self._known: dict[str, tuple[Caller, float]] = {}  # with its end

    async def make(self, user: str) -> str:
        key = self._key
        if key.private is None:
            raise Refusal.VERIFY_ONLY.error()
        claims = {
            "username": user,
            "revision": self._gate.accounts.revision,
            "exp": int(self._now() + key.ttl_seconds),
        }
        return jwt.encode(claims, key.private, key.method)

    def caller(self, token: str) -> Caller | None:
        known = self._known.get(token)
        if known is None:
            known = self._read(token)
            if known is None:
                return None
            if len(self._known) >= KNOWN_MAX:
                self._known.clear()
            self._known[token] = known
        caller, end = known
        return caller if self._now() < end else None

    def _read(self, token: str) -> tuple[Caller, float] | None:
        """What a token says, if the signature is right."""
        try:
            claims = jwt.decode(
                token, self._key.public, algorithms=[self._key.method], options=_OPTIONS
            )
        except jwt.InvalidTokenError:
            return None
        user, revision, end = (claims.get(name) for name in ("username", "revision", "exp"))
        if not isinstance(user, str) or not isinstance(revision, int | float) or revision < 0:
            return None
        if end is not None and not isinstance(end, int | float):
            return None
        return Caller(user, int(revision)), float("inf") if end is None else end


def read_key(options: Mapping[str, str], parse_seconds: Callable[[str], float]) -> Key:
    """The key that the options name. Raises BadTokenOption or OSError."""
    method = options.get("sign-method", "")
    if method not in METHODS:
        raise BadTokenOption(f'sign-method is "{method}": want one of {", ".join(METHODS)}')
    try:
        ttl = parse_seconds(options["ttl"]) if "ttl" in options else TTL_SECONDS
    except ValueError as error:
        raise BadTokenOption(f"ttl: {error}") from None
    if ttl <= 0:
        raise BadTokenOption("ttl must be above 0")
    private, public = (_load(method, name, options) for name in ("priv-key", "pub-key"))
    if method.startswith(_HASH):
        if private is None:
            raise BadTokenOption("priv-key is missing: it names the file with the secret")
        secret = _bound(private, method)
        return Key(method, secret, secret, ttl)
    if private is not None:
        derived = private.public_key()
        if public is not None and public != derived:
            raise BadTokenOption("pub-key and priv-key do not belong together")
        public = derived
    if public is None:
        raise BadTokenOption("pub-key and priv-key are missing: give one of them, or both")
    return Key(method, _bound(private, method), _bound(public, method), ttl)


def _bound(key: Any, method: str) -> Any:
    """From 2.16 on PyJWT wants its own kind of key, which earlier versions do not have."""
    kind = getattr(jwt, "Key", None)
    return key if key is None or kind is None else kind.load(key, method)


def _load(method: str, name: str, options: Mapping[str, str]) -> Any:
    if name not in options:
        return None
    data = Path(options[name]).read_bytes()
    try:
        if name == "pub-key" and not method.startswith(_HASH) and _CERTIFICATE in data:
            data = _key_of_certificate(data)
        key = jwt.get_algorithm_by_name(method).prepare_key(data)
    except (jwt.InvalidKeyError, TypeError, ValueError) as error:
        raise BadTokenOption(f"{name}: {options[name]} has no key for {method}: {error}") from None
    if not method.startswith(_HASH) and hasattr(key, "public_key") != (name == "priv-key"):
        raise BadTokenOption(f"{name}: {options[name]} holds the other half of the key")
    return key


def _key_of_certificate(data: bytes) -> bytes:
    """Of the first one, as etcd takes it; nothing else in it counts. Raises ValueError."""
    key = x509.load_pem_x509_certificate(data).public_key()
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
