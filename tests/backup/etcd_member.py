"""An etcd's data directory as small as it can be: a database and a log."""

from collections.abc import Iterable, Sequence
from pathlib import Path

from crc32c import crc32c

from etcdshim.pb import raft_pb2 as raft
from etcdshim.pb import rpc_pb2
from racos.backup.contents import revision_key
from racos.backup.pages import PAGE_BYTES, pack_meta, parse_meta
from racos.pb import backup_pb2 as pb
from tests.backup.files import Buckets, save, written

ENTRY, STATE, CHECKSUM = 2, 3, 4
MEMBER = 0x1234


def frame(kind: int, data: bytes, checksum: int) -> bytes:
    record = pb.Record(type=kind, crc=checksum, data=data).SerializeToString()
    padding = -len(record) % 8
    length = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return length.to_bytes(8, "little") + record + bytes(padding)


def log(entries: Iterable[pb.Entry], committed: int = 0, before: int = 0) -> tuple[bytes, int]:
    """The bytes of a file without zeros at its end, and its checksum."""
    checksum = before
    data = [frame(CHECKSUM, b"", before)]
    records = [(ENTRY, entry.SerializeToString()) for entry in entries]
    if committed:
        records.append((STATE, pb.HardState(term=1, commit=committed).SerializeToString()))
    for kind, body in records:
        checksum = crc32c(body, checksum)
        data.append(frame(kind, body, checksum))
    return b"".join(data), checksum


def request(index: int, **fields: object) -> pb.Entry:
    """An entry that asks for something, by the name of its field."""
    data = raft.InternalRaftRequest(**fields).SerializeToString()  # type: ignore[arg-type]
    return pb.Entry(term=1, index=index, data=data)


def put(index: int, key: bytes, value: bytes = b"log") -> pb.Entry:
    return request(index, put=rpc_pb2.PutRequest(key=key, value=value))


def buckets(
    applied: int, members: Sequence[int] = (MEMBER,)
) -> dict[bytes, list[tuple[bytes, bytes]]]:
    """Of a database with one key, at revision 2."""
    kv = pb.KeyValue(key=b"old", value=b"db", create_revision=2, mod_revision=2, version=1)
    return {
        b"key": [(revision_key(2, 0, False), kv.SerializeToString())],
        b"members": [(b"%x" % member, b"{}") for member in members],
        b"meta": [(b"consistent_index", applied.to_bytes(8, "big"))],
    }


def make(data_dir: Path, database: Buckets, data: bytes) -> None:
    """A data directory with one file of log that begins with the first entry."""
    for name in ("snap", "wal"):
        (data_dir / "member" / name).mkdir(parents=True)
    save(data_dir / "member" / "snap" / "db", written(database))
    save(data_dir / "member" / "wal" / f"{0:016x}-{0:016x}.wal", data + bytes(5000))


def use(data_dir: Path, data: bytes) -> None:
    """An etcd ran there: its log is this now, and it wrote to its database."""
    with (data_dir / "member" / "snap" / "db").open("r+b") as database:
        meta = parse_meta(database.read(PAGE_BYTES))
        database.seek(PAGE_BYTES)
        database.write(pack_meta(1, meta._replace(transaction=meta.transaction + 1)))
    (path,) = (data_dir / "member" / "wal").iterdir()
    save(path, data)
