"""What `racos mqtt` refuses before it connects: one line each, without passwords."""

from pathlib import Path

import pytest

from cluster.commands import run
from cluster.mqtt.settings import endpoints_of, password_of

OUT = ("--prefix=/a/", "--topic=a/{name}")
BROKER = "--broker=mqtt://127.0.0.1"


def refusal(capsys: pytest.CaptureFixture[str], *options: str) -> str:
    assert run(["mqtt", *options]) == 1
    out, err = capsys.readouterr()
    assert out == ""
    assert err.count("\n") == 1
    return err.removeprefix("racos: ").rstrip()


@pytest.mark.parametrize(
    "url",
    [
        "127.0.0.1:1883",
        "http://127.0.0.1",
        "mqtt://",
        "mqtt://host:port",
        "mqtt://host:99999",
        "mqtt://127.0..1",
        "mqtt://host/path",
        "mqtt://[::1",
    ],
)
def test_a_bad_url(capsys: pytest.CaptureFixture[str], url: str) -> None:
    told = refusal(capsys, f"--broker={url}", *OUT)
    assert told == f"--broker: mqtt://[USER@]HOST[:PORT] or mqtts://.. is expected, not {url!r}"


def test_a_password_is_not_shown(capsys: pytest.CaptureFixture[str]) -> None:
    assert "secret" not in refusal(capsys, "--broker=http://me:secret@host", *OUT)


@pytest.mark.parametrize(
    ("options", "told"),
    [
        ((), "nothing to do"),
        (("--prefix=/a/",), "--prefix and --topic belong together"),
        (("--into=/a/{topic}",), "--subscribe and --into belong together"),
        (("--prefix=/a/", "--topic=a"), "--topic 'a': it needs {key} or {name}"),
        (("--subscribe=a", "--into=/a/{key}"), "it needs {topic} or {name}"),
        (("--subscribe=a#", "--into=/a/{topic}"), "--subscribe 'a#'"),
        (("--subscribe=#/a", "--into=/a/{topic}"), "--subscribe '#/a'"),
        (("--subscribe=a", "--into=racos-mqtt/{topic}"), "the bridge's own"),
        ((*OUT, "--endpoints=host"), "--endpoints: HOST:PORT"),
        ((*OUT, "--endpoints=,"), "--endpoints names no member"),
        ((*OUT, "--name=a/b"), "--name 'a/b'"),
        ((*OUT, "--broker-cacert=ca.crt"), "need a broker at mqtts://"),
        ((*OUT, "--broker-password-file=missing"), "missing: No such file or directory"),
    ],
)
def test_bad_options(
    capsys: pytest.CaptureFixture[str], options: tuple[str, ...], told: str
) -> None:
    assert told in refusal(capsys, BROKER, *options)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("form", ["{}", "{}\n", "\r\n{}\r\n\r\n"])
def test_a_password_as_editors_save_it(tmp_path, encoding, form):
    (tmp_path / "password").write_bytes(form.format("sécret ").encode(encoding))
    assert password_of(tmp_path / "password", "") == "sécret "


def test_a_password_needs_a_user(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("secret\n")
    assert "needs a user" in refusal(capsys, BROKER, *OUT, f"--broker-password-file={file}")


@pytest.mark.parametrize(
    ("prefix", "topic", "subscribe", "into", "loops"),
    [
        ("/s/", "s/{name}", "s/#", "/s/{name}", True),
        ("/s/", "s/{name}", "$share/group/s/#", "/s/{name}", True),
        ("/s/", "{key}", "#", "{topic}", True),
        ("/s/", "s/{name}", "+/x", "/s/{name}", True),
        ("/s/", "s/state/{name}", "s/set/#", "/s/{name}", False),
        ("/s/", "s/{name}", "s/#", "/t/{name}", False),
    ],
)
def test_loops_are_refused(
    capsys: pytest.CaptureFixture[str],
    prefix: str,
    topic: str,
    subscribe: str,
    into: str,
    loops: bool,
) -> None:
    both = (f"--prefix={prefix}", f"--topic={topic}", f"--subscribe={subscribe}", f"--into={into}")
    # Without a loop, the next thing that is looked at is wrong.
    told = refusal(capsys, BROKER, *both, "--endpoints=,")
    assert ("loop" in told) == loops


def test_endpoints_as_etcdctl_takes_them() -> None:
    taken = ["HTTP://a:1/", "unix:///run/racos.sock", ":2379"]
    assert endpoints_of(" , ".join(taken)) == taken
