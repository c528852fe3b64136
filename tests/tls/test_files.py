"""PEM files as people save them, and what is said about those that cannot be used."""

import os
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from racos.tls.client import ClientTls
from racos.tls.pem import TlsFileError, load_pair, read_blocks
from tests.tls.pki import Pki

Change = Callable[[str], bytes]


def load(cert: str, key: str) -> str:
    return load_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), cert, key)


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


@pytest.mark.parametrize(
    "change",
    [
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: f"subject=CN = n1\nBag Attributes\n{text}\nend\n".encode(),
        lambda text: text.encode("utf-8-sig"),
        lambda text: text.encode("utf-16"),
        lambda text: text.encode("utf-16-le"),
        lambda text: text.encode("utf-16") + b"\n",
        lambda text: text.replace("\n", "\n    ").encode(),
        lambda text: text.rstrip("\n").encode(),
    ],
    ids=[
        "CRLF",
        "text around",
        "UTF-8 with a mark",
        "UTF-16",
        "UTF-16 without a mark",
        "UTF-16 and a byte",
        "indented",
        "no last line end",
    ],
)
def test_certificates_and_keys_as_people_save_them(pki: Pki, change: Change) -> None:
    cert, key = map(Path, pki.issue("n1"))
    plain = cert.read_text()
    for path in (cert, key):
        path.write_bytes(change(path.read_text()))
    assert load(str(cert), str(key)) == plain


def test_several_certificates_may_stand_in_any_order(pki: Pki) -> None:
    cert, key = map(Path, pki.issue("n1"))
    own = cert.read_text()
    cert.write_text(pki.ca.read_text() + own)
    assert load(str(cert), str(key)) == own


def test_certificate_and_key_may_be_in_one_file(pki: Pki) -> None:
    cert, key = map(Path, pki.issue("n1"))
    cert.write_text("-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
                    + key.read_text() + cert.read_text())  # fmt: skip
    assert load(str(cert), str(cert))


def test_a_missing_file_is_named(pki: Pki) -> None:
    cert, key = pki.issue("n1")
    with pytest.raises(TlsFileError, match=r"none\.crt: no such file or directory"):
        load(f"{pki.directory}/none.crt", key)
    with pytest.raises(TlsFileError, match="is a directory"):
        load(cert, str(pki.directory))


def test_files_that_hold_something_else(pki: Pki) -> None:
    cert, key = pki.issue("n1")
    with pytest.raises(TlsFileError, match=r"n1\.key: holds no certificate, but: private key"):
        load(key, cert)
    with pytest.raises(TlsFileError, match=r"n1\.crt: holds no private key, but: certificate"):
        load(cert, cert)
    binary = pki.directory / "n1.der"
    binary.write_bytes(ssl.PEM_cert_to_DER_cert(Path(cert).read_text()))
    with pytest.raises(TlsFileError, match="holds no certificate in PEM, the form that begins"):
        load(str(binary), key)


def test_a_key_of_another_certificate(pki: Pki) -> None:
    cert, _ = pki.issue("n1")
    _, key = pki.issue("n2")
    with pytest.raises(TlsFileError, match=r"n2\.key: this key does not belong to .*n1\.crt"):
        load(cert, key)


@pytest.mark.parametrize("form", ["PKCS8", "TraditionalOpenSSL"])
def test_an_encrypted_key_says_how_to_decrypt_it(pki: Pki, form: str) -> None:
    cert, key = pki.issue("n1")
    secret = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM,
        getattr(serialization.PrivateFormat, form),
        serialization.BestAvailableEncryption(b"secret"),
    )
    Path(key).write_bytes(secret)
    with pytest.raises(TlsFileError, match=r"the key is encrypted.*openssl pkey -in .*n1\.key"):
        load(cert, key)


def test_a_damaged_certificate(pki: Pki) -> None:
    cert, key = pki.issue("n1")
    text = Path(cert).read_text()
    Path(cert).write_text(text[:200] + text[210:])
    with pytest.raises(TlsFileError, match=r"n1\.crt and .*n1\.key: damaged, or not usable"):
        load(cert, key)


def test_nothing_is_left_open(pki: Pki) -> None:
    cert, key = pki.issue("n1")
    before = len(os.listdir("/proc/self/fd"))
    load(cert, key)
    assert len(os.listdir("/proc/self/fd")) == before
    assert [block.label for block in read_blocks(key)] == ["PRIVATE KEY"]


@pytest.mark.parametrize("junk", [b"\xff", "…".encode()])
def test_a_block_with_characters_beyond_ascii_is_named(pki, junk):
    cert, key = pki.issue("n1")
    data = Path(cert).read_bytes()
    Path(cert).write_bytes(data[:50] + junk + data[50:])
    with pytest.raises(TlsFileError, match=cert):
        load(cert, key)
    with pytest.raises(TlsFileError, match=cert):
        ClientTls(cacert=cert).context()
