"""`--config-file`: what a file sets, however it was saved, and how mistakes are told."""

import subprocess
import sys
from pathlib import Path

import pytest

from racos.node.settings.config import ConfigError, NodeConfig, parse

THREE = "n1=http://127.0.0.1:1,n2=http://127.0.0.1:2,n3=http://127.0.0.1:3"
TWO_LINES = "name: n1\nmax-txn-ops: 7\n"


class File:
    """A configuration file, and what a start with it takes from it."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def read(self, content: str | bytes, *flags: str, **environ: str) -> NodeConfig:
        data = content.encode() if isinstance(content, str) else content
        self.path.write_bytes(data)
        return parse([f"--config-file={self.path}", *flags], environ)

    def refusal(self, content: str | bytes) -> str:
        """The one line that is told, without the path of the file that it begins with."""
        with pytest.raises(ConfigError) as caught:
            self.read(content)
        told = str(caught.value)
        assert "\n" not in told
        assert told.startswith(str(self.path))
        return told.removeprefix(str(self.path))


@pytest.fixture
def file(tmp_path: Path) -> File:
    return File(tmp_path / "etcd.yaml")


class TestSettings:
    def test_keys_are_names_of_flags(self, file: File) -> None:
        config = file.read(
            f"""\
            # the first member
            name: 'n1'
            data-dir: "/var/lib/my racos"   # with a blank

            initial-cluster: {THREE}
            initial-advertise-peer-urls: http://127.0.0.1:1
            quota-backend-bytes: 8_589_934_592
            quota-auto-disarm: yes
            auto-compaction-retention: 5m
            initial-cluster-token:
            """
        )
        assert config.name == "n1"
        assert config.data_dir == Path("/var/lib/my racos")
        assert config.n == 3
        assert config.quota_backend_bytes == 8 * 1024**3
        assert config.quota_auto_disarm
        assert config.compact_after_seconds == 300
        assert config.initial_cluster_token == "etcd-cluster"
        assert config.warnings == ()

    def test_the_sections_for_tls(self, file: File) -> None:
        config = file.read(
            """\
            listen-client-urls: https://127.0.0.1:2379
            advertise-client-urls: https://127.0.0.1:2379
            client-transport-security:
              cert-file: a.crt
              key-file: a.key
              client-cert-auth: true
              trusted-ca-file: ca.crt
            peer-transport-security:
              auto-tls: true
            cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]
            """
        )
        assert config.client_tls is not None
        assert config.client_tls.client_cert_auth
        assert config.client_tls.trusted_ca_file == "ca.crt"
        assert config.client_tls.cipher_suites == ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",)
        assert config.peer_tls is not None
        assert config.peer_tls.is_self_signed

    @pytest.mark.parametrize("text", ["no", "123", "1.10", "2026-01-01", "0x1F", "~a"])
    def test_a_name_is_what_stands_there(self, file: File, text: str) -> None:
        assert file.read(f"name: {text}").name == text

    @pytest.mark.parametrize(("text", "seconds"), [("5000000000", 5), ("5s", 5), ("'1m'", 60)])
    def test_a_bare_duration_is_in_nanoseconds_as_with_etcd(self, file, text, seconds) -> None:
        config = file.read(f"watch-progress-notify-interval: {text}")
        assert config.watch_progress_notify_interval == seconds

    @pytest.mark.parametrize(
        "text",
        [
            "http://127.0.0.1:1,http://127.0.0.1:2",
            "[http://127.0.0.1:1, http://127.0.0.1:2]",
            "\n- http://127.0.0.1:1\n- http://127.0.0.1:2",
            ">\n  http://127.0.0.1:1,\n  http://127.0.0.1:2",
        ],
    )
    def test_urls_may_be_a_list(self, file: File, text: str) -> None:
        config = file.read(f"advertise-client-urls: http://a.example:1\nlisten-client-urls: {text}")
        assert config.listen_client_urls == ("http://127.0.0.1:1", "http://127.0.0.1:2")

    def test_without_advertised_urls_the_default_is_told(self, file: File) -> None:
        config = file.read("listen-client-urls: http://127.0.0.1:1")
        assert config.advertise_client_urls == ("http://localhost:2379",)
        assert "does not set advertise-client-urls" in config.warnings[0]


class TestAsSaved:
    @pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
    @pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
    def test_encodings_and_line_ends(self, file: File, encoding: str, end: str) -> None:
        config = file.read(f"# ünd\n\n{TWO_LINES}".replace("\n", end).encode(encoding))
        assert (config.name, config.max_txn_ops) == ("n1", 7)
        assert config.warnings == ()

    @pytest.mark.parametrize(
        "content", ["name:\tn1\t\nmax-txn-ops: \t 7\t# few\n\t\n", "\t\t\nname: n1\nmax-txn-ops: 7"]
    )
    def test_tabs_between_words(self, file: File, content: str) -> None:
        config = file.read(content)
        assert (config.name, config.max_txn_ops) == ("n1", 7)

    @pytest.mark.parametrize("content", ["", "\n\n", "# nothing\n", "---\n", "\ufeff"])
    def test_an_empty_file_means_the_defaults(self, file: File, content: str) -> None:
        config = file.read(content)
        assert config.name == "default"
        assert config.warnings == (f"{file.path} holds no settings: defaults are used",)


class TestPrecedence:
    def test_nothing_else_counts(self, file: File) -> None:
        config = file.read(
            "name: n1", "--name=n2", "--max-txn-ops=7", ETCD_DATA_DIR="data", ETCD_NAME="n3"
        )
        assert (config.name, config.data_dir, config.max_txn_ops) == ("n1", Path("n1.etcd"), 128)
        assert config.warnings == (
            f"--name, --max-txn-ops, ETCD_DATA_DIR, ETCD_NAME ignored: {file.path} has all "
            "settings",
        )

    def test_the_variable_names_a_file_too(self, file: File) -> None:
        file.path.write_text("name: n1")
        config = parse(["--name=n2"], {"ETCD_CONFIG_FILE": f'"{file.path}"'})
        assert config.name == "n1"
        assert "--name ignored" in config.warnings[1]

    def test_what_stands_there_twice_counts_as_it_is_last(self, file: File) -> None:
        config = file.read("name: n1\nname: n2")
        assert config.name == "n2"
        assert config.warnings == (f"{file.path}, line 2 replaces name of {file.path}, line 1",)


class TestMistakes:
    @pytest.mark.parametrize(
        ("content", "told"),
        [
            ("a: 1\nname: [a, b]", ", line 2: name is a list: want one value"),
            ("name: {a: b}", ", line 1: name is a section: want one value"),
            ("\n\tname: n1", ", line 2: a tab cannot indent: use blanks"),
            ("name: 'n1", ", line 1: found unexpected end of stream"),
            ("name: n1\nETCD_NAME=n2\n", ", line 3: could not find expected ':'"),
            ("ETCD_NAME=n1", ", line 1: want lines of the form `name: value`"),
            ("- name", ", line 1: want lines of the form `name: value`"),
            ("name: n1\n  data-dir: x", ", line 2: a colon too many, or lines that are not"),
            ("cors: *", ", line 1: a value that begins with * or & needs quotes"),
            ("log-outputs:\n  - a\n - b", ", line 3: a colon too many, or lines that are not"),
            ("name: a\n---\nname: b", ", line 2: a second document begins"),
            ("name: n\x01", ", line 1: '\\x01' cannot stand here"),
            ('name: "n\\x01"', ", line 1: name holds a character that cannot be meant"),
            (b"name: n1\n# \xfc\n", ", line 2: not text in UTF-8 or UTF-16"),
            (
                "max-txn-ops: many",
                ', line 1: invalid value "many" for max-txn-ops: want a whole number',
            ),
            (
                "client-cert-auth: maybe",
                ', line 1: invalid value "maybe" for client-cert-auth: want true',
            ),
            ("max-txn-ops: 0x_", ', line 1: invalid value "0x_" for max-txn-ops: want a whole'),
            ("max-txn-ops: !!int x", ', line 1: invalid value "x" for max-txn-ops: want a whole'),
            ("name: n1\nlog-level: loud", ', line 2: --log-level is "loud"'),
            ("\nwal-dir: /wal", ", line 2: --wal-dir is not supported yet"),
            ("listen-client-urls: foo", ", line 1: --listen-client-urls: "),
            ("client-transport-securty:\n  cert-file: a", ", line 1: there is no section"),
            ("client-transport-security: a.crt", ", line 1: want lines of the form"),
            (
                "peer-transport-security:\n  client-cert-aut: true",
                ", line 2: there is no 'client-cert-aut' in peer-transport-security",
            ),
            pytest.param("[" * 1000, ": nested too deeply", marks=pytest.mark.slow),
            ("#" * 300_000, ": larger than 256 KiB: not a configuration"),
        ],
        ids=lambda part: repr(part[:30]),
    )
    def test_file_line_and_cause_are_told(self, file: File, content, told: str) -> None:
        assert told in file.refusal(content)

    def test_unknown_settings_are_only_warned_of_as_etcd_takes_them(self, file: File) -> None:
        config = file.read("name: n1\nno-such: 1\nsnapshot-count: 5")
        assert config.warnings[0] == f"{file.path}, line 2: unknown setting 'no-such' is ignored"
        assert "--snapshot-count is accepted but has no effect" in config.warnings[1]

    def test_a_file_that_cannot_be_read(self, tmp_path: Path) -> None:
        with pytest.raises(ConfigError, match="No such file"):
            parse([f"--config-file={tmp_path / 'none'}"], {})
        with pytest.raises(ConfigError, match="Is a directory"):
            parse([f"--config-file={tmp_path}"], {})


@pytest.mark.process
def test_without_a_file_its_library_is_not_loaded() -> None:
    code = (
        "import sys; from racos.node.settings.config import parse; parse([], {}); "
        "assert 'yaml' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", code], check=True, capture_output=True)
