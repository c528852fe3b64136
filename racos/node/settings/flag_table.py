"""Every flag of etcd 3.5 and 3.6, and Racos's own: kind, default, and what Racos does with it."""

from enum import Enum
from typing import NamedTuple


class Kind(Enum):
    TEXT = "text"
    BARE = "bare"  # a text that may be left out
    BOOL = "bool"  # may stand without a value
    NUMBER = "number"
    SIZE = "size"  # a number that is not negative
    DURATION = "duration"


class Treatment(Enum):
    USED = "used"
    IGNORED = "ignored"  # tuning without a counterpart here: one warning
    REFUSED = "refused"  # accepting it would pretend a protection or a placement that is not there


class Flag(NamedTuple):
    name: str
    kind: Kind
    default: str
    treatment: Treatment
    help: str  # what it does; for an ignored or refused flag, why


def _used(name: str, kind: Kind, default: str, text: str) -> Flag:
    return Flag(name, kind, default, Treatment.USED, text)


def _each(treatment: Treatment, why: str, kind: Kind, flags: str) -> tuple[Flag, ...]:
    """Flags written as `name` or `name=default`, separated by blanks."""
    table = []
    for word in flags.split():
        name, _, default = word.partition("=")
        if kind is Kind.BOOL:
            default = default or "false"
        table.append(Flag(name, kind, default, treatment, why))
    return tuple(table)


_MEMBER = (
    _used("config-file", Kind.TEXT, "", "YAML file with all settings; no flag counts besides it"),
    _used("name", Kind.TEXT, "default", "name of this member"),
    _used("data-dir", Kind.TEXT, "", "directory of the data; NAME.etcd when not given"),
    _used("listen-client-urls", Kind.TEXT, "http://localhost:2379", "where clients connect"),
    _used("advertise-client-urls", Kind.TEXT, "http://localhost:2379", "told to clients"),
    _used("listen-client-http-urls", Kind.TEXT, "", "plain HTTP, which the client URLs lack then"),
    _used("listen-metrics-urls", Kind.TEXT, "", "where /metrics, /health, .. are served, too"),
    _used("metrics", Kind.TEXT, "basic", "basic, or extensive: also how long gRPC calls take"),
    _used("listen-peer-urls", Kind.TEXT, "http://localhost:2380", "where members connect"),
    _used("initial-advertise-peer-urls", Kind.TEXT, "http://localhost:2380", "told to members"),
    _used("initial-cluster", Kind.TEXT, "", "NAME=URL,NAME=URL for each member; alone if absent"),
    _used("initial-cluster-state", Kind.TEXT, "new", "new or existing"),
    _used("initial-cluster-token", Kind.TEXT, "etcd-cluster", "sets clusters apart"),
    _used("force-new-cluster", Kind.BOOL, "false", "go on alone, all others being lost for good"),
    _used("quota-backend-bytes", Kind.NUMBER, "0", "space quota; 0: 2 GiB, negative: none"),
    _used("quota-auto-disarm", Kind.BOOL, "false", "clear the NOSPACE alarm when there is room"),
    _used(
        "corrupt-check-time", Kind.DURATION, "2s", "pace of comparing members; 0: at starts only"
    ),
    _used("auto-compaction-mode", Kind.TEXT, "periodic", "what the retention counts: or revision"),
    _used("auto-compaction-retention", Kind.TEXT, "0", "history kept: 5m, 8 (hours); 0: all"),
    _used("max-request-bytes", Kind.SIZE, "1572864", "largest request"),
    _used("max-txn-ops", Kind.SIZE, "128", "most operations in a transaction"),
    _used("enable-grpc-gateway", Kind.BOOL, "true", "serve JSON over HTTP, too, below /v3/"),
    _used("cors", Kind.TEXT, "*", "origins whose web pages may use HTTP, with commas between"),
    _used("max-concurrent-streams", Kind.SIZE, "4294967295", "calls at once on a connection"),
    _used("grpc-keepalive-interval", Kind.DURATION, "2h", "silence until a client is probed"),
    _used("grpc-keepalive-timeout", Kind.DURATION, "20s", "silence after that ends a connection"),
    _used("watch-progress-notify-interval", Kind.DURATION, "10m", "pace of watch progress"),
    _used("auth-token", Kind.TEXT, "simple", "simple, or jwt,sign-method=..,priv-key=..,.."),
    _used("auth-token-ttl", Kind.SIZE, "300", "seconds that a simple token lasts without a use"),
    _used("bcrypt-cost", Kind.SIZE, "10", "work that a password's hash takes: 4 to 31"),
    _used("log-level", Kind.TEXT, "info", "debug, info, warn, error, panic or fatal"),
    _used("log-format", Kind.TEXT, "console", "console, or json: lines like etcd's"),
    _used("log-outputs", Kind.TEXT, "default", "stderr, stdout and files; default: stderr"),
    _used("enable-log-rotation", Kind.BOOL, "false", "replace the log's file when it is full"),
    _used("log-rotation-config-json", Kind.TEXT, "{}", "maxsize (MiB), maxage (days), .."),
    _used("logger", Kind.TEXT, "zap", "as in etcd, which has no other one"),
    _used("suspect-after", Kind.DURATION, "250ms", "silence that makes a member suspect"),
    _used(
        "lane-off-after",
        Kind.DURATION,
        "5s",
        "how long suspect until its lane is off; unless set, less if disconnected",
    ),
    _used(
        "max-clock-drift",
        Kind.DURATION,
        "0",
        "most that a clock gains or loses in 1s; above 0, members may read without asking others",
    ),
    _used("data-fragments", Kind.SIZE, "0", "fragments that rebuild a value; 0: n - f"),
    _used("inline-limit", Kind.SIZE, "2048", "values up to this many bytes are not coded"),
    _used("value-cache-bytes", Kind.SIZE, "67108864", "bytes of coded values kept in memory"),
    _used("heal-rate", Kind.SIZE, "33554432", "bytes per second of missing fragments' values"),
    _used("rewrite-rate", Kind.SIZE, "33554432", "bytes per second moved to free log segments"),
    _used("scrub-rate", Kind.SIZE, "8388608", "bytes per second read to find damage; 0: none"),
    _used("segment-bytes", Kind.SIZE, "67108864", "size of one file of the log"),
    _used("history-bytes", Kind.SIZE, "268435456", "bytes of log kept for members that are away"),
    _used("engine", Kind.TEXT, "lanes", "lanes, or queue: the published algorithm, to compare"),
    Flag("version", Kind.BOOL, "false", Treatment.USED, "print the version"),
)

_CERT = "certificate shown to"
_TLS = (
    _used("cert-file", Kind.TEXT, "", f"{_CERT} clients, for https:// URLs"),
    _used("key-file", Kind.TEXT, "", "its private key"),
    _used("client-cert-auth", Kind.BOOL, "false", "clients must show a certificate"),
    _used("trusted-ca-file", Kind.TEXT, "", "authorities of clients' certificates"),
    _used("client-crl-file", Kind.TEXT, "", "list of clients' revoked certificates"),
    _used("client-cert-allowed-hostname", Kind.TEXT, "", "hosts that clients may be"),
    _used("auto-tls", Kind.BOOL, "false", "make a certificate for clients; it proves nothing"),
    _used("client-cert-file", Kind.TEXT, "", "as in etcd; nothing here dials clients"),
    _used("client-key-file", Kind.TEXT, "", "as in etcd; nothing here dials clients"),
    _used("peer-cert-file", Kind.TEXT, "", f"{_CERT} members, for https:// URLs"),
    _used("peer-key-file", Kind.TEXT, "", "its private key"),
    _used("peer-client-cert-auth", Kind.BOOL, "false", "members must show a certificate"),
    _used("peer-trusted-ca-file", Kind.TEXT, "", "authorities of members' certificates"),
    _used("peer-crl-file", Kind.TEXT, "", "list of members' revoked certificates"),
    _used("peer-cert-allowed-cn", Kind.TEXT, "", "common names that members may have"),
    _used("peer-cert-allowed-hostname", Kind.TEXT, "", "hosts that members may be"),
    _used("peer-auto-tls", Kind.BOOL, "false", "make a certificate for members; it proves nothing"),
    _used("peer-client-cert-file", Kind.TEXT, "", f"{_CERT} members that are dialled, if another"),
    _used("peer-client-key-file", Kind.TEXT, "", "its private key"),
    _used(
        "peer-skip-client-san-verification",
        Kind.BOOL,
        "false",
        "members may come from other addresses than their certificates name",
    ),
    _used("self-signed-cert-validity", Kind.SIZE, "1", "years that --auto-tls certificates last"),
    _used("cipher-suites", Kind.TEXT, "", "allowed up to TLS 1.2, by Go's names"),
    _used("tls-min-version", Kind.TEXT, "TLS1.2", "TLS1.2 or TLS1.3"),
    _used("tls-max-version", Kind.TEXT, "", "TLS1.2 or TLS1.3; empty: the newest"),
    *_each(
        Treatment.REFUSED,
        "etcd 3.4 dropped it: use --trusted-ca-file and --peer-trusted-ca-file",
        Kind.TEXT,
        "ca-file peer-ca-file",
    ),
)

_SAFETY = (
    _used("host-whitelist", Kind.TEXT, "*", "hosts that plain HTTP without TLS may be asked for"),
    *_each(Treatment.REFUSED, "a proxy is not built", Kind.TEXT, "proxy=off"),
    *_each(
        Treatment.REFUSED,
        "list the members in --initial-cluster",
        Kind.TEXT,
        """discovery discovery-proxy discovery-srv discovery-srv-name discovery-token
        discovery-endpoints discovery-user discovery-password discovery-cert discovery-key
        discovery-cacert""",
    ),
    *_each(Treatment.REFUSED, "the log is kept in --data-dir", Kind.TEXT, "wal-dir"),
)

_RAFT = "there is no leader, no election and no raft log here"
_STORE = "storage is not bbolt and is tuned otherwise"
_TUNING = (
    *_each(
        Treatment.IGNORED,
        _RAFT,
        Kind.SIZE,
        """heartbeat-interval=100 election-timeout=1000 snapshot-count snapshot-catchup-entries=5000
        max-snapshots=5 max-wals=5 max-learners=1""",
    ),
    *_each(Treatment.IGNORED, _RAFT, Kind.BOOL, "initial-election-tick-advance=true pre-vote=true"),
    *_each(
        Treatment.IGNORED,
        "a removal that would leave no majority is always refused",
        Kind.BOOL,
        "strict-reconfig-check=true",
    ),
    *_each(Treatment.IGNORED, _RAFT, Kind.DURATION, "raft-read-timeout=5s raft-write-timeout=5s"),
    *_each(
        Treatment.IGNORED,
        _STORE,
        Kind.SIZE,
        "backend-batch-limit=0 bootstrap-defrag-threshold-megabytes=0 compaction-batch-limit=1000",
    ),
    *_each(
        Treatment.IGNORED,
        _STORE,
        Kind.DURATION,
        "backend-batch-interval=0 compaction-sleep-interval=10ms",
    ),
    *_each(Treatment.IGNORED, _STORE, Kind.TEXT, "backend-bbolt-freelist-type=map"),
    *_each(
        Treatment.IGNORED,
        _STORE,
        Kind.BOOL,
        "memory-mlock txn-mode-write-with-shared-buffer=true stop-grpc-service-on-defrag",
    ),
    *_each(Treatment.IGNORED, "every promise is synced to disk", Kind.BOOL, "unsafe-no-fsync"),
)

_DISCOVERY = "members are listed in --initial-cluster"
_PINGS = "grpc-keepalive-min-time=5s"
_HASHES = "compact-hash-check-time=1m"
_NOT_HERE = "this part of etcd is not built"
_OTHER = (
    *_each(
        Treatment.IGNORED,
        _NOT_HERE,
        Kind.SIZE,
        """proxy-failure-wait=5000
        proxy-refresh-interval=30000 proxy-dial-timeout=1000 proxy-write-timeout=5000
        proxy-read-timeout=0 distributed-tracing-sampling-rate=0""",
    ),
    *_each(
        Treatment.IGNORED,
        _NOT_HERE,
        Kind.DURATION,
        "warning-apply-duration=100ms warning-unary-request-duration=300ms downgrade-check-time=5s",
    ),
    *_each(
        Treatment.IGNORED,
        _DISCOVERY,
        Kind.DURATION,
        """discovery-dial-timeout=2s discovery-request-timeout=5s discovery-keepalive-time=2s
        discovery-keepalive-timeout=6s""",
    ),
    *_each(
        Treatment.IGNORED,
        _DISCOVERY,
        Kind.BOOL,
        "discovery-insecure-transport=true discovery-insecure-skip-tls-verify",
    ),
    *_each(Treatment.IGNORED, "clients may ping at any pace", Kind.DURATION, _PINGS),
    *_each(Treatment.IGNORED, "--corrupt-check-time sets the pace", Kind.DURATION, _HASHES),
    *_each(
        Treatment.IGNORED,
        "this is always so",
        Kind.BOOL,
        """initial-corrupt-check=true compact-hash-check-enabled=true enable-lease-checkpoint=true
        enable-lease-checkpoint-persist=true socket-reuse-address=true disable-log-sampling=true""",
    ),
    *_each(
        Treatment.IGNORED,
        _NOT_HERE,
        Kind.BOOL,
        """socket-reuse-port enable-pprof enable-distributed-tracing
        set-member-localaddr enable-v2 debug""",
    ),
    *_each(
        Treatment.IGNORED,
        _NOT_HERE,
        Kind.TEXT,
        """feature-gates discovery-fallback=proxy enable-v2v3 v2-deprecation=not-yet
        distributed-tracing-address=localhost:4317 distributed-tracing-service-name=etcd
        distributed-tracing-instance-id log-package-levels""",
    ),
)

FLAGS: tuple[Flag, ...] = (*_MEMBER, *_TLS, *_SAFETY, *_TUNING, *_OTHER)
