"""File descriptors: as many as the system gives, and who may have them.

A node that cannot open the next file of its log has to stop, so clients never get the last ones.
"""

import resource

__all__ = ["TooFew", "for_clients", "for_index", "raise_limit"]

_LIMIT_MIN = 512
_PLENTY = 16_384  # from which on the index may keep all its files open
_RESERVE = 256  # segments of the log, peers, backups
_INDEX_PARTS = 8  # one in so many is left to the index, which has hundreds of files for a GiB


class TooFew(Exception):
    """A node could not work with so few; one line says how to give it more."""


def raise_limit() -> int:
    """Take the soft limit to the hard one, which Go programs such as etcd do, too; the limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    if hard != resource.RLIM_INFINITY and hard < _LIMIT_MIN:
        raise TooFew(
            f"the limit of open files is {hard}, and at least {_LIMIT_MIN} are needed: "
            "`ulimit -Hn`, or LimitNOFILE= of a unit, raises it"
        )
    return hard


def for_index() -> int:
    """How many files the index may keep open; -1: all."""
    limit = _limit()
    return -1 if limit >= _PLENTY else limit // _INDEX_PARTS


def for_clients() -> int:
    """Clients may have descriptors below this number: the kernel gives the lowest that is free."""
    limit = _limit()
    return limit - _RESERVE - limit // _INDEX_PARTS


def _limit() -> int:
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 2**31 if soft == resource.RLIM_INFINITY else soft
