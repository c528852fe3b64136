"""Lists that clients ask for again and again, as those do that poll a prefix.

To write out the keys takes most of such a list's time, so what was written is kept. It is found by
the key and its whole record: nothing has to be told of a write, and nothing can be out of date.
"""

from collections.abc import Callable
from itertools import takewhile
from typing import Final, cast

from etcdshim.api.convert import KVS_TAG
from etcdshim.api.key_value import messages
from racos.mvcc.command import CodedValue, RangeResult
from racos.mvcc.listing import Listing
from racos.varint import SHORT

__all__ = ["RepeatedLists"]

KEPT_BYTES: Final = 8 << 20  # with more, all is forgotten
_LIST_BYTES_MAX: Final = KEPT_BYTES // 2  # a larger one would be forgotten before it comes again
_ENTRY_BYTES: Final = 300  # numbers, heads of objects, and a place in a dict


class RepeatedLists:
    __slots__ = ("_cached", "_fields", "_first_keys", "_size_bytes")

    def __init__(self, cached: Callable[[CodedValue], bytes | None]) -> None:
        self._cached = cached
        self._first_keys: set[bytes] = set()  # a list that comes once leaves nothing else
        self._fields: dict[tuple[bytes, bytes], bytes] = {}
        self._size_bytes = 0

    def note(self, result: RangeResult) -> bool:
        """Of a list that has keys: whether `first_fields` is for these. It is not for pages, which
        are read once, in passing."""
        kvs = result.kvs
        if result.more or not isinstance(kvs, Listing):
            return False
        if (first := kvs.keys[0]) not in self._first_keys:
            self._take(_ENTRY_BYTES + len(first))
            self._first_keys.add(first)
            return False
        room = _LIST_BYTES_MAX - _ENTRY_BYTES * len(kvs.keys)
        return room > 0 and 2 * kvs.size_bytes() <= room  # a long one is not gone through

    def first_fields(self, listing: Listing) -> tuple[bytes, int]:
        """As `key_value.first_fields`, of a RangeResponse."""
        found = list(map(self._fields.get, zip(listing.keys, listing.records, strict=True)))
        if not all(found):
            self._fill(listing, found)
            found = list(takewhile(bool, found))
        return b"".join(cast("list[bytes]", found)), len(found)

    def _fill(self, listing: Listing, found: list[bytes | None]) -> None:
        """Write those that are not `found`, up to the first of which `messages` makes none."""
        places = [place for place, field in enumerate(found) if field is None]
        missing, size = listing.at(places), 0
        written = iter(messages(missing.keys, missing.records, self._cached).__next__, None)
        pairs = zip(missing.keys, missing.records, strict=True)
        for place, pair, message in zip(places, pairs, written, strict=False):
            field = b"".join((KVS_TAG, SHORT[len(message)], message))
            found[place] = self._fields[pair] = field
            size += _ENTRY_BYTES + len(pair[1]) + len(pair[0]) + len(field)
        self._take(size)

    def _take(self, size_bytes: int) -> None:
        self._size_bytes += size_bytes
        if self._size_bytes > KEPT_BYTES:
            self._first_keys, self._fields, self._size_bytes = set(), {}, 0
