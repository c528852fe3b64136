"""`racos certs`: what it writes, says, and leaves alone."""

import errno
import os
import shlex
import ssl
from pathlib import Path

import pytest

from cluster.commands import run
from racos.tls.client import ClientTls


def certs(capsys: pytest.CaptureFixture[str], *words: str, code: int = 0) -> str:
    assert run(["certs", *words]) == code
    captured = capsys.readouterr()
    return captured.err if code else captured.out


def test_members_clients_and_their_authority(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    where = tmp_path / "pki"
    told = certs(
        capsys, str(where), "--member=n1=10.0.0.1,n1.example", "--member=n2=::2", "--client=root"
    )
    names = sorted(path.name for path in where.iterdir())
    assert names == sorted(f"{name}.{end}" for name in ("ca", "n1", "n2", "root")
                           for end in ("crt", "key"))  # fmt: skip
    assert all(path.stat().st_mode & 0o077 == 0 for path in where.glob("*.key"))
    for name in names:
        assert str(where / name) in told
    assert "--peer-cert-allowed-cn=n1,n2" in told
    assert f"export ETCDCTL_CERT={where}/root.crt" in told
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(where / "ca.crt")
    assert len(context.get_ca_certs()) == 1
    for name in ("n1", "n2", "root"):
        ClientTls(f"{where}/ca.crt", f"{where}/{name}.crt", f"{where}/{name}.key").context()


def test_no_flags_are_told_if_the_folder_cannot_be_listed(capsys, tmp_path, monkeypatch):
    """They would lack the names of the members, and so let any client in as one."""

    def failing(path):
        raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))

    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", failing)
        patch.setattr(os, "scandir", failing)
        code = run(["certs", str(tmp_path), "--member=n1=10.0.0.1"])
    captured = capsys.readouterr()
    assert code == 1
    assert "racos serve" not in captured.out
    (line,) = captured.err.splitlines()
    assert str(tmp_path) in line
    assert "Input/output error" in line


def test_nothing_is_overwritten_unless_told(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    certs(capsys, str(tmp_path), "--member=n1=10.0.0.1")
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    told = certs(capsys, str(tmp_path), "--member=n1=10.0.0.1", "--client=root", code=1)
    assert "n1.key: there already; --replace makes new ones" in told
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before
    certs(capsys, str(tmp_path), "--member=n1=10.0.0.1", "--replace")
    changed = {path.name for path, data in before.items() if path.read_bytes() != data}
    assert changed == {"n1.crt", "n1.key"}  # and the authority stays


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ((), "nothing to make"),
        (("--member=n1",), '--member "n1" is not of the form NAME=HOST,HOST'),
        (("--member=a=h", "--client=a"), '"a" is named twice'),
        (("--member=a=ü.example",), "no certificate can be made for a: "),
        (("--client=ca",), '"ca" cannot be the name of a certificate'),
        (("--client=../a",), '"../a" cannot be the name of a certificate'),
    ],
)
def test_mistakes(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, words: tuple[str, ...], told: str
) -> None:
    assert told in certs(capsys, str(tmp_path / "pki"), *words, code=1)
    assert not (tmp_path / "pki").exists()


def test_an_authority_that_lost_its_key_is_not_replaced(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    certs(capsys, str(tmp_path), "--client=a")
    (tmp_path / "ca.key").unlink()
    told = certs(capsys, str(tmp_path), "--client=b", code=1)
    assert "cannot use the authority" in told
    assert not (tmp_path / "b.key").exists()


def test_a_later_member_is_told_to_let_the_earlier_ones_in(capsys, tmp_path: Path) -> None:
    certs(capsys, str(tmp_path), "--member=n1=a", "--member=n2=b", "--client=root")
    (tmp_path / "other.crt").write_text("no certificate")
    told = certs(capsys, str(tmp_path), "--member=n3=c")
    assert "--peer-cert-allowed-cn=n1,n2,n3\n" in told
    assert "n1, n2 need the same --peer-cert-allowed-cn" in told


def test_the_printed_command_means_the_same_to_a_shell(capsys, tmp_path: Path) -> None:
    directory = tmp_path / "my certs; $x"
    told = certs(capsys, str(directory), "--member=n 1=a")
    command = told[told.index("racos serve") : told.index("\n\nKeep")]
    words = shlex.split(command.replace("\\\n", ""))
    assert words[2:4] == ["--name=n 1", f"--cert-file={directory}/n 1.crt"]


def test_so_does_the_advice_to_start_a_cluster(capsys, tmp_path: Path) -> None:
    assert run(["cluster", "status", "--data-dir", str(tmp_path / "a b")]) == 1
    assert shlex.split(capsys.readouterr().err.split("`")[1])[-1] == str(tmp_path / "a b")
