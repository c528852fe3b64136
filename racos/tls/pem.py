"""PEM files as people save them: text around the blocks, Windows line ends, marks of an encoding,
several certificates in any order, certificate and key in one file."""

import os
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from racos.syscalls import memfd_create
from racos.text import encoding_of

__all__ = [
    "Block",
    "TlsFileError",
    "certificates",
    "load_pair",
    "private_key",
    "read_blocks",
    "read_whole",
]

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----\s(.*?)-----END \1-----", re.DOTALL)
_CERTIFICATES = ("CERTIFICATE", "X509 CERTIFICATE")
_KEY = "PRIVATE KEY"


class TlsFileError(Exception):
    """A file cannot be used; the text is one line that names it and says what to do."""


class Block(NamedTuple):
    label: str  # such as CERTIFICATE
    text: str  # from BEGIN to END, as OpenSSL likes it


def read_whole(path: str) -> bytes:
    """Raises TlsFileError."""
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise TlsFileError(f"{path}: {_cause(error)}") from None


def read_blocks(path: str) -> list[Block]:
    """The PEM blocks of a file, in order. Raises TlsFileError if it cannot be read."""
    data = read_whole(path)
    text = data.decode(encoding_of(data), "replace")
    blocks = []
    for match in _BLOCK.finditer(text):
        lines = [line.strip() for line in match[2].splitlines()]
        # Python's ssl takes nothing but ASCII; OpenSSL is to say that the block is damaged.
        body = "\n".join(lines).strip("\n").encode("ascii", "replace").decode()
        blocks.append(
            Block(match[1], f"-----BEGIN {match[1]}-----\n{body}\n-----END {match[1]}-----\n")
        )
    return blocks


def certificates(path: str) -> list[str]:
    """The certificates of a file, at least one. Raises TlsFileError."""
    blocks = read_blocks(path)
    found = [block.text for block in blocks if block.label in _CERTIFICATES]
    if not found:
        raise TlsFileError(f"{path}: holds no certificate{_instead(blocks)}")
    return found


def load_pair(context: ssl.SSLContext, cert_file: str, key_file: str) -> str:
    """Have a context show the certificates of a file, which the key belongs to; the certificate
    that it belongs to. Raises TlsFileError."""
    chain, key = certificates(cert_file), private_key(key_file)
    for own in chain:  # the one that belongs to the key has to be the first
        rest = [other for other in chain if other is not own]
        try:
            with _as_file("".join((own, *rest, key))) as path:
                context.load_cert_chain(path, password=_no_password)
        except ssl.SSLError as error:
            if error.reason != "KEY_VALUES_MISMATCH" and error.reason != "KEY_TYPE_MISMATCH":
                raise TlsFileError(
                    f"{cert_file} and {key_file}: damaged, or not usable: {_plain(error)}"
                ) from None
        except OSError as error:
            raise TlsFileError(
                f"{cert_file}: cannot be given to OpenSSL through /proc/self/fd: {_cause(error)}"
            ) from None
        else:
            return own
    raise TlsFileError(f"{key_file}: this key does not belong to the certificate in {cert_file}")


def private_key(path: str) -> str:
    """The key of a file. Raises TlsFileError."""
    blocks = read_blocks(path)
    keys = [block for block in blocks if block.label.endswith(_KEY)]
    if not keys:
        raise TlsFileError(f"{path}: holds no private key{_instead(blocks)}")
    key = keys[0]
    if key.label.startswith("ENCRYPTED") or "ENCRYPTED" in key.text[:200]:
        raise TlsFileError(
            f"{path}: the key is encrypted, and nobody is here to type its password: "
            f"openssl pkey -in {path} -out NEW-FILE"
        )
    return key.text


def _instead(blocks: list[Block]) -> str:
    if blocks:
        return f", but: {', '.join(dict.fromkeys(block.label.lower() for block in blocks))}"
    return " in PEM, the form that begins with -----BEGIN"


def _no_password() -> str:
    return ""  # without this, OpenSSL asks on the terminal


def _cause(error: OSError) -> str:
    return (error.strerror or str(error)).lower()


def _plain(error: ssl.SSLError) -> str:
    return (error.reason or str(error)).lower().replace("_", " ")


@contextmanager
def _as_file(text: str) -> Iterator[str]:
    """The path of a file in memory: Python's ssl takes certificates from files only."""
    descriptor = memfd_create("tls")
    try:
        os.write(descriptor, text.encode())
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)
