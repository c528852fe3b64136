"""How a member begins in a cluster that is there: --initial-cluster-state=existing, and an empty
directory.

It asks those that --initial-cluster names who the members are, and finds itself by its peer URLs:
either it was added (`etcdctl member add`), or it is one that has lost its directory. From the
answer it has its id, its position and what else all members share.
"""

import asyncio
import json
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from racos.node.certificates import open_credentials
from racos.node.settings.config import ConfigError, NodeConfig, comparable
from racos.node.settings.identity import Identity
from racos.storage import identity as stored
from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.transport.asking import ask
from racos.transport.frame import FrameError
from racos.transport.handshake import Refused, parse_url

__all__ = ["answer", "ask_caller", "join"]

JOIN_SECONDS = 10.0  # for the others to answer, and to hear that this member was added
RETRY_SECONDS = 0.3
_URLS_MAX = 4  # of a caller that are tried

_OLD = "does not speak the peer protocol"  # says a member of an earlier version


class _Told(NamedTuple):
    """What one of the others has said."""

    identity: stored.Identity  # as this member is to keep it
    engine: str
    data_fragments: int


def answer(
    identity: Identity, config: NodeConfig, urls: Sequence[str], data_fragments: int
) -> bytes:
    """What a member that is reached at these URLs has to know; b"" if none is."""
    if _position(identity.members, urls) is None:
        return b""
    return json.dumps(
        {
            "cluster_id": f"{identity.cluster_id:x}",
            "coin_secret": identity.coin_secret.hex(),
            "changes": identity.changes,
            "engine": config.engine,
            "data_fragments": data_fragments,
            "voters": identity.voters or len(identity.members),
            "generation": identity.generation,
            "origin": f"{identity.origin:x}",
            "members": [member.as_json() for member in identity.members],
        }
    ).encode()


async def join(config: NodeConfig) -> NodeConfig:
    """The configuration with what the others say; as it is if this member founds the cluster, has
    its directory, or is alone. ConfigError if the others do not know it, or do not answer, or know
    another one at its address."""
    if config.initial_cluster_state != "existing" or not config.others:
        return config
    kept = stored.find_identity(config.data_dir)
    if kept is not None and _position(_own(kept), config.initial_advertise_peer_urls) is not None:
        return config
    urls = config.listen_peer_urls
    tls = open_credentials(config.peer_tls, "peers", urls, config.self_signed_years)
    if kept is not None:
        told, _ = await _ask_all(config.others, config, tls)
        _check_directory(config, kept, told)
        return config
    deadline = asyncio.get_running_loop().time() + JOIN_SECONDS
    while True:
        told, refused = await _ask_all(config.others, config, tls)
        if told:
            return _with(config, max(told, key=lambda each: each.identity.changes))
        if any(_OLD in reason for reason in refused):
            return config  # of that version, nobody was ever added
        if asyncio.get_running_loop().time() >= deadline:
            raise ConfigError(f"--initial-cluster-state is existing, but {'; '.join(refused)}")
        await asyncio.sleep(RETRY_SECONDS)


def _own(kept: stored.Identity) -> list[stored.Member]:
    return [member for member in kept.members if member.id == kept.member_id]


def _check_directory(config: NodeConfig, kept: stored.Identity, told: Iterable[_Told]) -> None:
    """A member that has its directory, and another address than it says, has moved; unless the
    others expect another one there."""
    for each in told:
        cluster, member = each.identity.cluster_id, each.identity.member_id
        if (cluster, member) != (kept.cluster_id, kept.member_id):
            raise ConfigError(
                f"{config.data_dir}: data directory belongs to member {kept.member_id:x} of "
                f"cluster {kept.cluster_id:x}, but the others expect member {member:x} of cluster "
                f"{cluster:x} here: begin with an empty one"
            )


async def _ask_all(
    urls: Iterable[str], config: NodeConfig, tls: Credentials | None
) -> tuple[list[_Told], list[str]]:
    """The answers, and why there are no more."""
    hint = f": etcdctl member add {shlex.quote(config.name)} comes first"
    outcomes = await asyncio.gather(*[_ask(url, config, tls, hint) for url in urls])
    told = [each for each in outcomes if isinstance(each, _Told)]
    return told, [each for each in outcomes if isinstance(each, str)]


async def ask_caller(
    config: NodeConfig, tls: Credentials | None, urls: Sequence[str]
) -> stored.Identity | str:
    """What the member that is reached there knows of this one and the others, or why it does not
    tell. With TLS nothing is asked without."""
    told: _Told | str = "it names no URL with https" if tls else "it names no URL with http"
    for url in [url for url in urls if parse_url(url).is_secure == (tls is not None)][:_URLS_MAX]:
        told = await _ask(url, config, tls)
        if isinstance(told, _Told):
            return told.identity
    return str(told)


async def _ask(
    url: str, config: NodeConfig, tls: Credentials | None, hint: str = ""
) -> _Told | str:
    own = config.initial_advertise_peer_urls
    try:
        return _read(await ask(url, own, tls), config)
    except Refused as error:
        return f"{url} says: {error}{'' if _OLD in str(error) else hint}"
    except (TlsError, FrameError) as error:
        return f"{url} {error}"
    except OSError as error:
        return f"{url} does not answer ({error.strerror or error or 'in time'})"
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
        return f"{url} says what cannot be read: {type(error).__name__} {error}"


def _read(data: bytes, config: NodeConfig) -> _Told:
    """Raises ValueError, KeyError or TypeError."""
    fields = json.loads(data)
    members = list(map(stored.Member.from_json, fields["members"]))
    place = _position(members, config.initial_advertise_peer_urls)
    if place is None:
        raise ValueError("this member is not in it")
    own = members[place]._replace(name=config.name, peer_urls=config.initial_advertise_peer_urls)
    members[place] = own
    return _Told(
        stored.Identity(
            own.id,
            int(fields["cluster_id"], 16),
            own.name,
            tuple(members),
            bytes.fromhex(fields["coin_secret"]),
            int(fields["changes"]),
            _voters(fields, len(members)),
            int(fields.get("generation", 0)),
            origin=int(fields.get("origin", "0"), 16),
        ),
        str(fields["engine"]),
        int(fields["data_fragments"]),
    )


def _voters(fields: dict[str, Any], members: int) -> int:
    """As an identity has them: 0 if all members have a vote. Earlier versions do not say it."""
    voters = int(fields.get("voters", 0))
    return 0 if voters == members and not fields.get("generation") else voters


def _with(config: NodeConfig, told: _Told) -> NodeConfig:
    identity = told.identity
    if any(each.name == config.name and each.id != identity.member_id for each in identity.members):
        raise ConfigError(f"--name is {config.name}: another member of the cluster has that name")
    if told.engine != config.engine:
        raise ConfigError(f"--engine is {config.engine}, but the cluster has {told.engine}")
    members = tuple([(member.name, member.peer_urls) for member in identity.members])
    joined = replace(config, initial_cluster=members, kept=identity)
    # With other votes the cluster has found another number by itself.
    if config.data_fragments and not identity.generation and joined.k != told.data_fragments:
        raise ConfigError(
            f"--data-fragments is {joined.k}, but the cluster has {told.data_fragments}: "
            "take the flag away"
        )
    return replace(joined, data_fragments=told.data_fragments)


class _Reached(Protocol):
    @property
    def peer_urls(self) -> tuple[str, ...]: ...


def _position(members: Iterable[_Reached], urls: Iterable[str]) -> int | None:
    """Where the member is that is reached at one of these URLs."""
    try:
        wanted = {comparable(url) for url in urls}
        for place, member in enumerate(members):
            if not wanted.isdisjoint(map(comparable, member.peer_urls)):
                return place
    except ConfigError:  # what is no URL is nobody's
        pass
    return None
