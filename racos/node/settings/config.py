"""What one node is told at its start: one frozen object, checked once.

`parse` reads etcd's flags and ETCD_* variables (`racos.node.settings.flags`), and who the member is
from its data directory if there is one; `NodeConfig` itself checks that its parts fit together,
however it was made.
"""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from math import inf
from pathlib import Path
from urllib.parse import urlsplit

from racos.core.engine import ENGINES, LANES, data_fragments_max
from racos.core.read_leases import DRIFT_MAX
from racos.hosts import is_ip
from racos.node.settings import tls
from racos.node.settings.clients import ClientAccess, access_of
from racos.node.settings.flags import (
    Ask,
    Asked,
    ConfigError,
    Given,
    help_text,
    parse_seconds,
    parse_size,
    read,
)
from racos.node.settings.identity import Members, recall, update
from racos.node.settings.logs import Rotation, level_of, outputs_of, rotation_of
from racos.storage.identity import IDENTITY_NAME, Identity, IdentityError
from racos.text import in_utf8
from racos.tls.settings import TlsSettings
from racos.unix_socket import socket_path

__all__ = [
    "Ask",
    "Asked",
    "ConfigError",
    "NodeConfig",
    "address",
    "comparable",
    "configure",
    "help_text",
    "parse",
]

CLIENT_URL = "http://localhost:2379"
PEER_URL = "http://localhost:2380"
MEMBERS_MAX = 9  # the agreement's cover table and fragment sets are checked for n <= 9
LOG_LEVELS = ("debug", "info", "warn", "error", "panic", "fatal")
PROGRESS_SECONDS = 600.0  # between notices to idle watchers
PROGRESS_SECONDS_MIN = 0.1
AUTH_TOKEN_SECONDS = 300
BCRYPT_COST = 10
QUOTA_BYTES = 2 * 1024**3
REQUEST_BYTES_MAX = 1000 << 20  # a record of the log holds 1 GiB
INLINE_LIMIT_MAX = 1024**2  # bytes; whole values weigh on every message that tells of them

_CLIENT_LISTENERS = ("listen-client-urls", "listen-client-http-urls", "listen-metrics-urls")


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """The configuration of one member. Raises ConfigError when its parts do not fit together."""

    name: str = "default"
    data_dir: Path = Path("default.etcd")
    listen_client_urls: tuple[str, ...] = (CLIENT_URL,)
    advertise_client_urls: tuple[str, ...] = (CLIENT_URL,)
    listen_metrics_urls: tuple[str, ...] = ()  # plain HTTP besides that on the client URLs
    listen_peer_urls: tuple[str, ...] = (PEER_URL,)
    initial_advertise_peer_urls: tuple[str, ...] = (PEER_URL,)
    initial_cluster: Members = (("default", (PEER_URL,)),)
    initial_cluster_state: str = "new"  # or "existing"
    initial_cluster_token: str = "etcd-cluster"
    force_new_cluster: bool = False  # of this member alone, with its data
    quota_backend_bytes: int = QUOTA_BYTES  # 0: no quota
    max_request_bytes: int = 1572864
    max_txn_ops: int = 128
    grpc_gateway: bool = True  # JSON over plain HTTP on the client URLs
    cors: tuple[str, ...] = ("*",)  # origins whose pages may use plain HTTP
    watch_progress_notify_interval: float = PROGRESS_SECONDS
    auth_token: str = "simple"
    auth_token_ttl: int = AUTH_TOKEN_SECONDS  # seconds without a use
    bcrypt_cost: int = BCRYPT_COST
    access: ClientAccess = field(default_factory=ClientAccess)
    log_level: str = "info"
    log_format: str = "console"  # or "json"
    log_outputs: tuple[str, ...] = ("stderr",)
    log_rotation: Rotation | None = None  # of the one file in log_outputs
    suspect_after: float = 0.25  # seconds of silence
    lane_off_after: float = 5.0  # seconds for which a member is suspect before its lane is off
    max_clock_drift: float = 0.0  # seconds per second, of any member's clock; 0: no read leases
    data_fragments: int = 0  # k of the erasure code; 0: n - f
    inline_limit: int = 2048  # bytes; larger values are erasure coded
    heal_bytes_per_second: int = 32 * 1024**2  # of values whose fragments are missing here
    rewrite_bytes_per_second: int = 32 * 1024**2  # of the log, to give back what is dead around it
    scrub_bytes_per_second: int = 8 * 1024**2  # read, to find damage; 0: none
    history_bytes: int = 256 * 1024**2  # of the log, kept for members that are away
    segment_bytes: int = 64 * 1024**2  # of a segment of the log
    engine: str = LANES
    quota_auto_disarm: bool = False  # take back the NOSPACE alarm when there is room again
    compact_after_seconds: float = 0.0  # history is dropped by itself; 0: it is not
    compact_revisions: int = 0  # the same, by their number
    corrupt_check_seconds: float = 2.0  # between comparisons of the members; 0: at starts only
    times_calls: bool = False  # for /metrics
    client_tls: TlsSettings | None = None  # for https:// URLs of clients and metrics
    peer_tls: TlsSettings | None = None
    self_signed_years: int = 1  # that certificates last which --auto-tls makes
    kept: Identity | None = None  # by the data directory; initial_cluster is in its order then
    others: tuple[str, ...] = ()  # peer URLs that --initial-cluster gives for them, right or not
    warnings: tuple[str, ...] = ()  # one line each, for the operator
    lane_off_after_break: float = 0.25  # seconds without its connection, while others write
    value_cache_bytes: int = 64 * 1024**2  # of coded values, kept whole in memory

    @property
    def n(self) -> int:
        """Voting members, when this one starts."""
        return (self.kept.voters if self.kept else 0) or len(self.initial_cluster)

    @property
    def f(self) -> int:
        """Members that may fail."""
        return (self.n - 1) // 2

    @property
    def k(self) -> int:
        """Fragments that rebuild a value, 1 <= k <= n - f (n - 2f for the queue engine)."""
        most = data_fragments_max(self.engine, self.n, self.f)
        return min(self.data_fragments or most, most)

    def describe(self) -> str:
        """The whole configuration in one line, for the log at start; the token keys the coin and is
        left out."""
        hidden = ("warnings", "initial_cluster_token", "kept", "others")
        shown = (field.name for field in fields(self) if field.name not in hidden)
        return " ".join(f"{name}={_shown(getattr(self, name))}" for name in shown)

    def __post_init__(self) -> None:
        _check_bindable("--listen-client-urls", self.listen_client_urls, for_clients=True)
        _check_bindable("--listen-peer-urls", self.listen_peer_urls)
        for flag, urls in (
            ("--listen-client-http-urls", self.access.http_urls),
            ("--listen-metrics-urls", self.listen_metrics_urls),
        ):
            if urls:
                _check_bindable(flag, urls, for_clients=True)
        _check_urls("--advertise-client-urls", self.advertise_client_urls, for_clients=True)
        _check_urls("--initial-advertise-peer-urls", self.initial_advertise_peer_urls)
        _check_choice("--initial-cluster-state", self.initial_cluster_state, ("new", "existing"))
        _check_choice("--log-level", self.log_level, LOG_LEVELS)
        _check_choice("--log-format", self.log_format, ("json", "console"))
        _check_choice("--engine", self.engine, ENGINES)
        _check_certificates(self)
        _check_cluster(self)
        _check_names(self)
        _check_sizes(self)


def parse(argv: Sequence[str], environ: Mapping[str, str]) -> NodeConfig:
    """The configuration by etcd's flags (argv without the program's name) and ETCD_* variables.

    Raises ConfigError (one line), or Asked when help or the version is wanted.
    """
    return configure(read(argv, environ))


def configure(given: Given) -> NodeConfig:
    """What the flags mean, and the data directory with them. Raises ConfigError."""
    try:
        return _configure(given)
    except ConfigError as error:
        raise ConfigError(given.located(str(error))) from None


def _made_with(kept: Identity | None) -> int:
    """k by the directory; 0 if it does not say, or the state does, as after a change of votes."""
    return 0 if kept is None or kept.generation else kept.data_fragments


def _data_dir(given: Given) -> Path:
    """Who starts in a data directory means that one, not a new one in it. The container image's
    volume was such a directory at first."""
    if text := given.text("data-dir"):
        return Path(text)
    # `isfile` takes a working directory that is gone, or closed to this user, for any other one.
    if os.path.isfile(IDENTITY_NAME):
        return Path.cwd()
    return Path(f"{given.text('name')}.etcd")


def _warnings(given: Given) -> tuple[str, ...]:
    client_urls = [url for flag in _CLIENT_LISTENERS for url in given.words(flag)]
    found = tls.warnings(given, client_urls, given.words("listen-peer-urls"))
    if (word := given.text("metrics")) not in ("basic", "extensive"):  # etcd starts with any
        found += (f'--metrics has no effect: "{word}" is neither basic nor extensive',)
    return found


def _configure(given: Given) -> NodeConfig:
    _check_advertised(given)
    data_dir = _data_dir(given)
    kept, (name, advertised, members, warnings) = _origin(given, data_dir)
    warnings += _warnings(given)
    compact_after, compact_revisions = _retention(given)
    log_outputs = outputs_of(given)
    _check_choice("--logger", given.text("logger"), ("zap",))
    return NodeConfig(
        name=name,
        data_dir=data_dir,
        listen_client_urls=given.words("listen-client-urls"),
        advertise_client_urls=given.words("advertise-client-urls"),
        listen_metrics_urls=given.words("listen-metrics-urls"),
        listen_peer_urls=given.words("listen-peer-urls"),
        initial_advertise_peer_urls=advertised,
        initial_cluster=members,
        initial_cluster_state=given.text("initial-cluster-state"),
        initial_cluster_token=given.text("initial-cluster-token"),
        force_new_cluster=given.truth("force-new-cluster"),
        quota_backend_bytes=_quota(given.number("quota-backend-bytes")),
        max_request_bytes=min(given.number("max-request-bytes"), REQUEST_BYTES_MAX),
        max_txn_ops=given.number("max-txn-ops"),
        times_calls=given.text("metrics") == "extensive",
        grpc_gateway=given.truth("enable-grpc-gateway"),
        cors=given.words("cors") or ("*",),
        watch_progress_notify_interval=_progress(given.seconds("watch-progress-notify-interval")),
        auth_token=given.text("auth-token"),
        auth_token_ttl=given.number("auth-token-ttl") or AUTH_TOKEN_SECONDS,
        bcrypt_cost=_bcrypt_cost(given.number("bcrypt-cost")),
        access=access_of(given),
        log_level=level_of(given),
        log_format=given.text("log-format") or "console",
        log_outputs=log_outputs,
        log_rotation=rotation_of(given, log_outputs),
        suspect_after=given.seconds("suspect-after"),
        lane_off_after=given.seconds("lane-off-after"),
        # Who names a time may want a member to keep its veto over a restart.
        lane_off_after_break=inf if "lane-off-after" in given else given.seconds("suspect-after"),
        max_clock_drift=given.seconds("max-clock-drift"),
        data_fragments=given.number("data-fragments") or _made_with(kept),
        inline_limit=given.number("inline-limit"),
        value_cache_bytes=given.number("value-cache-bytes"),
        heal_bytes_per_second=given.number("heal-rate"),
        rewrite_bytes_per_second=given.number("rewrite-rate"),
        scrub_bytes_per_second=given.number("scrub-rate"),
        history_bytes=given.number("history-bytes"),
        segment_bytes=given.number("segment-bytes"),
        engine=given.text("engine"),
        quota_auto_disarm=given.truth("quota-auto-disarm"),
        compact_after_seconds=compact_after,
        compact_revisions=compact_revisions,
        corrupt_check_seconds=given.seconds("corrupt-check-time"),
        client_tls=tls.of_clients(given, data_dir),
        peer_tls=tls.of_peers(given, data_dir),
        self_signed_years=given.number("self-signed-cert-validity"),
        kept=kept,
        others=_others(given, name),
        warnings=given.warnings + warnings,
    )


def _check_advertised(given: Given) -> None:
    if "listen-client-urls" in given and "advertise-client-urls" not in given:
        raise ConfigError(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        )


def address(url: str) -> tuple[str, int]:
    """Host (IPv6 without brackets) and port of a URL. Raises ConfigError."""
    if "://" not in url and socket_path(url) is None:
        raise ConfigError(f'"{url}" is not a URL: write it as http://HOST:PORT')
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise ConfigError(f'"{url}" is not a URL: {error}') from None
    if parts.scheme in ("unix", "unixs"):
        raise ConfigError(
            f"{parts.scheme}:// is for clients of this machine alone ({url}): use http:// or https://"
        )
    if parts.scheme not in ("http", "https"):
        raise ConfigError(f"URL scheme must be http or https ({url})")
    if not host or port is None:
        raise ConfigError(f'URL does not have the form "http://HOST:PORT" ({url})')
    if parts.path or parts.query or parts.fragment or parts.username is not None:
        raise ConfigError(f"URL must hold nothing but scheme, host and port ({url})")
    return host, port


def _shown(value: object) -> str:
    if isinstance(value, tuple):
        return ",".join(_shown(part) for part in value) or '""'
    return str(value)


def _progress(given: float) -> float:
    """etcd's rule: 0 means the default, and too little the least."""
    return max(given, PROGRESS_SECONDS_MIN) if given else PROGRESS_SECONDS


def _bcrypt_cost(given: int) -> int:
    """etcd's rule: what bcrypt does not take means the default."""
    return given if 4 <= given <= 31 else BCRYPT_COST


def _quota(given: int) -> int:
    """etcd's rule: 0 means the default, a negative number none."""
    return QUOTA_BYTES if given == 0 else max(given, 0)


def _retention(given: Given) -> tuple[float, int]:
    """Seconds and revisions of history that automatic compaction keeps; 0 for what does not apply.
    etcd's rule: a bare number is hours, or revisions by the mode."""
    mode, text = given.text("auto-compaction-mode"), given.text("auto-compaction-retention")
    _check_choice("--auto-compaction-mode", mode, ("periodic", "revision"))
    try:
        if mode == "revision":
            return 0.0, parse_size(text or "0")
        return parse_seconds(f"{text or 0}h" if text.isdecimal() or not text else text), 0
    except ValueError as error:
        raise ConfigError(f'--auto-compaction-retention is "{text}": {error}') from None


type _Founding = tuple[str, tuple[str, ...], Members, tuple[str, ...]]


def _origin(given: Given, data_dir: Path) -> tuple[Identity | None, _Founding]:
    """What the directory says of the member, if it has begun; and what follows with the flags."""
    try:
        kept = recall(data_dir, given.text("engine"))
        return kept, _founding(given) if kept is None else _remembered(given, kept, data_dir)
    except IdentityError as error:
        raise ConfigError(str(error)) from None


def _founding(given: Given) -> _Founding:
    """Name, own URLs, members and warnings of a member that begins: all by the flags."""
    name = given.text("name")
    advertised = given.words("initial-advertise-peer-urls")
    if "initial-cluster" not in given:
        return name, advertised, ((name, advertised),), ()
    joins = given.text("initial-cluster-state") == "existing"
    return name, advertised, _members(given.words("initial-cluster"), joins), ()


def _remembered(given: Given, kept: Identity, data_dir: Path) -> _Founding:
    """The same of one that has its data: what the flags get wrong is only warned of."""
    warnings = []

    def usable(flag: str) -> Iterator[tuple[str, str]]:
        for word in given.words(flag) if flag in given else ():
            name, _, url = word.rpartition("=")
            try:
                address(url.rstrip("/"))
                yield name, url.rstrip("/")
            except ConfigError as error:
                warnings.append(f"--{flag}: {error}; {data_dir} tells the members")

    own = tuple(dict.fromkeys(url for _, url in usable("initial-advertise-peer-urls")))
    flagged: dict[str, tuple[str, ...]] = {}
    for member, url in usable("initial-cluster"):
        flagged[member] = (*flagged.get(member, ()), url)
    name = given.text("name") if "name" in given else None
    name, members, unknown = update(kept, name, own, flagged)
    if unknown:
        warnings.append(
            f"--initial-cluster: {', '.join(unknown)} not in the cluster of {data_dir}, whose "
            f"members are {', '.join(member for member, _ in members)}"
        )
    urls = dict(members)[name] or given.words("initial-advertise-peer-urls")
    members = tuple((member, urls if member == name else its) for member, its in members)
    return name, urls, members, tuple(warnings)


def _others(given: Given, name: str) -> tuple[str, ...]:
    words = given.words("initial-cluster") if "initial-cluster" in given else ()
    pairs = [word.rpartition("=") for word in words]
    return tuple([url.rstrip("/") for member, _, url in pairs if member != name])


def _members(words: Iterable[str], joins: bool) -> Members:
    """The members in the order given; a name given twice has several URLs, as in etcd. Where one
    `joins`, others that were added may not have begun, and etcdctl prints them without a name."""
    members: dict[str, list[str]] = {}
    for word in words:
        name, equals, url = word.partition("=")
        if not equals or not (name or joins) or not url:
            raise ConfigError(f'--initial-cluster: "{word}" is not of the form NAME=URL')
        members.setdefault(name, []).append(url)
    return tuple((name, tuple(urls)) for name, urls in members.items())


def _check_urls(flag: str, urls: Iterable[str], *, for_clients: bool = False) -> None:
    """Clients may also connect to the file of a Unix socket."""
    seen: dict[tuple[str, int], str] = {}
    for url in urls:
        try:
            place = comparable(url) if not for_clients else _place(url)
        except ConfigError as error:
            raise ConfigError(f"{flag}: {error}") from None
        if place in seen and place[1] != 0:  # several free ports may be asked for
            if tls.is_secure(url) != tls.is_secure(seen[place]):
                raise ConfigError(f"{flag}: {url} and {seen[place]} cannot share an address")
            raise ConfigError(f"{flag}: {url} is given twice")
        seen[place] = url
    if not seen:
        raise ConfigError(f"{flag} is empty: give at least one http://HOST:PORT")


def _place(url: str) -> tuple[str, int]:
    path = socket_path(url)
    if path is None:
        return comparable(url)
    if not path or "?" in path or "#" in path:
        raise ConfigError(f'URL does not have the form "unix:///PATH" ({url})')
    return path, -1


def _check_bindable(flag: str, urls: Iterable[str], *, for_clients: bool = False) -> None:
    _check_urls(flag, urls, for_clients=for_clients)
    for url in urls:
        if for_clients and socket_path(url) is not None:
            continue
        host, _ = address(url)
        if host != "localhost" and not is_ip(host):
            raise ConfigError(f"{flag}: expected IP in URL for binding ({url})")


def comparable(url: str) -> tuple[str, int]:
    """Host and port such that the two ways of writing the loopback address are one."""
    host, port = address(url)
    return ("127.0.0.1" if host == "localhost" else host), port


def _check_choice(flag: str, value: str, choices: Sequence[str]) -> None:
    if value not in choices:
        raise ConfigError(f'{flag} is "{value}": want one of {", ".join(choices)}')


def _check_certificates(config: NodeConfig) -> None:
    for flag, urls, prefix, settings in (
        ("--listen-client-urls", config.listen_client_urls, "--", config.client_tls),
        ("--listen-client-http-urls", config.access.http_urls, "--", config.client_tls),
        ("--listen-metrics-urls", config.listen_metrics_urls, "--", config.client_tls),
        ("--listen-peer-urls", config.listen_peer_urls, "--peer-", config.peer_tls),
    ):
        secure = next(filter(tls.is_secure, urls), None)
        if secure is not None and settings is None:
            raise ConfigError(
                f"{flag}: TLS key/cert ({prefix}cert-file, {prefix}key-file) must be provided for "
                f"{secure}"
            )
    if not config.self_signed_years:
        raise ConfigError("--self-signed-cert-validity must be above 0")


def _check_cluster(config: NodeConfig) -> None:
    members = dict(config.initial_cluster)
    is_clear = config.kept is not None or len(members) == len(config.initial_cluster)
    if not 1 <= config.n <= MEMBERS_MAX or not is_clear:
        raise ConfigError(
            f"--initial-cluster names {config.n} members: from 1 to {MEMBERS_MAX} different ones "
            "are supported"
        )
    if config.kept is None:
        _check_urls("--initial-cluster", [url for urls in members.values() for url in urls])
    own = members.get(config.name)
    if own is None:
        raise ConfigError(
            f'couldn\'t find local name "{config.name}" in the initial cluster configuration: '
            f"--initial-cluster names {', '.join(members)}; set --name to one of them"
        )
    if {comparable(url) for url in own} != {
        comparable(url) for url in config.initial_advertise_peer_urls
    }:
        raise ConfigError(
            f"--initial-cluster has {config.name}={','.join(own)} but "
            f"--initial-advertise-peer-urls is {','.join(config.initial_advertise_peer_urls)}: "
            "they must be the same"
        )


def _check_names(config: NodeConfig) -> None:
    if not config.name:
        raise ConfigError("--name is empty: give this member a name")
    if any("\ud800" <= char <= "\udfff" for char in config.name):  # bytes that mean no character
        raise ConfigError(f"--name {config.name!r} is not UTF-8")
    if in_utf8(config.data_dir) is None:
        raise ConfigError(
            f"--data-dir {os.fsencode(config.data_dir)!r} is not UTF-8, which the index needs: "
            "give it another name, or a link that has one"
        )


def _check_sizes(config: NodeConfig) -> None:
    most = data_fragments_max(config.engine, config.n, config.f)
    if config.kept is None and config.initial_cluster_state == "existing":
        most = max(most, config.data_fragments)  # the others will say how many members there are
    if config.kept is not None and (config.kept.changes or config.n == 1):
        most = max(most, config.data_fragments)  # there may have been more members
    if not 0 <= config.data_fragments <= most:
        raise ConfigError(
            f"--data-fragments is {config.data_fragments}: with {config.n} members, {config.f} of "
            f"which may fail, and --engine {config.engine}, want 1 to {most} (0 takes {most})"
        )
    made_with = _made_with(config.kept)
    if made_with and min(made_with, config.n - config.f) != config.k:
        raise ConfigError(
            f"--data-fragments is {config.k}, but {config.data_dir} was made with {made_with}, and "
            "its large values could not be read: take the flag away, or empty the directory if the "
            "others have refused it from the start"
        )
    for flag, size in (
        ("--max-request-bytes", config.max_request_bytes),
        ("--max-txn-ops", config.max_txn_ops),
        ("--suspect-after", config.suspect_after),
        ("--lane-off-after", config.lane_off_after),
        ("--heal-rate", config.heal_bytes_per_second),
        ("--rewrite-rate", config.rewrite_bytes_per_second),
        ("--segment-bytes", config.segment_bytes),
        ("--watch-progress-notify-interval", config.watch_progress_notify_interval),
    ):
        if size <= 0:
            raise ConfigError(f"{flag} must be above 0")
    if not 0 <= config.max_clock_drift <= DRIFT_MAX:
        raise ConfigError(
            f"--max-clock-drift is {config.max_clock_drift:g}s: want at most "
            f"{DRIFT_MAX * 1000:g}ms, what a clock gains or loses in a second"
        )
    if config.max_clock_drift and config.engine != LANES:
        raise ConfigError(f"--max-clock-drift needs --engine {LANES}")
    if not 0 <= config.inline_limit <= INLINE_LIMIT_MAX:
        raise ConfigError(
            f"--inline-limit is {config.inline_limit}: want 0 to {INLINE_LIMIT_MAX} bytes"
        )
