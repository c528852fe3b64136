"""JSON to messages and back, and a body of many objects."""

import json
import random

import pytest
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from etcdshim.gateway.mapping import BadJson, read, write
from etcdshim.gateway.methods import METHODS
from etcdshim.gateway.splitter import Splitter
from etcdshim.pb import rpc_pb2 as pb


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", pb.RangeRequest()),
        (" null", pb.RangeRequest()),
        ('{"key":"Zm9v"} what follows', pb.RangeRequest(key=b"foo")),
        ('{"key":"Zm\\r\\n9v","limit":null}', pb.RangeRequest(key=b"foo")),
        ('{"range_end":"AA==","limit":"7"}', pb.RangeRequest(range_end=b"\0", limit=7)),
        ('{"rangeEnd":"/+8=","limit":7}', pb.RangeRequest(range_end=b"\xff\xef", limit=7)),
        (
            '{"rangeEnd":"_-8","key":"_-_-"}',
            pb.RangeRequest(range_end=b"\xff\xef", key=b"\xff\xef\xfe"),
        ),
        (
            '{"sort_order":"DESCEND","sort_target":2,"new":{"of":["later"]}}',
            pb.RangeRequest(sort_order=pb.RangeRequest.DESCEND, sort_target=pb.RangeRequest.CREATE),
        ),
        (
            '{"success":[{"request_range":{"key":"Zm9v"}}],"compare":[{"version":"0"}]}',
            pb.TxnRequest(
                compare=[pb.Compare(version=0)],
                success=[pb.RequestOp(request_range=pb.RangeRequest(key=b"foo"))],
            ),
        ),
    ],
)
def test_read(text: str, message: Message) -> None:
    assert type(message).FromString(read(text.encode(), type(message))) == message


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("{", "unexpected EOF"),
        ('{"key":"Zm9v', "unexpected EOF"),
        ("x", "invalid character 'x' looking for beginning of value"),
        ("[]", "cannot unmarshal array"),
        ("5", "cannot unmarshal number"),
        ('{"key":5}', "cannot unmarshal number into Go value of type []uint8"),
        ('{"key":"hello world"}', "illegal base64 data at input byte 5"),
        ('{"key":"Zm9vY"}', "illegal base64 data at input byte 4"),
        ('{"key":"Zm9vYg="}', "illegal base64 data at input byte 7"),
        ('{"key":"Zm9vYg==Zg=="}', "illegal base64 data at input byte 8"),
        ('{"limit":"x"}', "limit"),
        ('{"limit":1.5}', "limit"),
        ('{"limit":9223372036854775808}', "limit"),
        ('{"limit":' + "9" * 5000 + "}", "digits"),
        ('{"sort_order":"UP"}', "UP"),
        ('{"serializable":"true"}', "serializable"),
        ('{"new":' + "[" * 100_000, "exceeded max depth"),
    ],
)
def test_what_cannot_be_read(text: str, why: str) -> None:
    with pytest.raises(BadJson) as caught:
        read(text.encode(), pb.RangeRequest)
    assert why in str(caught.value)
    assert "\n" not in str(caught.value)


def test_text_that_is_not_unicode() -> None:
    with pytest.raises(BadJson):
        read(b'{"name":"\\ud800"}', pb.AuthUserGetRequest)
    read(b'{"name":"\xff"}', pb.AuthUserGetRequest)


def test_nested_too_deeply() -> None:
    nested: dict[str, object] = {}
    for _ in range(150):
        nested = {"success": [{"request_txn": nested}]}
    with pytest.raises(BadJson):
        read(json.dumps(nested).encode(), pb.TxnRequest)


def test_write() -> None:
    message = pb.RangeResponse(
        header=pb.ResponseHeader(member_id=2**64 - 1, revision=5),
        kvs=[pb.RangeResponse().kvs.add(key=b"\xff\xef", lease=-1)],
        more=True,
    )
    assert write(message.SerializeToString(), pb.RangeResponse) == (
        b'{"header":{"member_id":"18446744073709551615","revision":"5"},'
        b'"kvs":[{"key":"/+8=","lease":"-1"}],"more":true}'
    )
    members = pb.MemberListResponse(members=[pb.Member(ID=1, name="é", peerURLs=["u"])])
    assert write(members.SerializeToString(), pb.MemberListResponse).decode() == (
        '{"members":[{"ID":"1","name":"é","peerURLs":["u"]}]}'
    )


def filled(message, chance, depth=0):
    for field in message.DESCRIPTOR.fields:
        for _ in range(chance.randint(0, 3 if depth < 4 else 0)):
            present = getattr(message, field.name)
            if field.type == field.TYPE_MESSAGE:
                filled(present.add() if field.is_repeated else present, chance, depth + 1)
                continue
            value = chance.choice(
                {
                    field.TYPE_BYTES: [b"", chance.randbytes(chance.randint(1, 99))],
                    field.TYPE_STRING: ["", 'a "b" {c}\\ \n\0 é \u2028 \U0001f600'],
                    field.TYPE_BOOL: [False, True],
                    field.TYPE_ENUM: [0, 1, 99],
                    field.TYPE_INT64: [0, -(2**63), 7],
                    field.TYPE_UINT64: [0, 2**64 - 1],
                    field.TYPE_UINT32: [0, 2**32 - 1],
                }[field.type]
            )
            present.append(value) if field.is_repeated else setattr(message, field.name, value)
    return message


@pytest.mark.parametrize("path", METHODS)
def test_answers_are_written_as_protobuf_would(path):
    kind, chance = METHODS[path].response, random.Random(path)
    for _ in range(30):
        message = filled(kind(), chance)
        fields = MessageToDict(message, preserving_proto_field_name=True)
        expected = json.dumps(fields, separators=(",", ":"), ensure_ascii=False)
        assert write(message.SerializeToString(), kind).decode() == expected


def test_every_method_has_a_path() -> None:
    services = pb.DESCRIPTOR.services_by_name.values()
    known = {method.path for method in METHODS.values()}
    missing = {
        f"{service.name}.{method.name}"
        for service in services
        for method in service.methods
        if f"/{service.full_name}/{method.name}" not in known
    }
    assert missing == {"KV.RangeStream"}  # which etcd's gateway does not have either


def test_objects_cut_anywhere() -> None:
    objects = [{}, {"a": [1, {"b": "}]{["}]}, {'"\\': '\\"}'}, {'"': "}"}, {"c": None}]
    text = b"\r\n ".join(json.dumps(each).encode() for each in objects) + b"\n"
    chance = random.Random(1)
    for _ in range(200):
        splitter, found, start = Splitter(100), [], 0
        while start < len(text):
            end = start + chance.randint(1, 9)
            splitter.feed(text[start:end])
            start = end
            while (one := splitter.next_object()) is not None:
                found.append(json.loads(one))
        assert found == objects
        assert splitter.is_empty


def test_what_is_no_object_or_too_large() -> None:
    for text in (b"[]", b"}", b"5", b'{"a":"' + bytes(100)):
        splitter = Splitter(100)
        splitter.feed(b"{}" + text)
        assert splitter.next_object() == b"{}"
        with pytest.raises(BadJson):
            splitter.next_object()
