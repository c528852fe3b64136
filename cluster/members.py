"""`racos cluster add`, `remove` and `replace`: other members, as one does it with etcdctl."""

import os
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

from . import connection
from .spec import ClusterError
from .supervisor import LocalCluster, State

if TYPE_CHECKING:
    import grpc

CALL_SECONDS = 10.0
PAUSE_SECONDS = 0.1
STILL_LEAVING = "still take over"  # says a member of one that has to run on for a while


def add(cluster: LocalCluster, count: int, seconds: float) -> list[str]:
    """Start so many new members, and wait until all have a vote that can have one; their names.
    Raises ClusterError."""
    names = []
    for _ in range(count):
        endpoint = serving(cluster)
        name = cluster.add()
        url = cluster.peer_url(name)
        try:
            ask(cluster, endpoint, partial(_join, url=url))
        except ClusterError:
            cluster.forget(name)
            raise
        cluster.start(name)
        names.append(name)
    members = len(cluster.names)
    voters = members if members == 2 else (members - 1) // 2 * 2 + 1

    def have_votes() -> bool:
        are_ready = all(cluster.is_ready(name) for name in cluster.names if _runs(cluster, name))
        return _figure(cluster, "racos_voters") == voters and are_ready

    _wait(have_votes, seconds, "they have no vote yet")
    return names


def remove(cluster: LocalCluster, name: str, seconds: float) -> Path:
    """The node leaves; where its directory is. Raises ClusterError."""
    endpoint, url = serving(cluster, but=name), cluster.peer_url(name)

    deadline = time.monotonic() + seconds
    while True:
        try:
            ask(cluster, endpoint, lambda stub, pb: _leave(stub, pb, url))
            break
        except ClusterError as error:
            if STILL_LEAVING not in str(error) or time.monotonic() > deadline:
                raise
    _wait(lambda: cluster.state(name) is State.GONE, CALL_SECONDS, f"{name} runs on")
    return cluster.forget(name)


def replace(cluster: LocalCluster, name: str) -> Path:
    """Remove the node's member, and start another one on an empty directory; where the old one is
    now. Raises ClusterError."""
    if cluster.state(name) is not State.GONE:
        raise ClusterError(f"{name} runs: kill or stop it first, if it is to be replaced")
    url = cluster.peer_url(name)

    def change(stub: Any, pb: Any) -> None:
        _leave(stub, pb, url)
        stub.MemberAdd(pb.MemberAddRequest(peerURLs=[url]))

    ask(cluster, serving(cluster), change)
    return cluster.begin_anew(name)


def _join(stub: Any, pb: Any, url: str) -> None:
    """Add a member that is reached there, unless one waits for its start: the answer to an earlier
    call may have been lost."""
    listed = stub.MemberList(pb.MemberListRequest())
    if not any(url in member.peerURLs and not member.name for member in listed.members):
        stub.MemberAdd(pb.MemberAddRequest(peerURLs=[url]))


def _leave(stub: Any, pb: Any, url: str) -> None:
    """Remove the member that is reached there. If that was asked for before, it may have left by
    now, or leave between the two calls."""
    import grpc

    listed = stub.MemberList(pb.MemberListRequest())
    for member in listed.members:
        if url in member.peerURLs:
            try:
                stub.MemberRemove(pb.MemberRemoveRequest(ID=member.ID))
            except grpc.RpcError as error:
                if cast("grpc.Call", error).code() is not grpc.StatusCode.NOT_FOUND:
                    raise


def serving(cluster: LocalCluster, but: str = "") -> str:
    """The address of a node that can change the members. Raises ClusterError."""
    for name in cluster.names:
        if name != but and cluster.state(name) is State.RUNNING and cluster.is_ready(name):
            return cluster.endpoint(name)
    raise ClusterError("no node serves that could do it: start the others first")


def ask(cluster: LocalCluster, endpoint: str, calls: Callable[[Any, Any], object]) -> None:
    """Make calls about the members, as etcdctl's user. Raises ClusterError."""
    import grpc

    from etcdshim.pb import rpc_pb2, rpc_pb2_grpc

    with connection.channel(endpoint, cluster.client_tls()) as channel:
        stub = rpc_pb2_grpc.ClusterStub(channel)  # type: ignore[no-untyped-call]
        try:
            user = connection.caller(*(os.environ.get(name, "") for name in connection.ACCOUNT))
            shown = {"metadata": connection.log_in(channel, user), "timeout": CALL_SECONDS}
            bound = {name: partial(call, **shown) for name, call in vars(stub).items()}
            calls(SimpleNamespace(**bound), rpc_pb2)
        except grpc.RpcError as error:
            raise ClusterError(f"{endpoint}: {cast('grpc.Call', error).details()}") from None


def _figure(cluster: LocalCluster, metric: str) -> float | None:
    """The lowest that a running node gives; None if one gives none."""
    found = [cluster.figure(name, metric) for name in cluster.names if _runs(cluster, name)]
    known = [each for each in found if each is not None]
    return min(known) if len(known) == len(found) and known else None


def _runs(cluster: LocalCluster, name: str) -> bool:
    return cluster.state(name) is State.RUNNING


def _wait(holds: Callable[[], bool], seconds: float, otherwise: str) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise ClusterError(f"{otherwise} after {seconds:.0f} s: see racos cluster logs")
        time.sleep(PAUSE_SECONDS)
