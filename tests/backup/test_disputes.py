"""Requests in etcd's log of which only that etcd knows what they came to."""

import pytest

from racos.backup import contents
from racos.mvcc.command import Range
from racos.pb import backup_pb2 as pb
from tests.backup.etcd_member import buckets, log, make, request
from tests.backup.files import facts_of
from tests.backup.test_takeover import refusal, taken

USERS = [
    {"auth_user_add": {"name": "root", "hashedPassword": "eA=="}},
    {"auth_user_grant_role": {"user": "root", "role": "root"}},
    {"auth_user_add": {"name": "ann", "hashedPassword": "eA=="}},
    {"auth_role_add": {"name": "r"}},
    {"auth_role_grant_permission": {"name": "r", "perm": {"key": b"hers", "permType": "WRITE"}}},
    {"auth_user_grant_role": {"user": "ann", "role": "r"}},
    {"lease_grant": {"ID": 7, "TTL": 9}},
    {"auth_enable": {}},
]
FULL = {"alarm": {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"}}
ROOM = {"alarm": {"action": "DEACTIVATE", "memberID": 1, "alarm": "NOSPACE"}}


def by(user, revision=7, **asked):
    return {"header": {"username": user, "auth_revision": revision}, **asked}


def putting(key, **more):
    return {"success": [{"request_put": {"key": key, **more}}]}


def nested(txn):
    return {"success": [{"request_txn": txn}]}


def otherwise(txn):
    return {"failure": txn["success"]}


def entries(asked):
    return [request(index, **each) for index, each in enumerate(asked, 2)]


def why(data_dir, asked, database=None):
    make(data_dir, database or buckets(1), log([pb.Entry(index=1), *entries(asked)])[0])
    told = refusal(data_dir)
    assert f"start the same etcd on {data_dir} once more" in told
    return told


LEASED = by("root", txn=nested(putting(b"his", lease=7)))
DISPUTED = {
    "nested": [by("ann", txn=nested(putting(b"his")))],
    "the previous value": [by("ann", txn=putting(b"hers", prev_kv=True))],
    "a shared lease": [LEASED, by("ann", txn=putting(b"hers", lease=7))],
    "a revocation with an old token": [by("ann", 6, lease_revoke={"ID": 7})],
    "a deletion under an alarm": [FULL, by("ann", delete_range={"key": b"old"})],
    "a revocation under an alarm": [LEASED, FULL, by("ann", lease_revoke={"ID": 7})],
    "a role under an alarm": [FULL, by("ann", auth_role_add={"name": "more"})],
}
AGREED = {
    "nested": ([by("ann", txn=nested(putting(b"hers")))], b"hers old"),
    "a lease of her own": ([by("ann", txn=putting(b"hers", lease=7))], b"hers old"),
    "plainly not hers": ([by("ann", txn=putting(b"his", lease=7))], b"old"),
    "nor in the other branch": ([by("ann", txn=otherwise(putting(b"his")))], b"old"),
    "nor to compare": ([by("ann", txn=putting(b"hers") | {"compare": [{"key": b"his"}]})], b"old"),
    "a shared lease in a put": ([LEASED, by("ann", put={"key": b"hers", "lease": 7})], b"his old"),
    "a revocation": ([LEASED, by("root", lease_revoke={"ID": 7})], b"old"),
    "puts under an alarm": ([FULL, by("ann", txn=putting(b"his"))], b"old"),
    "a deletion under an alarm": ([FULL, by("root", delete_range={"key": b"old"})], b""),
    "after an alarm": ([FULL, ROOM, by("ann", delete_range={"key": b"old"}), LEASED], b"his old"),
    "nobody is asked any more": (
        [by("root", auth_disable={}), {"txn": nested(putting(b"his"))}],
        b"his old",
    ),
}


@pytest.mark.parametrize("name", DISPUTED)
def test_what_earlier_releases_permit(name, tmp_path):
    assert "permissions of user 'ann'" in why(tmp_path, USERS + DISPUTED[name])


@pytest.mark.parametrize("name", AGREED)
def test_what_all_releases_agree_on_is_taken_over(name, tmp_path):
    asked, keys = AGREED[name]
    _, store = taken(tmp_path, entries(USERS + asked))
    assert [kv.key for kv in store.range(Range(b"a", b"z")).kvs] == keys.split()


@pytest.mark.parametrize(
    "asked",
    [
        [by("ann", txn=otherwise(putting(b"hers", lease=7)))],
        [FULL, by("ann", lease_revoke={"ID": 7})],
    ],
)
def test_users_and_leased_keys_that_are_in_the_database(asked, tmp_path):
    facts = facts_of(taken(tmp_path / "before", entries(USERS))[1])
    his = pb.KeyValue(key=b"his", create_revision=2, mod_revision=2, version=1, lease=7)
    database = {name: list(contents.entries(name, facts)) for name in contents.BUCKETS}
    database[b"key"] = [(contents.revision_key(2, 0, False), his.SerializeToString())]
    assert "permissions of user 'ann'" in why(tmp_path / "now", asked, database)


def test_nested_puts_into_a_full_store(tmp_path):
    alarm = pb.AlarmMember(member=1, alarm=1).SerializeToString()
    database = {b"alarm": [(alarm, b"")]} | buckets(1)
    assert "NOSPACE" in why(tmp_path, [{"txn": nested(putting(b"k"))}], database)


def test_a_permission_from_the_empty_key_on(tmp_path):
    database = {b"cluster": [(b"clusterVersion", b"3.5.0")]} | buckets(1)
    grant = {"auth_role_grant_permission": {"name": "r", "perm": {"range_end": b"\0"}}}
    assert "invalid permission" in why(tmp_path, [*USERS[:-1], grant], database)
