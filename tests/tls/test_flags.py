"""etcd's TLS flags: what they ask for, and combinations that cannot be."""

import pytest

from racos.node.certificates import open_credentials
from tests.node.test_flags import read, refusal

PAIR = "--cert-file=a.crt --key-file=a.key"
PEERS = "--peer-cert-file=p.crt --peer-key-file=p.key"
SECURE = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1"


def test_flags_of_clients() -> None:
    config = read(
        f"{SECURE} {PAIR} --trusted-ca-file=ca --client-cert-auth --client-crl-file=crl "
        "--client-cert-allowed-hostname=a.example,b.example --tls-min-version=TLS1.3"
    )
    tls = config.client_tls
    assert tls is not None
    assert (tls.cert_file, tls.key_file, tls.trusted_ca_file) == ("a.crt", "a.key", "ca")
    assert (tls.crl_file, tls.client_cert_auth) == ("crl", True)
    assert tls.allowed_hostnames == ("a.example", "b.example")
    assert tls.min_version == "TLS1.3"
    assert not tls.checks_addresses
    assert config.peer_tls is None
    assert config.warnings == ()


def test_flags_of_peers() -> None:
    config = read(f"{PEERS} --peer-cert-allowed-cn=n1,n2 --peer-client-cert-auth")
    tls = config.peer_tls
    assert tls is not None
    assert (tls.cert_file, tls.allowed_cns) == ("p.crt", ("n1", "n2"))
    assert tls.checks_addresses
    assert config.client_tls is None
    skipping = read(f"{PEERS} --experimental-peer-skip-client-san-verification").peer_tls
    assert skipping is not None
    assert not skipping.checks_addresses


def test_an_authority_alone_asks_for_certificates_as_in_etcd() -> None:
    tls = read(f"{SECURE} {PAIR} --trusted-ca-file=ca").client_tls
    assert tls is not None
    assert tls.wants_certificates
    assert not tls.client_cert_auth


def test_http_beside_https_is_served_plain_with_a_warning() -> None:
    config = read(
        f"{PAIR} --client-cert-auth --advertise-client-urls=https://127.0.0.1:1 "
        "--listen-client-urls=https://127.0.0.1:1,http://127.0.0.1:2"
    )
    (warning,) = config.warnings
    assert warning == "--client-cert-auth has no effect on http://127.0.0.1:2, which is plain HTTP"


@pytest.mark.parametrize("flag", ["--client-cert-auth", "--trusted-ca-file=ca", "--auto-tls"])
def test_without_a_secure_url_flags_have_no_effect_and_say_so(flag: str) -> None:
    (warning,) = read(flag).warnings
    assert "has no effect on http://localhost:2379" in warning


@pytest.mark.parametrize("flag", ["client-cert-auth", "peer-client-cert-auth", "auto-tls"])
@pytest.mark.parametrize("no", ["false", "False", "0", "f"])
def test_a_flag_that_is_off_is_not_warned_of(flag, no):
    assert not read(f"--{flag}={no}").warnings


def test_made_certificates_are_in_the_data_directory() -> None:
    config = read("--name=n1 --auto-tls --peer-auto-tls --self-signed-cert-validity=2")
    assert config.client_tls is not None
    assert config.peer_tls is not None
    assert config.client_tls.cert_file == "n1.etcd/fixtures/client/cert.pem"
    assert config.peer_tls.key_file == "n1.etcd/fixtures/peer/key.pem"
    assert config.self_signed_years == 2
    given = read(f"--auto-tls {PAIR}").client_tls
    assert given is not None
    assert (given.cert_file, given.is_self_signed) == ("a.crt", False)


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("--cert-file=a", "--cert-file and --key-file must both be given"),
        ("--peer-key-file=a", "--peer-cert-file and --peer-key-file must both be given"),
        (f"{PEERS} --peer-client-key-file=a", "--peer-client-cert-file and --peer-client-key-file"),
        ("--auto-tls --client-cert-auth", "--auto-tls makes certificates that nobody can check"),
        (f"{PEERS} --peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "exclude each other"),
        (f"{PEERS} --peer-cert-allowed-cn=a", "give --peer-client-cert-auth or --peer-trusted-ca"),
        ("--auto-tls --client-crl-file=a", "need certificates that are checked"),
        (
            f"{PAIR} --tls-min-version=TLS1.1",
            'unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3)',
        ),
        (
            f"{PAIR} --tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (f"{PAIR} --cipher-suites=ROT13", 'unexpected TLS cipher suite "ROT13"'),
        (
            f"{PAIR} --tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256",
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        ("--self-signed-cert-validity=0", "--self-signed-cert-validity must be above 0"),
    ],
)
def test_what_does_not_fit_together_is_refused(line: str, told: str) -> None:
    assert told in refusal(line)


def test_a_certificate_for_longer_than_there_are_dates_is_made(tmp_path) -> None:
    config = read(f"--auto-tls --self-signed-cert-validity=9000 --data-dir={tmp_path}")
    urls = config.listen_client_urls
    assert open_credentials(config.client_tls, "clients", urls, config.self_signed_years)
