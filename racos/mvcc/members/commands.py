"""The members by position, and the commands that change them.

A position is a lane of the agreement (docs/protocol.md). Their number, and with it every quorum,
stays as it was when the cluster began; a position without a member counts as one that is down.
"""

from typing import NamedTuple


class Occupant(NamedTuple):
    """The member at a position."""

    id: int  # u64, above 0; no other member ever has it
    name: str  # empty until it has begun
    peer_urls: tuple[str, ...]
    since: int = 0  # the change of the members that gave it these URLs


class Follower(NamedTuple):
    """A member without a vote: it has the state, and takes part in no decision."""

    occupant: Occupant
    wants_vote: bool  # it gets one when it has caught up, as `racos.mvcc.members.regrouping` says
    leaves: bool = False  # it had a vote, and goes when the others have all that it holds


class MembersFound(NamedTuple):
    """Those with whom the cluster began, by position, unless the table has them already. Until the
    first change nothing is written of them: every member knows them from its flags."""

    members: tuple[Occupant, ...]


class MemberAdd(NamedTuple):
    """A new member for a position that has none."""

    id: int
    peer_urls: tuple[str, ...]


class MemberRemove(NamedTuple):
    """The member leaves for good; its position has none then."""

    id: int


class MemberJoin(NamedTuple):
    """A new member without a vote, where every position has its member."""

    id: int
    peer_urls: tuple[str, ...]
    wants_vote: bool


class MemberPromote(NamedTuple):
    """A member without a vote wants one."""

    id: int


class MemberLeave(NamedTuple):
    """The member leaves for good: at once, or as soon as the others can do without it and have all
    that it holds."""

    id: int
    # It may be the last with a vote, if another waits for one. Earlier versions refuse that, and
    # their logs have to come to the same when they are replayed.
    hands_over: bool = False


class MembersSettled(NamedTuple):
    """Everything is coded for the present number of voters: who waits to leave has left."""

    since: int  # acts only if that is `Members.recoding`


class MemberUpdate(NamedTuple):
    """Another name, or other addresses; what is empty stays."""

    id: int
    name: str = ""
    peer_urls: tuple[str, ...] = ()


MemberCommand = (
    MembersFound
    | MemberAdd
    | MemberRemove
    | MemberUpdate
    | MemberJoin
    | MemberPromote
    | MemberLeave
    | MembersSettled
)
