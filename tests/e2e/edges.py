"""Requests of every kind, made from etcd's .proto files, with the extremes of each field."""

from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message_factory import GetMessageClass

from etcdshim.pb import election_pb2, lock_pb2, rpc_pb2

_SIGNED = (-(2**63), -1, 1, 2, 7, 600, 2**31, 2**32 + 1, 9 * 10**9, 2**63 - 1)
# Few of each, so that requests meet what others have made. None is an address.
_LONG = (3000, 3001, 70_000)
_VALUES = {
    Field.TYPE_BOOL: (True,),
    Field.TYPE_INT64: _SIGNED,
    Field.TYPE_UINT64: (1, 2**32, 2**63, 2**64 - 1),
    Field.TYPE_ENUM: (1, 1, 2, 2, 3, 77, -1, -(2**31), 2**31 - 1),
    Field.TYPE_BYTES: (b"\0", b"a", b"a\0\1", b"b", b"\xff\xff", *(b"k" * size for size in _LONG)),
    Field.TYPE_STRING: ("a", "root", '\0\n"é%s{}', *("n" * size for size in _LONG)),
}
_DEPTH_MAX = 4

METHODS = {
    f"/{service.full_name}/{method.name}": method
    for module in (rpc_pb2, lock_pb2, election_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}


def request_for(path, rng):
    request = GetMessageClass(METHODS[path].input_type)()
    _fill(request, rng, rng.choice((0.2, 0.5, 0.9)), 0)
    return request


def _fill(message, rng, share, depth):
    """Sets that share of the fields; the first one, mostly a key or a name, nearly always."""
    fields = message.DESCRIPTOR.fields
    is_choice = all(field.containing_oneof for field in fields)
    for place, field in enumerate([rng.choice(fields)] if fields and is_choice else fields):
        if rng.random() > (share if place else 0.95):
            continue
        own = getattr(message, field.name)
        is_list = hasattr(own, "extend")
        for _ in range(rng.randrange(3) if is_list else 1):
            if field.type != Field.TYPE_MESSAGE:
                value = rng.choice(_VALUES[field.type])
                own.append(value) if is_list else setattr(message, field.name, value)
            elif depth < _DEPTH_MAX:
                inner = own.add() if is_list else own
                inner.SetInParent()
                _fill(inner, rng, share, depth + 1)
