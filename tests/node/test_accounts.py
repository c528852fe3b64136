"""Whole nodes whose users and roles change while users write, and while nodes are away."""

import random

import pytest

from racos.mvcc.auth.commands import (
    AccountChange,
    AuthSwitch,
    Caller,
    RoleAdd,
    RoleGrant,
    RoleRevoke,
    UserAdd,
    UserGrant,
    UserRevoke,
)
from racos.mvcc.auth.errors import AuthError, OldAuthRevision, PermissionDenied
from racos.mvcc.command import ByUser, Command, Compact, Plain, Put, Txn
from racos.mvcc.errors import StoreError
from tests.node.cluster import Cluster
from tests.node.test_behind import digests, forgetful, settled
from tests.node.test_healing import large
from tests.node.test_puts_together import Together, puts, revisions

SETUP: list[Command] = [
    UserAdd("root", b"hash"),
    UserGrant("root", "root"),
    RoleAdd("r"),
    UserAdd("ann", b"hash"),
    UserGrant("ann", "r"),
    AuthSwitch(True),
]


def by(cluster: Cluster, lane: int, user: str, command: Plain) -> ByUser:
    """As a member signs it, by what it knows of users."""
    return ByUser(command, Caller(user, cluster.driver(lane).store.accounts.revision))


@pytest.mark.slow
def test_who_was_away_has_the_same_users_and_asks_as_the_others() -> None:
    """It takes the state of another, as the log is forgotten."""
    cluster = forgetful()
    cluster.do(0, Put(b"k", b"v"))
    frontier = cluster.driver(1).replica.window.frontier
    cluster.crash(1)
    for command in SETUP:
        cluster.do(0, command)
    for number in range(40):
        cluster.do(2, by(cluster, 2, "root", Put(b"k%d" % (number % 5), large(number))))
    cluster.do(0, by(cluster, 0, "root", Compact(cluster.driver(0).store.revision)))
    cluster.run(3.0)
    assert min(cluster.driver(lane).catalog.past.floor for lane in (0, 2)) > frontier
    cluster.do(0, by(cluster, 0, "root", RoleGrant("r", 1, b"a")))
    cluster.start(1)
    cluster.run(20.0, until=lambda: settled(cluster))
    assert len(digests(cluster)) == 1
    with pytest.raises(PermissionDenied):
        cluster.do(1, by(cluster, 1, "ann", Put(b"k", b"x")))
    cluster.do(1, by(cluster, 1, "ann", Put(b"a", b"x")))


@pytest.mark.parametrize("size", [1, 3000])
def test_signed_puts_that_wait_as_one_are_told_their_revisions_or_all_refused(size):
    cluster = Cluster(3, 1, 2)
    for command in [RoleAdd("w"), RoleGrant("w", 1, b"a", b"z"), *SETUP]:
        cluster.do(0, command)
    cluster.do(0, by(cluster, 0, "root", UserGrant("ann", "w")))
    first, late = Together(3), Together(2)
    submit_all = cluster.driver(0).submit_all
    submit_all([by(cluster, 0, "ann", put) for put in puts(b"abc", size)], first)
    denied = cluster.submit(0, by(cluster, 0, "ann", Put(b"z", b"1")))
    cluster.submit(0, by(cluster, 0, "root", RoleAdd("other")))
    submit_all([by(cluster, 0, "ann", put) for put in puts(b"de", size)], late)
    cluster.run(0.5)
    assert isinstance(denied.error, PermissionDenied)
    assert [type(each.error) for each in late.each] == [OldAuthRevision] * 2
    told = dict(zip((b"a", b"b", b"c"), [each.get().revision for each in first.each], strict=True))
    assert [revisions(cluster, lane) for lane in cluster.alive()] == [told] * 3
    assert cluster.value(1, b"c") == b"c" * size


def draw(source: random.Random) -> Plain:
    """A change of what ann may, or a write."""
    role, key = f"role-{source.randrange(3)}", b"k%d" % source.randrange(4)
    changes: list[AccountChange] = [
        RoleGrant(role, source.randrange(3), key, source.choice((b"", b"k9", b"\0"))),
        RoleRevoke(role, key),
        UserGrant("ann", role),
        UserRevoke("ann", role),
    ]
    if source.random() < 0.4:
        return source.choice(changes)
    put = Put(key, source.randbytes(source.choice((10, 3000))), prev_kv=source.random() < 0.3)
    return put if source.random() < 0.7 else Txn((), (put,))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_all_refuse_the_same_through_crashes(seed: int) -> None:
    """Commands are signed and sent without waiting, so permissions change while they are under way.
    All members come to the same state."""
    source, cluster = random.Random(seed), Cluster(3, 1, 2, seed=seed)
    for command in [*SETUP[:-1], *[RoleAdd(f"role-{n}") for n in range(3)], SETUP[-1]]:
        cluster.do(0, command)
    refused = {AuthError: 0, OldAuthRevision: 0}
    for _ in range(25):
        sent = []
        for _ in range(8):
            lane, asked = source.choice(cluster.alive()), draw(source)
            user = "ann" if isinstance(asked, Put | Txn) else "root"
            sent.append(cluster.submit(lane, by(cluster, lane, user, asked)))
        cluster.run(5.0, until=lambda sent=sent: all(each.done() for each in sent))
        for outcome in sent:
            try:
                outcome.get()
            except AuthError as error:
                refused[AuthError] += 1
                refused[OldAuthRevision] += isinstance(error, OldAuthRevision)
            except StoreError:
                pass
        if source.random() < 0.2:
            lane = source.randrange(3)
            cluster.crash(lane)
            cluster.run(0.3)
            cluster.start(lane)
            cluster.run(5.0, until=lambda: settled(cluster))
    cluster.run(10.0, until=lambda: settled(cluster))
    assert len(digests(cluster)) == 1
    assert refused[AuthError] > refused[OldAuthRevision] > 0
