"""Changes of the members as they travel in a batch."""

from racos.mvcc.members.commands import (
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
from racos.pb import batch_pb2 as pb


def encode_member(target: pb.Command, command: MemberCommand) -> None:
    if isinstance(command, MembersFound):
        target.members_found.SetInParent()
        for id_, name, urls, _ in command.members:
            target.members_found.members.add(id=id_, name=name, peer_urls=urls)
    elif isinstance(command, MemberAdd):
        target.member_add.SetInParent()
        target.member_add.id = command.id
        target.member_add.peer_urls.extend(command.peer_urls)
    elif isinstance(command, MemberRemove):
        target.member_remove.SetInParent()
        target.member_remove.id = command.id
    elif isinstance(command, MemberJoin):
        target.member_join.SetInParent()
        target.member_join.id, target.member_join.wants_vote = command.id, command.wants_vote
        target.member_join.peer_urls.extend(command.peer_urls)
    elif isinstance(command, MemberPromote):
        target.member_promote.SetInParent()
        target.member_promote.id = command.id
    elif isinstance(command, MemberLeave):
        target.member_leave.SetInParent()
        target.member_leave.id, target.member_leave.hands_over = command
    elif isinstance(command, MembersSettled):
        target.members_settled.SetInParent()
        target.members_settled.since = command.since
    else:
        target.member_update.SetInParent()
        target.member_update.id, target.member_update.name = command.id, command.name
        target.member_update.peer_urls.extend(command.peer_urls)


def decode_member(command: pb.Command, kind: str | None) -> MemberCommand | None:
    """None if the command is of another kind."""
    match kind:
        case "members_found":
            found = command.members_found.members
            return MembersFound(tuple([Occupant(m.id, m.name, tuple(m.peer_urls)) for m in found]))
        case "member_add":
            return MemberAdd(command.member_add.id, tuple(command.member_add.peer_urls))
        case "member_remove":
            return MemberRemove(command.member_remove.id)
        case "member_join":
            join = command.member_join
            return MemberJoin(join.id, tuple(join.peer_urls), join.wants_vote)
        case "member_promote":
            return MemberPromote(command.member_promote.id)
        case "member_leave":
            return MemberLeave(command.member_leave.id, command.member_leave.hands_over)
        case "members_settled":
            return MembersSettled(command.members_settled.since)
        case "member_update":
            update = command.member_update
            return MemberUpdate(update.id, update.name, tuple(update.peer_urls))
    return None
