"""Requests with any values in any fields, for every unary method: etcd and Racos answer the same.

Most of them are wrong in some way, so this is about what is refused, with which code and text.
"""

import random
from collections import Counter
from pathlib import Path
from typing import Any, Final

import pytest
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from etcdshim.pb import rpc_pb2 as pb
from tests.compat.answers import without_order
from tests.compat.both_ways import both_ways
from tests.compat.endpoints import fresh_addresses
from tests.compat.pair import METHODS, Failure, is_same, plain
from tests.compat.requests import spare
from tests.compat.search import CALLS, SEED, version

pytestmark = [pytest.mark.process, pytest.mark.slow]

IS_OLD = version() < (3, 6)
DEPTH_MAX = 4
WEIGHTS: Final = {"KV": 6, "Lease": 2, "Auth": 2}
# Not asked: who may wait for others, who tells of itself, what is different by design, and after
# what nobody else is answered. An old etcd grants permissions for ranges without keys, and tells
# none of the role root.
LEFT_OUT = {"Lock", "Campaign", "Status", "Hash", "HashKV", "MemberList", "Downgrade"}
LEFT_OUT |= {"Alarm", "AuthEnable"}
LEFT_OUT |= {"RoleGrantPermission", "RoleGet"} if IS_OLD else set()
VALUES: Final[dict[int, tuple[Any, ...]]] = {
    FieldDescriptor.CPPTYPE_INT64: (0, 0, 1, 2, 3, 5, -1, 20),
    FieldDescriptor.CPPTYPE_UINT64: (0, 1, 2, 5),
    FieldDescriptor.CPPTYPE_BOOL: (False, True),
}
TEXTS = ("", "a", "b", "root", "x y")
KEYS = (b"", b"a", b"b", b"c", b"\0", b"\xff")


class Requests:
    """Random ones."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._paths = [
            path
            for path, method in METHODS.items()
            if not method.server_streaming and method.name not in LEFT_OUT
        ]
        self._weights = [WEIGHTS.get(METHODS[p].containing_service.name, 1) for p in self._paths]

    def next(self) -> tuple[str, Message]:
        (path,) = self._rng.choices(self._paths, self._weights)
        request: Any = GetMessageClass(METHODS[path].input_type)()
        self._fill(request, 0)
        if isinstance(request, pb.TxnRequest):
            spare(request)
        elif isinstance(request, pb.LeaseGrantRequest):  # of a known id, and for long
            request.ID, request.TTL = request.ID or 7, request.TTL + 600
        elif "leader" in request.DESCRIPTOR.fields_by_name and request.HasField("leader"):
            request.leader.lease = request.leader.lease or 7  # else etcd would make one
        return path, request

    def _fill(self, message: Message, depth: int) -> None:
        for field in message.DESCRIPTOR.fields:
            if self._rng.random() < (0.5 if field.containing_oneof else 0.35):
                continue
            place = getattr(message, field.name)
            if field.type == field.TYPE_MESSAGE:
                if depth == DEPTH_MAX:
                    continue
                if field.is_repeated:
                    for _ in range(self._rng.randrange(3)):
                        self._fill(place.add(), depth + 1)
                else:
                    place.SetInParent()
                    self._fill(place, depth + 1)
            elif field.is_repeated:
                place.extend(self._value(field) for _ in range(self._rng.randrange(3)))
            else:
                setattr(message, field.name, self._value(field))

    def _value(self, field: FieldDescriptor) -> Any:
        if field.type == field.TYPE_ENUM:
            known = [value.number for value in field.enum_type.values]
            # An unknown sort order ends an old etcd; an unknown permission permits nothing.
            unknown = [] if IS_OLD or field.name == "permType" else [max(known) + 1]
            return self._rng.choice((*known, *known, *known, *unknown))
        if field.type == field.TYPE_BYTES:
            return self._rng.choice(KEYS)
        if field.type == field.TYPE_STRING:
            return self._rng.choice(TEXTS)
        return self._rng.choice(VALUES[field.cpp_type])


def test_any_request_has_the_same_answer(tmp_path: Path) -> None:
    requests, seen = Requests(SEED), Counter[str]()
    with (
        fresh_addresses(tmp_path / "etcd") as (theirs, own),
        both_ways(theirs) as etcd,
        both_ways(own) as ours,
    ):
        for number in range(CALLS // 2):
            path, request = requests.next()
            answers = [each.ask(path, request) for each in (etcd, ours)]
            compared = [
                a if isinstance(a, Failure) else without_order(plain(a, 0)) for a in answers
            ]
            about = f"request {number} of seed {SEED}: {path} {request}"
            assert is_same(path, *compared), f"{about}\netcd: {compared[0]}\nours: {compared[1]}"
            seen[compared[0].text if isinstance(compared[0], Failure) else path] += 1
    assert len(seen) > 30, seen
