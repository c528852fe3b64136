"""What we take for granted of libraries, held against the libraries themselves.

What has a test beside the code that rests on it is not repeated here: fragments and digests that
never change (`erasure/test_codec.py`), snapshots, crashes and damage of the index
(`storage/test_index*.py`).
"""

import pytest
from rocksdict import Rdict, WriteBatch

from racos.mvcc.sums import entry_hash, version_hash
from racos.pb import peer_pb2 as pb
from racos.storage.index import index_options


def test_xxhash_gives_the_same_on_every_machine_and_in_every_version():
    """Sums are kept on disk, and compared between members."""
    assert version_hash(b"key", b"record") == 2709730255701191437
    assert entry_hash(b"", b"") == 0x2D06800538D394C2


def test_protobufs_that_are_joined_parse_as_one():
    """So what goes to every peer is serialized once."""
    one = pb.Frame(skips=[pb.Skip(lane=1)], beat=pb.Beat(round=5, whole=3))
    other = pb.Frame(skips=[pb.Skip(lane=2)], beat=pb.Beat(round=6), asks=[7])
    joined = pb.Frame.FromString(one.SerializeToString() + other.SerializeToString())
    assert [skip.lane for skip in joined.skips] == [1, 2]
    assert (joined.beat.round, joined.beat.whole, list(joined.asks)) == (6, 3, [7])


def test_fields_that_a_version_does_not_know_are_passed_over():
    """So members of different versions understand each other."""
    unknown = bytes([0xFA, 0x3E, 2, 1, 2])  # field 1007, two bytes
    frame = pb.Frame.FromString(unknown + pb.Frame(asks=[7]).SerializeToString())
    assert [field.name for field, _ in frame.ListFields()] == ["asks"]


def test_an_iterator_shows_the_moment_in_which_it_was_made(tmp_path):
    """Scans of the index merge it with what is not in the database yet."""
    database = Rdict(str(tmp_path), index_options())
    database[b"a"] = b"1"
    iterator = database.iter()
    database[b"a"] = b"2"
    database[b"b"] = b"2"
    database.flush()
    database.compact_range(None, None)
    iterator.seek(b"")
    assert (iterator.key(), iterator.value()) == (b"a", b"1")
    iterator.next()
    assert not iterator.valid()
    del iterator
    database.close()


def test_many_values_come_in_the_order_of_their_keys(tmp_path):
    database = Rdict(str(tmp_path), index_options())
    batch = WriteBatch(raw_mode=True)
    for name in (b"a", b"b"):
        batch.put(name, name)
    database.write(batch)
    assert database.get([b"b", b"x", b"a"]) == [b"b", None, b"a"]
    with pytest.raises(Exception, match="consumed"):
        database.write(batch)  # whoever may have to write it again keeps what was in it
    database.close()
