"""The members of one replica's state, and the changes that commands make to them.

One entry on the shelf holds all of it, and there is none until the first command.
"""

from collections.abc import Container, Iterable, Sequence
from struct import Struct
from typing import Final, NamedTuple, Protocol

from racos.mvcc.encoding import MEMBERS
from racos.mvcc.members.commands import (
    Follower,
    MemberAdd,
    MemberCommand,
    MemberJoin,
    MemberLeave,
    MemberPromote,
    MemberRemove,
    MembersFound,
    MembersSettled,
    MemberUpdate,
    Occupant,
)
from racos.mvcc.members.errors import (
    HasVote,
    MemberExists,
    MemberNotFound,
    NoVacancy,
    PeerUrlsExist,
    TooFewMembers,
    TooManyFollowers,
)
from racos.mvcc.shelf import Shelf
from racos.mvcc.sums import Sums, entry_hash

REMOVED_MAX = 100  # ids of former members that are remembered, so that they can be told
FOLLOWERS_MAX = 4

_HEAD = Struct("<QII")  # changes, positions, former members
_OCCUPANT = Struct("<QQII")  # id (0: nobody), since, bytes of the name, and of the URLs
_ID = Struct("<Q")
_TAIL = Struct("<IIQ")  # followers, members that give their vote back, recoding
_FOLLOWER = Struct("<??")  # wants_vote, leaves; then its occupant


class Members(NamedTuple):
    """The whole table. `changes` counts them from 0: of two tables the one with more is newer."""

    changes: int = 0
    positions: tuple[Occupant | None, ...] = ()  # None: nobody is there
    removed: tuple[int, ...] = ()  # the last ones, the newest at the end
    followers: tuple[Follower, ...] = ()
    leaving: tuple[int, ...] = ()  # at their positions until the number of voters has changed
    # The change that began the present number of voters, as long as there may be values coded for
    # another one; else 0.
    recoding: int = 0

    @property
    def everyone(self) -> tuple[Occupant | None, ...]:
        """By position, and behind them those without a vote."""
        return self.positions + tuple([follower.occupant for follower in self.followers])


class MemberTable:
    """Read by everyone, changed only by decided commands, through the store."""

    __slots__ = ("_shelf", "_sums", "changes", "members")

    def __init__(self, shelf: Shelf, sums: Sums) -> None:
        self._shelf = shelf
        self._sums = sums
        self.members = read_members(shelf)
        self.changes = self.members.changes  # beside it, as it is looked at all the time

    def apply(self, command: MemberCommand) -> None:
        """Raises a MemberError, and has changed nothing, if the change is refused."""
        if isinstance(command, MembersFound):
            if not self.members.positions:
                self._write(Members(positions=command.members))
            return
        self._write(changed(self.members, command))

    def replace(self, members: Members) -> None:
        """Between two generations: see `racos.mvcc.members.regrouping`."""
        self._write(members)

    def _write(self, members: Members) -> None:
        old, data = self._shelf.get(MEMBERS), encode(members)
        if old is not None:
            self._sums.rest -= entry_hash(MEMBERS, old)
        self._sums.rest += entry_hash(MEMBERS, data)
        self._shelf.put(MEMBERS, data)
        self.members, self.changes = members, members.changes


def changed(members: Members, command: MemberCommand) -> Members:
    """The table after a change. Raises a MemberError."""
    assert not isinstance(command, MembersFound)
    after = _among_followers(members, command)
    if after is not None:
        return after._replace(changes=members.changes + 1)
    assert isinstance(command, MemberAdd | MemberRemove | MemberUpdate)
    if isinstance(command, MemberAdd):
        positions, removed = _added(members, command), members.removed
    else:
        place = _place(members.positions, command.id)
        occupant = members.positions[place]
        assert occupant is not None
        if isinstance(command, MemberRemove):
            _check_majority(members.positions)
            positions = _with(members.positions, place, None)
            _check_stay(positions, members.leaving)
            removed = (*members.removed, command.id)[-REMOVED_MAX:]
            members = members._replace(leaving=_without(members.leaving, command.id))
        else:
            _check_urls(members.everyone, command.peer_urls, but=command.id)
            positions = _with(members.positions, place, _updated(occupant, command, members))
            removed = members.removed
    return members._replace(changes=members.changes + 1, positions=positions, removed=removed)


def _among_followers(members: Members, command: MemberCommand) -> Members | None:
    """The followers after a change; None if it is about members with a vote alone."""
    followers = members.followers
    if isinstance(command, MemberJoin):
        if len(followers) >= FOLLOWERS_MAX:
            raise TooManyFollowers(f"{len(followers)} members without a vote")
        _check_new(members, command.id, command.peer_urls)
        occupant = Occupant(command.id, "", command.peer_urls, members.changes + 1)
        return members._replace(followers=(*followers, Follower(occupant, command.wants_vote)))
    if isinstance(command, MembersSettled):
        return _settled(members) if command.since == members.recoding else members
    if isinstance(command, MemberAdd | MembersFound):
        return None
    place = next((i for i, each in enumerate(followers) if each.occupant.id == command.id), None)
    if place is None:
        if isinstance(command, MemberPromote):
            _place(members.positions, command.id)  # or it is no member at all
            raise HasVote(f"{command.id:x}")
        if isinstance(command, MemberLeave) or (
            isinstance(command, MemberRemove) and members.recoding
        ):
            return _leaving(members, command)
        return None
    follower = followers[place]
    if isinstance(command, MemberPromote):
        changed_ = [follower._replace(wants_vote=not follower.leaves)]
    elif isinstance(command, MemberUpdate):
        _check_urls(members.everyone, command.peer_urls, but=command.id)
        changed_ = [follower._replace(occupant=_updated(follower.occupant, command, members))]
    elif follower.leaves:
        return members  # it may hold what the others do not have yet
    else:
        removed = (*members.removed, command.id)[-REMOVED_MAX:]
        members, changed_ = members._replace(removed=removed), []
    return members._replace(followers=(*followers[:place], *changed_, *followers[place + 1 :]))


def _settled(members: Members) -> Members:
    gone = [each.occupant.id for each in members.followers if each.leaves]
    return members._replace(
        recoding=0,
        removed=(*members.removed, *gone)[-REMOVED_MAX:],
        followers=tuple([each for each in members.followers if not each.leaves]),
    )


def _leaving(members: Members, command: MemberLeave | MemberRemove) -> Members:
    id_ = command.id
    place = _place(members.positions, id_)
    if not members.recoding and None not in members.positions and len(members.positions) > 2:
        removed = (*members.removed, id_)[-REMOVED_MAX:]
        positions = _with(members.positions, place, None)
        _check_stay(positions, members.leaving)
        return members._replace(
            positions=positions, removed=removed, leaving=_without(members.leaving, id_)
        )
    leaving = tuple(dict.fromkeys((*members.leaving, id_)))
    hands_over = isinstance(command, MemberLeave) and command.hands_over
    if not (hands_over and any(each.wants_vote for each in members.followers)):
        _check_stay(members.positions, leaving)
    return members._replace(leaving=leaving)


def _without(ids: Iterable[int], gone: int) -> tuple[int, ...]:
    return tuple([id_ for id_ in ids if id_ != gone])


def _check_stay(positions: Iterable[Occupant | None], leaving: Container[int]) -> None:
    if all(each is None or each.id in leaving for each in positions):
        raise TooFewMembers


def _updated(occupant: Occupant, command: MemberUpdate, members: Members) -> Occupant:
    updated = occupant._replace(name=command.name or occupant.name)
    if command.peer_urls:
        updated = updated._replace(peer_urls=command.peer_urls, since=members.changes + 1)
    return updated


def _added(members: Members, command: MemberAdd) -> tuple[Occupant | None, ...]:
    positions = members.positions
    _check_new(members, command.id, command.peer_urls)
    if None not in positions:
        raise NoVacancy(f"{len(positions)} members")
    place = positions.index(None)
    return _with(positions, place, Occupant(command.id, "", command.peer_urls, members.changes + 1))


def _check_new(members: Members, id_: int, urls: Iterable[str]) -> None:
    known = {occupant.id for occupant in members.everyone if occupant is not None}
    if id_ in known or id_ in members.removed:
        raise MemberExists(f"{id_:x}")
    _check_urls(members.everyone, urls)


def _check_majority(positions: Sequence[Occupant | None]) -> None:
    """Whether one of them may go: as many stay as have to answer each other."""
    faults = (len(positions) - 1) // 2
    if sum(occupant is not None for occupant in positions) <= len(positions) - faults:
        raise TooFewMembers


def _check_urls(
    positions: Iterable[Occupant | None], urls: Iterable[str], but: int | None = None
) -> None:
    wanted = set(urls)
    for occupant in positions:
        if occupant is not None and occupant.id != but:
            taken = wanted.intersection(occupant.peer_urls)
            if taken:
                raise PeerUrlsExist(min(taken))


def _place(positions: Sequence[Occupant | None], id_: int) -> int:
    for place, occupant in enumerate(positions):
        if occupant is not None and occupant.id == id_:
            return place
    raise MemberNotFound(f"{id_:x}")


def _with(
    positions: tuple[Occupant | None, ...], place: int, occupant: Occupant | None
) -> tuple[Occupant | None, ...]:
    return (*positions[:place], occupant, *positions[place + 1 :])


_NOBODY: Final = Occupant(0, "", ())


class Readable(Protocol):
    """A shelf or a snapshot of one."""

    def get(self, key: bytes) -> bytes | None: ...


def read_members(shelf: Readable) -> Members:
    """The table that a shelf has; an empty one before the first command."""
    data = shelf.get(MEMBERS)
    return Members() if data is None else decode(data)


def encode(members: Members) -> bytes:
    """The table as the shelf has it."""
    parts = [_HEAD.pack(members.changes, len(members.positions), len(members.removed))]
    for occupant in members.positions:
        parts += _encode_occupant(occupant)
    parts += map(_ID.pack, members.removed)
    if (
        members.followers or members.leaving or members.recoding
    ):  # else as earlier versions write it
        counts = len(members.followers), len(members.leaving)
        parts.append(_TAIL.pack(*counts, members.recoding))
        for follower in members.followers:
            parts.append(_FOLLOWER.pack(follower.wants_vote, follower.leaves))
            parts += _encode_occupant(follower.occupant)
        parts += map(_ID.pack, members.leaving)
    return b"".join(parts)


def _encode_occupant(occupant: Occupant | None) -> list[bytes]:
    id_, name, urls, since = occupant or _NOBODY
    texts = name.encode(), "\n".join(urls).encode()
    return [_OCCUPANT.pack(id_, since, *map(len, texts)), *texts]


def decode(data: bytes) -> Members:
    """Raises struct.error or ValueError for what cannot be read."""
    changes, count, former = _HEAD.unpack_from(data)
    at = _HEAD.size
    positions: list[Occupant | None] = []
    for _ in range(count):
        occupant, at = _decode_occupant(data, at)
        positions.append(occupant if occupant.id else None)
    removed, at = _decode_ids(data, at, former)
    followers: list[Follower] = []
    leaving: tuple[int, ...] = ()
    recoding = 0
    if at < len(data):
        following, left, recoding = _TAIL.unpack_from(data, at)
        at += _TAIL.size
        for _ in range(following):
            flags = _FOLLOWER.unpack_from(data, at)
            occupant, at = _decode_occupant(data, at + _FOLLOWER.size)
            followers.append(Follower(occupant, *flags))
        leaving, at = _decode_ids(data, at, left)
    return Members(changes, tuple(positions), removed, tuple(followers), leaving, recoding)


def _decode_occupant(data: bytes, at: int) -> tuple[Occupant, int]:
    """And where the next entry begins."""
    id_, since, name_bytes, url_bytes = _OCCUPANT.unpack_from(data, at)
    at += _OCCUPANT.size
    middle, end = at + name_bytes, at + name_bytes + url_bytes
    name, urls = data[at:middle].decode(), tuple(data[middle:end].decode().split())
    return Occupant(id_, name, urls, since), end


def _decode_ids(data: bytes, at: int, count: int) -> tuple[tuple[int, ...], int]:
    ids = tuple([_ID.unpack_from(data, at + _ID.size * each)[0] for each in range(count)])
    return ids, at + _ID.size * count
