"""Who a node is, and who the other members are.

The --initial-... flags found a cluster: its members work out the same ids from them, by etcd's rule
(SHA-1 over the sorted peer URLs and the token), so a cluster that was described to etcd has the ids
that etcd would have given it. Afterwards it is what the data directory says, and flags can only say
where members are now. Nothing in them stops a member that has its data: who answers at an address
is checked by id.

A lane is a member's place in the order of ids when the cluster began. Who comes in the place of
another gets its lane, whatever its id.
"""

import hashlib
import logging
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from racos.core.engine import LANES
from racos.mvcc.members.table import Members as Table
from racos.node.settings.flags import ConfigError
from racos.storage import identity as stored
from racos.storage.identity import Member

if TYPE_CHECKING:
    from racos.node.settings.config import NodeConfig

__all__ = [
    "Identity",
    "Member",
    "Members",
    "Now",
    "cluster_id",
    "coin_secret",
    "follow",
    "identify",
    "member_id",
    "moved",
    "new_member_id",
    "recall",
    "remember",
    "serves_at",
    "update",
]

log = logging.getLogger(__name__)

type Members = tuple[tuple[str, tuple[str, ...]], ...]  # names and peer URLs


class Identity(NamedTuple):
    cluster_id: int  # u64
    member_id: int  # u64
    lane: int  # index of this node in members
    members: tuple[Member, ...]  # the index is the lane
    coin_secret: bytes  # 32 bytes, keys the common coin; the same on every member
    changes: int = 0  # of the members, since the cluster began
    voters: int = 0  # so many positions have a vote; 0: all, and there were never more or fewer
    generation: int = 0  # how often that number had changed, as far as the directory knows
    origin: int = 0  # names the backup with which the cluster began; see `racos.backup.restore`


class Now(NamedTuple):
    """The members as they are to be called and reached from this start on."""

    name: str  # of this one
    members: Members  # in the order of the directory
    unknown: tuple[str, ...]  # names of the flags that are no members


def recall(directory: Path, engine: str) -> stored.Identity | None:
    """What the directory says; None if it is new, or says too little, so that the flags have to
    tell. Raises IdentityError."""
    kept = stored.find_identity(directory)
    if kept is None:
        return None
    if not kept.members and cluster_id([kept.member_id], engine) == kept.cluster_id:
        return kept._replace(members=(Member(kept.member_id, kept.name, ()),))
    founders = () if kept.changes else [member.id for member in kept.members]
    is_other = engine != LANES if kept.changes else cluster_id(founders, engine) != kept.cluster_id
    if kept.members and is_other:
        raise stored.IdentityError(
            f"{directory}: data directory belongs to a cluster that was not made with "
            f"--engine={engine}"
        )
    return kept if kept.members else None


def update(
    kept: stored.Identity,
    name: str | None,
    own_urls: tuple[str, ...],
    flagged: Mapping[str, tuple[str, ...]],
) -> Now:
    """`name` and `own_urls` are this member's, as far as flags give them, `flagged` are the members
    by --initial-cluster. Raises IdentityError if the name is another member's."""
    others = {member.name for member in kept.members if member.id != kept.member_id}
    if name in others:
        raise stored.IdentityError(
            f"data directory belongs to the member named {kept.name}, not {name}, which is another "
            "one of its cluster: check --name and --data-dir"
        )
    name = name or kept.name
    rest = {other: urls for other, urls in flagged.items() if other != name}
    members = []
    for member in kept.members:
        if member.id == kept.member_id:
            members.append((name, own_urls or flagged.get(name) or member.peer_urls))
            continue
        now = _called_now(member, rest, others)
        # Flags may be older than what the directory has heard: both are tried until they meet.
        members.append((now, tuple(dict.fromkeys((*rest.pop(now, ()), *member.peer_urls)))))
    return Now(name, tuple(members), tuple(rest))


def _called_now(member: Member, flagged: Mapping[str, Iterable[str]], known: set[str]) -> str:
    """The name under which the flags have a member: its own, or a new one at the same address."""
    if member.name in flagged:
        return member.name
    for name, urls in flagged.items():
        if name not in known and not set(urls).isdisjoint(member.peer_urls):
            return name
    return member.name


def identify(config: NodeConfig) -> Identity:
    """The identity that a configuration gives. Raises ConfigError if two members get one id."""
    token, kept, since = config.initial_cluster_token, config.kept, (0, 0, 0, 0)
    if kept is None:
        ids = [member_id(urls, token) for _, urls in config.initial_cluster]
        if len(set(ids)) != len(ids):
            raise ConfigError("two members have the same id: their peer URLs must differ")
        cluster = cluster_id(ids, config.engine)
        secret = coin_secret(cluster, token)
    else:
        ids = [member.id for member in kept.members]
        cluster = kept.cluster_id
        secret = kept.coin_secret or coin_secret(cluster, token)
        since = kept.changes, kept.voters, kept.generation, kept.origin
    told = {} if kept is None else {member.id: member.client_urls for member in kept.members}
    others = [] if kept is None else [each for each in kept.members if each.id != kept.member_id]
    numbers = {member.id: member.directory for member in others}
    members = [
        Member(
            id=id_,
            name=name,
            peer_urls=tuple(sorted(urls)) if kept is None else urls,
            client_urls=config.advertise_client_urls if name == config.name else told.get(id_, ()),
            directory=numbers.get(id_, 0),
        )
        for id_, (name, urls) in zip(ids, config.initial_cluster, strict=True)
    ]
    if not since[0]:
        members.sort()
    lane = next(
        index
        for index, member in enumerate(members)
        if (member.name == config.name if kept is None else member.id == kept.member_id)
    )
    return Identity(cluster, members[lane].id, lane, tuple(members), secret, *since)


def remember(directory: Path, identity: Identity, data_fragments: int = 0) -> None:
    """Have the data directory say who its member is; see `racos.storage.identity`."""
    members = list(identity.members)
    # The flags say these at each start, which then need not write.
    members[identity.lane] = members[identity.lane]._replace(client_urls=())
    stored.check_or_create(
        directory,
        member_id=identity.member_id,
        cluster_id=identity.cluster_id,
        name=members[identity.lane].name,
        members=members,
        coin_secret=identity.coin_secret,
        changes=identity.changes,
        voters=identity.voters,
        generation=identity.generation,
        data_fragments=data_fragments,
        origin=identity.origin,
    )


def moved(directory: Path, identity: Identity, lane: int, urls: tuple[str, ...]) -> Identity:
    """A member says where it is reached. The directory keeps it, so that the next start knows."""
    if urls == identity.members[lane].peer_urls:
        return identity
    log.info("peer.moved lane=%d urls=%s", lane, ",".join(urls))
    return _with(directory, identity, lane, identity.members[lane]._replace(peer_urls=urls))


def serves_at(
    directory: Path, identity: Identity, lane: int, urls: tuple[str, ...], number: int = 0
) -> Identity:
    """A member says where clients reach it. That is kept too: clients that ask for all members
    would not look for one that is dead at the next start. So is the `number` of its directory,
    unless that is 0, for members that are added while it is away (racos.node.growth.guides)."""
    known = identity.members[lane]
    number = number or known.directory
    if (urls, number) == (known.client_urls, known.directory):
        return identity
    return _with(directory, identity, lane, known._replace(client_urls=urls, directory=number))


def _with(directory: Path, identity: Identity, lane: int, member: Member) -> Identity:
    members = list(identity.members)
    members[lane] = member
    identity = identity._replace(members=tuple(members))
    try:
        remember(directory, identity)
    except (OSError, stored.IdentityError) as error:
        log.warning("peer.urls lane=%d cannot be kept: %s", lane, error)
    return identity


def follow(identity: Identity, table: Table, generation: int = 0) -> Identity:
    """The members as a newer table has them, which is of that generation. Where one is reached it
    may have said itself since the table was told."""
    members = []
    before = {member.id: member for member in identity.members}
    for occupant in table.everyone:
        if occupant is None:
            members.append(Member(0, "", (), ()))
            continue
        id_, name, urls, since = occupant
        known = before.get(id_)
        if known is not None:
            urls = urls if since > identity.changes else known.peer_urls
            name = known.name if id_ == identity.member_id else name or known.name
        members.append((known or Member(id_, "", ()))._replace(name=name, peer_urls=urls))
    ids = [member.id for member in members]
    lane = ids.index(identity.member_id) if identity.member_id in ids else identity.lane
    count = len(table.positions)
    # A state from another may have as many as before, though there were more or fewer meanwhile.
    is_as_ever = count == len(members) == len(identity.members) and not generation
    return identity._replace(
        members=tuple(members),
        changes=table.changes,
        lane=lane,
        voters=0 if is_as_ever and not identity.voters else count,
        generation=max(identity.generation, generation),
    )


def new_member_id(peer_urls: Iterable[str], cluster: int, seconds: int) -> int:
    """As etcd: of a member that is added at that time."""
    return member_id(peer_urls, f"{cluster:x}{seconds}")


def member_id(peer_urls: Iterable[str], token: str) -> int:
    """etcd's id of a founding member."""
    return _first_u64("".join(sorted(peer_urls)).encode() + token.encode())


def cluster_id(member_ids: Iterable[int], engine: str = LANES) -> int:
    """etcd's id of a cluster with these founding members."""
    cluster = _first_u64(b"".join(member.to_bytes(8, "big") for member in sorted(member_ids)))
    if engine != LANES:
        # Another cluster: its members' logs and words mean something else.
        cluster = _first_u64(cluster.to_bytes(8, "big") + engine.encode())
    return cluster


def coin_secret(cluster: int, token: str) -> bytes:
    """The key of the common coin: unknown to clients as long as the token is."""
    return hashlib.blake2b(
        cluster.to_bytes(8, "big") + token.encode(), digest_size=32, person=b"racos coin"
    ).digest()


def _first_u64(text: bytes) -> int:
    # SHA-1 names things here as etcd does; nothing relies on it being hard to collide.
    return int.from_bytes(hashlib.sha1(text, usedforsecurity=False).digest()[:8], "big")
