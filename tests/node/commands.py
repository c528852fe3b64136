"""Hypothesis strategies for commands of the state machine."""

from hypothesis import strategies as st

from racos.mvcc.auth.commands import (
    Accounts,
    AuthSwitch,
    Caller,
    Permission,
    RoleAdd,
    RoleDelete,
    RoleGrant,
    RoleRevoke,
    TokenKey,
    User,
    UserAdd,
    UserDelete,
    UserGrant,
    UserPassword,
    UserRevoke,
)
from racos.mvcc.command import (
    ByUser,
    Command,
    Compact,
    Compare,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Load,
    Operation,
    Put,
    Range,
    Txn,
)
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberRemove,
    MembersFound,
    MemberUpdate,
    Occupant,
)

keys = st.binary(min_size=1, max_size=6)
values = st.binary(max_size=40)
numbers = st.integers(0, 2**62)

puts = st.builds(Put, keys, values, st.integers(0, 5), st.booleans(), st.booleans(), st.booleans())
deletes = st.builds(DeleteRange, keys, st.binary(max_size=3), st.booleans())
ranges = st.builds(
    Range,
    keys,
    st.binary(max_size=3),
    st.integers(-1, 9),
    st.integers(-1, 9),
    st.integers(0, 2),
    st.integers(0, 4),
    st.booleans(),
    st.booleans(),
    st.booleans(),
    numbers,
    numbers,
    numbers,
    numbers,
)
compares = st.one_of(
    st.builds(Compare, st.integers(0, 3), st.sampled_from([0, 1, 2, 4]), keys, numbers),
    st.builds(Compare, st.integers(0, 3), st.just(3), keys, values, st.binary(max_size=2)),
)


def _txns(children: st.SearchStrategy[Operation]) -> st.SearchStrategy[Txn]:
    branch = st.lists(children, max_size=3).map(tuple)
    return st.builds(Txn, st.lists(compares, max_size=3).map(tuple), branch, branch)


operations: st.SearchStrategy[Operation] = st.recursive(
    st.one_of(puts, deletes, ranges), _txns, max_leaves=6
)
txns = _txns(operations)
lease_ids = st.integers(-(2**63), 2**63 - 1)
leases: st.SearchStrategy[Command] = st.one_of(
    st.builds(LeaseGrant, lease_ids, numbers),
    st.builds(LeaseRevoke, lease_ids),
    st.builds(LeaseRenew, st.lists(lease_ids, max_size=3).map(tuple)),
    st.builds(LeaseExpire, lease_ids, numbers),
)
names = st.text(max_size=4)
kinds = st.integers(0, 2)
users = st.builds(User, st.just(0), values, st.booleans(), st.lists(names, max_size=2).map(tuple))
permissions = st.lists(st.builds(Permission, kinds, keys, values), max_size=2).map(tuple)
accounts = st.builds(
    Accounts,
    st.booleans(),
    numbers,
    st.lists(st.tuples(names, users), max_size=2).map(tuple),
    st.lists(st.tuples(names, permissions), max_size=2).map(tuple),
)
changes: st.SearchStrategy[Command] = st.one_of(
    st.builds(AuthSwitch, st.booleans()),
    st.builds(TokenKey, values),
    st.builds(UserAdd, names, values, st.booleans()),
    st.builds(UserDelete, names),
    st.builds(UserPassword, names, values),
    st.builds(UserGrant, names, names),
    st.builds(UserRevoke, names, names),
    st.builds(RoleAdd, names),
    st.builds(RoleDelete, names),
    st.builds(RoleGrant, names, kinds, keys, values),
    st.builds(RoleRevoke, names, keys, values),
)
members = st.integers(0, 2**64 - 1)
urls = st.lists(names, max_size=2).map(tuple)
occupants = st.builds(Occupant, members, names, urls, st.just(0))
member_changes: st.SearchStrategy[Command] = st.one_of(
    st.lists(occupants, max_size=3).map(tuple).map(MembersFound),
    st.builds(MemberAdd, members, urls),
    st.builds(MemberRemove, members),
    st.builds(MemberUpdate, members, names, urls),
)
unsigned = st.one_of(
    puts, deletes, txns, st.builds(Compact, numbers, st.booleans()), leases, changes, member_changes
)
commands: st.SearchStrategy[Command] = st.one_of(
    unsigned,
    st.builds(ByUser, unsigned, st.builds(Caller, names, numbers)),
    accounts.map(lambda each: Load(accounts=each)),
)
