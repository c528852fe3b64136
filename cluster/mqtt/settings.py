"""What the options of `racos mqtt` say, checked before anything is connected."""

import re
import ssl
from collections.abc import Sequence
from enum import Enum
from pathlib import Path
from typing import Final, NamedTuple, Self
from urllib.parse import unquote, urlsplit

from racos.endpoints import listed
from racos.hosts import check_host
from racos.text import encoding_of
from racos.tls.client import ClientTls
from racos.tls.pem import TlsFileError
from racos.unix_socket import socket_path

from ..spec import ClusterError
from .topics import KeyTemplate, TopicTemplate, fixed_part, overlap

__all__ = [
    "ROOT",
    "Broker",
    "Inward",
    "Outward",
    "Settings",
    "Version",
    "endpoints_of",
    "password_of",
]

ROOT: Final = b"racos-mqtt/"  # keys of all bridges, which are never sent
_PORTS: Final = {"mqtt": 1883, "mqtts": 8883}
_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,64}")


class Version(Enum):
    """Of MQTT."""

    V5 = "5"
    V311 = "3.1.1"


class Broker(NamedTuple):
    host: str
    port: int
    user: str | None
    password: str | None
    context: ssl.SSLContext | None  # None: not encrypted
    modern: bool  # MQTT 5, unless the broker refuses it; else 3.1.1

    @classmethod
    def read(cls, url: str, password: str, tls: ClientTls, version: Version) -> Self:
        """The password counts unless the URL has one."""
        wrong = f"--broker: mqtt://[USER@]HOST[:PORT] or mqtts://.. is expected, not {_shown(url)}"
        try:
            parts = urlsplit(url)
            port = parts.port
            check_host(parts.hostname or "")
        except ValueError, OSError:
            raise ClusterError(wrong) from None
        rest = parts.path.strip("/") or parts.query or parts.fragment
        if parts.scheme not in _PORTS or not parts.hostname or rest or port == 0:
            raise ClusterError(wrong)
        encrypted = parts.scheme == "mqtts"
        if any(tls) and not encrypted:
            raise ClusterError("--broker-cacert, -cert and -key need a broker at mqtts://")
        try:
            context = tls.context() if encrypted else None
        except TlsFileError as error:
            raise ClusterError(str(error)) from None
        user = unquote(parts.username) if parts.username else None
        secret = unquote(parts.password) if parts.password else password or None
        if secret is not None and user is None:
            raise ClusterError("the broker's password needs a user: mqtt://USER@HOST")
        return cls(
            parts.hostname,
            port or _PORTS[parts.scheme],
            user,
            secret,
            context,
            version is Version.V5,
        )

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


class Outward(NamedTuple):
    """Changes of keys become messages."""

    prefix: bytes
    topics: TopicTemplate


class Inward(NamedTuple):
    """Messages become changes of keys."""

    subscription: str
    keys: KeyTemplate


class Settings(NamedTuple):
    name: str
    broker: Broker
    outward: Outward | None
    inward: Inward | None

    @classmethod
    def read(
        cls,
        name: str,
        broker: Broker,
        out: tuple[str | None, str | None],
        into: tuple[str | None, str | None],
    ) -> Self:
        """`out` is prefix and template of topics, `into` subscription and template of keys."""
        if _NAME.fullmatch(name) is None:
            raise ClusterError(
                f"--name {name!r}: letters, digits and . _ - are allowed, 64 at most"
            )
        prefix, topic = _both(out, "--prefix", "--topic")
        subscription, key = _both(into, "--subscribe", "--into")
        outward = inward = None
        if prefix is not None and topic is not None:
            start = prefix.encode("utf-8", "surrogateescape")
            outward = Outward(start, TopicTemplate(topic, start))
        if subscription is not None and key is not None:
            _check_subscription(subscription)
            inward = Inward(subscription, KeyTemplate(key, subscription))
            if inward.keys.beginning.startswith(ROOT):
                raise ClusterError(f"--into: keys below {ROOT.decode()} are the bridge's own")
        if outward is None and inward is None:
            raise ClusterError("nothing to do: give --prefix and --topic, --subscribe and --into")
        if outward is not None and inward is not None:
            _check_loop(outward, inward)
        return cls(name, broker, outward, inward)


def password_of(file: Path | None, variable: str) -> str:
    """What stands in the file, without line ends around it; else what the variable has."""
    if file is None:
        return variable
    data = file.read_bytes()
    try:
        return data.decode(encoding_of(data)).strip("\r\n")
    except UnicodeDecodeError:
        raise ClusterError(f"{file}: a password in UTF-8 or UTF-16 is expected") from None


def endpoints_of(text: str) -> Sequence[str]:
    endpoints = listed(text)
    for endpoint in endpoints:
        scheme, _, place = ClientTls().url(endpoint).partition("://")
        is_tcp = scheme in ("http", "https") and place.rpartition(":")[2].isdecimal()
        if not is_tcp and socket_path(endpoint) is None:
            raise ClusterError(f"--endpoints: HOST:PORT is expected, not {endpoint!r}")
    if not endpoints:
        raise ClusterError("--endpoints names no member")
    return endpoints


def _shown(url: str) -> str:
    """Without a password, as it may come into a log."""
    return repr(re.sub(r":[^:@/]*@", ":***@", url))


def _both(
    pair: tuple[str | None, str | None], one: str, other: str
) -> tuple[str | None, str | None]:
    if (pair[0] is None) != (pair[1] is None):
        raise ClusterError(f"{one} and {other} belong together")
    return pair


def _check_subscription(text: str) -> None:
    levels = text.split("/")
    fits = all(level in ("+", "#") or not set(level) & set("+#\0") for level in levels)
    if not text or not fits or "#" in levels[:-1] or len(text.encode()) > 65_535:
        raise ClusterError(
            f"--subscribe {text!r}: + stands for a whole level, # for all levels at the end"
        )


def _check_loop(outward: Outward, inward: Inward) -> None:
    """What came in must not go out to where it comes in again."""
    fixed = fixed_part(inward.subscription)
    if overlap(outward.topics.beginning, fixed) and overlap(outward.prefix, inward.keys.beginning):
        raise ClusterError(
            "messages would go round in a loop: --subscribe takes in what --topic sends, and "
            "--into writes below --prefix; use topics or keys of their own for one direction"
        )
