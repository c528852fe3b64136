"""JSON to messages and back, as etcd maps them: https://protobuf.dev/programming-guides/json.

protobuf's own `json_format` reads it, but for two things: etcd ignores only fields it does not
know, and refuses what is not base64, where `json_format` would store something else than was meant.
Answers are written here, which is much quicker: etcd's have few types of fields.
"""

import binascii
import json
import re
from collections.abc import Callable
from functools import cache
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.json_format import ParseDict, ParseError
from google.protobuf.message import Message

_BASE64: Final = re.compile("[A-Za-z0-9+/]*")
_SAFE_FOR_URLS: Final = str.maketrans("-_", "+/")  # a second alphabet, taken since etcd 3.6
_DECODER: Final = json.JSONDecoder()
_encode: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode
# Written as texts, as not every reader has numbers of 64 bits.
_LONG: Final = (FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_UINT64)
_BLANKS: Final = " \t\r\n"
# What Go says of a character that Python's decoder did not expect.
_UNEXPECTED: Final = {
    "Expecting property name enclosed in double quotes": "looking for beginning of object key",
    "Expecting ':' delimiter": "after object key",
    "Expecting ',' delimiter": "after a value",
}


class BadJson(Exception):
    """A request that cannot be read; the text says why."""


def read(text: bytes, kind: type[Message]) -> bytes:
    """The message that a JSON text begins with, serialized; what follows is ignored. No text at all
    is an empty message. Raises BadJson."""
    plain = text.decode("utf-8", "replace").lstrip(_BLANKS)
    if not plain:
        return b""
    try:
        value, _ = _DECODER.raw_decode(plain)
        known = {} if value is None else _known(value, kind.DESCRIPTOR)
        return ParseDict(known, kind()).SerializeToString()
    except json.JSONDecodeError as error:
        raise BadJson(_complaint(error)) from None
    except ParseError as error:
        raise BadJson(str(error).partition("\n")[0].rstrip(".")) from None
    except RecursionError:
        raise BadJson("exceeded max depth") from None
    except ValueError as error:  # a number of thousands of digits
        raise BadJson(str(error)) from None


def write(message: bytes, kind: type[Message]) -> bytes:
    """A serialized message as JSON."""
    return _object(kind.FromString(message)).encode("utf-8", "replace")


def dump(value: Any) -> bytes:
    """JSON without blanks."""
    return _encode(value).encode("utf-8", "replace")


def _object(message: Message) -> str:
    """Made of many small pieces: no other thread runs while an encoder is at work on one."""
    members = [_writer(field)(value) for field, value in message.ListFields()]
    return f"{{{','.join(members)}}}"


@cache
def _writer(field: Any) -> Callable[[Any], str]:
    """Of a member of an object, from the field's value."""
    name, one = field.name, _value_writer(field)
    if field.is_repeated:
        return lambda values: f'"{name}":[{",".join(map(one, values))}]'
    return lambda value: f'"{name}":{one(value)}'


def _value_writer(field: Any) -> Callable[[Any], str]:
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        return _object
    if field.type == FieldDescriptor.TYPE_BYTES:
        return lambda value: f'"{binascii.b2a_base64(value, newline=False).decode()}"'
    if field.type == FieldDescriptor.TYPE_ENUM:
        names = {each.number: each.name for each in field.enum_type.values}
        return lambda value: _encode(names.get(value, value))
    return '"{}"'.format if field.type in _LONG else _encode


def _known(value: Any, kind: Any) -> dict[str, Any]:
    """What a message with this descriptor has of an object's members. Raises BadJson."""
    if not isinstance(value, dict):
        wanted = "Go value of type map[string]json.RawMessage"
        raise BadJson(f"json: cannot unmarshal {_go_kind(value)} into {wanted}")
    fields = _fields(kind)
    return {name: _checked(each, fields[name]) for name, each in value.items() if name in fields}


def _checked(value: Any, field: FieldDescriptor) -> Any:
    if isinstance(value, list) and field.is_repeated:
        return [_checked(each, field) for each in value]
    if value is None:
        return None
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        return _known(value, field.message_type)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return _base64(value)
    return value


def _base64(value: Any) -> str:
    if not isinstance(value, str):
        raise BadJson(f"json: cannot unmarshal {_go_kind(value)} into Go value of type []uint8")
    plain = value.replace("\r", "").replace("\n", "").translate(_SAFE_FOR_URLS)
    if "=" not in plain and len(plain) % 4 > 1:
        plain += "=" * (4 - len(plain) % 4)
    try:
        binascii.a2b_base64(plain, strict_mode=True)
    except ValueError:
        end = len(_BASE64.match(plain)[0])  # type: ignore[index]  # it matches anything
        if end % 4 > 1:  # padding may follow
            end += len(re.match(f"={{0,{4 - end % 4}}}", plain[end:])[0])  # type: ignore[index]
        place = end if end < len(plain) or plain.endswith("=") else end - end % 4
        raise BadJson(f"illegal base64 data at input byte {place}") from None
    return plain


@cache
def _fields(kind: Any) -> dict[str, FieldDescriptor]:
    """By both names that a field has in JSON: `range_end` and `rangeEnd`."""
    return {name: field for field in kind.fields for name in (field.name, field.json_name)}


def _go_kind(value: Any) -> str:
    """What Go calls it."""
    for kind, name in ((bool, "bool"), (str, "string"), (list, "array"), (dict, "object")):
        if isinstance(value, kind):
            return name
    return "number"


def _complaint(error: json.JSONDecodeError) -> str:
    if error.pos >= len(error.doc) or error.msg.startswith("Unterminated"):
        return "unexpected EOF"
    what = _UNEXPECTED.get(error.msg, "looking for beginning of value")
    return f"invalid character {error.doc[error.pos]!r} {what}"
