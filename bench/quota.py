"""Ends a load before it uses up the quota of servers that are not the benchmark's own.

Their alarm would refuse everybody's writes until an operator has made room and disarmed it.
"""

import asyncio
import os
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from http.client import HTTPException
from typing import Final, NoReturn
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

from racos.tls.client import ClientTls

from .drive import BenchError
from .probe import MemberStatus, member_status

_MIB: Final = 1 << 20
_RESERVE_MIN: Final = 128 * _MIB  # sizes are told late, etcd's by a tenth of a second and more
_GROWTH_MAX: Final = 1024 * _MIB  # a second: with much room left, looks are rare
_PAUSE_MIN_S: Final = 0.02
_METRICS_TIMEOUT_S: Final = 5.0
_METRICS_BYTES_MAX: Final = 16 * _MIB
_METRIC: Final = re.compile(rb"^etcd_server_quota_backend_bytes (\d[\d.e+]*)$", re.MULTILINE)


async def guarded[T](
    load: Callable[[], Awaitable[T]], endpoints: Sequence[str], under_way: float
) -> T:
    """The result of a load that has so many bytes under way. BenchError if a member is nearly full,
    before or meanwhile; ConnectionError or TimeoutError if one cannot be asked before."""
    quotas = {}
    for endpoint in endpoints:
        status = await member_status(endpoint)
        quota = status.quota_bytes or await asyncio.to_thread(_quota_in_metrics, endpoint)
        if quota > 0:
            quotas[endpoint] = quota
            _room(status, quota, under_way)
    tasks: list[asyncio.Future[T]] = [asyncio.ensure_future(load())]
    tasks += [asyncio.create_task(_watch(*each, under_way)) for each in quotas.items()]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _watch(endpoint: str, quota: int, under_way: float) -> NoReturn:
    while True:
        room = 0.0
        with suppress(OSError):  # the load says what is wrong with a member
            room = _room(await member_status(endpoint), quota, under_way)
        await asyncio.sleep(max(room / _GROWTH_MAX, _PAUSE_MIN_S))


def _room(status: MemberStatus, quota: int, under_way: float) -> float:
    """The bytes that may still be added; BenchError if there are none."""
    reserve = max(quota / 10, min(quota / 2, _RESERVE_MIN)) + under_way
    room = quota - reserve - status.size_bytes
    if room <= 0:
        raise BenchError(
            f"{status.endpoint} uses {status.size_bytes / _MIB:,.0f} of the {quota / _MIB:,.0f} "
            "MiB of its quota, and this load might use up the rest, which stops all writes there: "
            "compact and defragment it, raise its quota, or allow that with --fill-quota"
        )
    return room


def _quota_in_metrics(endpoint: str) -> int:
    """Before 3.6 etcd tells it nowhere else; 0 if not there either."""
    scheme, _, place = endpoint.rpartition("://")
    context = ClientTls.of(os.environ).context() if scheme == "https" else None
    opener = build_opener(ProxyHandler({}), HTTPSHandler(context=context))  # as the load connects
    url = f"{'https' if context else 'http'}://{place}/metrics"
    try:
        with opener.open(url, timeout=_METRICS_TIMEOUT_S) as answer:
            found = _METRIC.search(answer.read(_METRICS_BYTES_MAX))
        return int(float(found[1])) if found else 0
    except OSError, HTTPException, ValueError:
        return 0
