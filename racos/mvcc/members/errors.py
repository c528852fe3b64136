"""Why a change of the members is refused."""

from racos.mvcc.errors import StoreError


class MemberError(StoreError):
    """The members do not allow the change."""


class MemberNotFound(MemberError):
    """No member has this id, or not any more."""


class MemberExists(MemberError):
    """A member has this id, or had it."""


class PeerUrlsExist(MemberError):
    """Another member is reached there."""


class TooFewMembers(MemberError):
    """The members that stay could not decide anything."""


class HasVote(MemberError):
    """Only a member without a vote can be given one."""


class TooManyFollowers(MemberError):
    """As many members without a vote as there can be."""


class NoVacancy(MemberError):
    """Every position has its member."""
