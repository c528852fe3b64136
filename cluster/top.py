"""`racos top`: what the members of a cluster do, as it changes."""

import json
import re
import sys
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

import typer

from racos.endpoints import is_loopback, listed
from racos.tls.client import ClientTls
from racos.tls.pem import TlsFileError

from . import connection
from .connection import CaCert, Cert, CertKey
from .output import Output
from .spec import ClusterError

if TYPE_CHECKING:
    from rich.console import Group

_ANSWER_SECONDS: Final = 2.0
_MEMBERS_MAX: Final = 32
_SYNC: Final = "etcd_disk_wal_fsync_duration_seconds_bucket"
_CALLS: Final = "grpc_server_handled_total"
_WRITES: Final = ("Put", "DeleteRange", "Txn")
_SHARE: Final = 0.99
_LINE: Final = re.compile(r"^([a-zA-Z_:]+)(?:\{(.*)\})? ([^ ]+)$", re.MULTILINE)
_LABEL: Final = re.compile(r'(?:grpc_method|le)="([^"]*)"')
_MIB: Final = 1 << 20
_WIDTH: Final = 140  # narrower, columns would be cut

type Row = dict[str, str | int | float | None]


class Sample(NamedTuple):
    """What a member said of itself at a moment."""

    at: float
    figures: Mapping[str, float]  # by name, sums over all labels
    calls: Mapping[str, float]  # by method
    syncs: Mapping[float, float]  # how many took at most so long
    straggles: Sequence[str]  # the labels of the reasons for which it is not waited for


def top_command(
    endpoints: Annotated[
        str, typer.Option(help="Members, or one that names the others.", envvar="ETCDCTL_ENDPOINTS")
    ] = "127.0.0.1:2379",
    interval: Annotated[float, typer.Option(min=0.1, max=3600, help="Seconds between looks.")] = 1,
    once: Annotated[bool, typer.Option("--once", help="Print one table and end.")] = False,
    output: Annotated[Output, typer.Option("--output", "-o", help="How.")] = Output.TABLE,
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
) -> None:
    """Show what the members do, every second, until Ctrl-C."""
    from rich.console import Console
    from rich.live import Live

    tls = ClientTls(cacert, cert, key)
    try:
        watch = Watch(_members(endpoints, tls), tls)
    except TlsFileError as error:
        raise ClusterError(str(error)) from None
    time.sleep(interval)
    if output is Output.JSON:
        print(json.dumps(watch.look(), indent=1))
    elif once or not sys.stdout.isatty():
        Console(width=max(Console().width, _WIDTH)).print(_picture(watch.look()))
    else:
        picture = _picture(watch.look())
        with suppress(KeyboardInterrupt), Live(picture, auto_refresh=False, screen=True) as live:
            while True:
                time.sleep(interval)
                live.update(_picture(watch.look()), refresh=True)


class Watch:
    """The members' last samples, and what has changed since."""

    def __init__(self, members: Sequence[str], tls: ClientTls) -> None:
        self._members = members
        self._urls = [f"{tls.url(member)}/metrics" for member in members]
        context = tls.context() if any(url.startswith("https") for url in self._urls) else None
        self._near = build_opener(ProxyHandler({}), HTTPSHandler(context=context))
        self._far = build_opener(HTTPSHandler(context=context))
        self._pool = ThreadPoolExecutor(len(members))
        self._last = self._ask()

    def look(self) -> list[Row]:
        before, self._last = self._last, self._ask()
        newest = max((_revision(now) for now in self._last if now is not None), default=0)
        pairs = zip(self._members, before, self._last, strict=True)
        return [_row(member, then, now, newest) for member, then, now in pairs]

    def _ask(self) -> list[Sample | None]:
        return list(self._pool.map(self._sample, self._urls))

    def _sample(self, url: str) -> Sample | None:
        """None: no answer in time."""
        opener = self._near if is_loopback(url.split("/")[2]) else self._far
        try:
            with opener.open(url, timeout=_ANSWER_SECONDS) as answer:
                return read_sample(time.monotonic(), answer.read().decode())
        except OSError, UnicodeError, HTTPException:  # a mistyped address; not a member
            return None


def read_sample(at: float, text: str) -> Sample:
    """Of the text that a member has at /metrics."""
    figures, calls, syncs = defaultdict[str, float](float), defaultdict[str, float](float), {}
    straggles = []
    for name, labels, value in _LINE.findall(text):
        figures[name] += float(value)
        if name == "racos_straggler" and float(value):
            straggles.append(labels)
        if name in (_CALLS, _SYNC) and (label := _LABEL.search(labels)):
            if name == _CALLS:
                calls[label[1]] += float(value)
            else:
                syncs[float(label[1])] = float(value)
    return Sample(at, figures, calls, syncs, straggles)


def _members(endpoints: str, tls: ClientTls) -> list[str]:
    """Those named, or all that the only one knows."""
    named = listed(endpoints)
    if not named:
        raise ClusterError("--endpoints is empty")
    if len(named) == 1:
        import grpc

        from etcdshim.pb import rpc_pb2, rpc_pb2_grpc

        with connection.channel(named[0], tls) as channel:
            stub = rpc_pb2_grpc.ClusterStub(channel)  # type: ignore[no-untyped-call]
            try:
                answer = stub.MemberList(rpc_pb2.MemberListRequest(), timeout=_ANSWER_SECONDS)
            except grpc.RpcError:
                return named  # one that is down, or asks for a user: as far as we can see
        others = [member.clientURLs[0] for member in answer.members if member.clientURLs]
        named = sorted(others) or named
    return named[:_MEMBERS_MAX]


def _row(member: str, then: Sample | None, now: Sample | None, newest: int) -> Row:
    if now is None:
        return {"member": member, "state": "no answer", **dict.fromkeys(_COLUMNS)}
    passed = now.at - then.at if then is not None else 0.0

    def rate(after: float, before: float) -> float | None:
        return round(max(0.0, after - before) / passed, 1) if passed > 0 else None

    then = then or now
    writes, reads = (
        rate(*(sum(sample.calls.get(method, 0) for method in methods) for sample in (now, then)))
        for methods in (_WRITES, ("Range",))
    )
    cpu = rate(
        *(sample.figures.get("process_cpu_seconds_total", 0) * 100 for sample in (now, then))
    )
    figures = defaultdict[str, float](float, now.figures)
    values = (
        writes,
        reads,
        _slow_sync(now, then),
        newest - _revision(now),
        int(figures["racos_fragments_missing"]),
        int(figures["racos_leases"]),
        round(figures["etcd_mvcc_db_total_size_in_use_in_bytes"] / _MIB, 1),
        round(figures["process_resident_memory_bytes"] / _MIB, 1),
        cpu,
        int(figures["racos_alarms"]),
        next((text for why, text in _STRAGGLING.items() if why in now.straggles), None),
    )
    return {"member": member, "state": _state(figures), **dict(zip(_COLUMNS, values, strict=True))}


_COLUMNS: Final = (
    "writes/s", "reads/s", "sync ms", "behind", "missing", "leases", "data MiB", "memory MiB",
    "CPU %", "alarms", "slow by",
)  # fmt: skip


_STRAGGLING: Final = {
    'reason="disk"': "disk",
    'reason="pauses"': "CPU",
    'reason="distance"': "distance",
}


def _revision(sample: Sample) -> int:
    return int(sample.figures.get("etcd_debugging_mvcc_current_revision", 0))


def _state(figures: Mapping[str, float]) -> str:
    if figures["racos_silent"]:
        return "recovering"
    if figures.get("racos_disk_stalled"):
        return "disk hangs"
    if not figures["etcd_server_has_leader"]:
        return "no majority"
    return "files damaged" if figures.get("racos_files_damaged") else "ok"


def _slow_sync(now: Sample, then: Sample) -> float | None:
    """What 99 % of the log's syncs since then did not take longer than."""
    counts = sorted((bound, count - then.syncs.get(bound, 0)) for bound, count in now.syncs.items())
    if not counts or counts[-1][1] <= 0:
        return None
    wanted = counts[-1][1] * _SHARE
    return round(next(bound for bound, count in counts if count >= wanted) * 1000, 1)


def _picture(rows: list[Row]) -> Group:
    from rich.console import Group
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, header_style="bold")
    for name in rows[0]:
        table.add_column(name, justify="left" if name in ("member", "state") else "right")
    for row in rows:
        # Addresses are what members say they are: text, whatever is in them.
        table.add_row(*(Text("-" if value is None else str(value)) for value in row.values()))
    alarms = max((int(row["alarms"] or 0) for row in rows), default=0)
    hint = f"{alarms} alarms: `etcdctl alarm list` names them" if alarms else ""
    return Group(table, Text(hint, style="bold red"))
