"""Moves what is needed out of a segment whose records cannot be trusted.

The index says where each fragment is, and the descriptor what it has to be: neither needs the
record around it. So a sound fragment is kept though a byte beside it is damaged. It may be one of
the last k.
"""

from collections.abc import Generator, Iterator, Sequence

from google.protobuf.message import DecodeError

from racos.core.messages import Payload, PayRecord
from racos.erasure.verify import BadFragment, check_fragment
from racos.mvcc.command import CodedValue
from racos.node.common import Common
from racos.node.disk.reader import Fetching
from racos.node.log import entries
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.log.prefetch import Prefetch
from racos.node.log.writer import LogWriter
from racos.node.requests.batch_codec import coded_values
from racos.storage.disk import is_shortage
from racos.storage.log import Scan

_ENTRY_BYTES = 200  # what looking at an entry of the index costs, as bytes of an allowance


class Salvage:
    """One per node."""

    __slots__ = ("_catalog", "_fetching", "_prefetch", "_report", "_writer", "copied_bytes")

    def __init__(
        self, common: Common, catalog: Catalog, writer: LogWriter, fetching: Fetching
    ) -> None:
        self._catalog = catalog
        self._writer = writer
        self._fetching = fetching
        self._prefetch = Prefetch(common, catalog.reading)
        self._report = common.report
        self.copied_bytes = 0

    @property
    def waits(self) -> bool:
        """For a descriptor from the disk: no step gets further meanwhile."""
        return self._prefetch.busy

    def steps(self, scan: Scan) -> Iterator[int]:
        """The work on one segment, which reads all entries of the index; the bytes that each step
        has cost. What is damaged stays where it is, until it is healed."""
        key: bytes | None = entries.PREFIX
        while key is not None:
            named, key = self._catalog.named(key)
            yield _ENTRY_BYTES * len(named)
            here = {
                position: entry
                for position, entry in named
                if any(place.segment == scan.number for place in entry.spans())
            }
            positions = list(here)
            for behind, (position, entry) in enumerate(here.items(), 1):
                yield from self._batch(scan, position, entry, positions[behind:])

    def _batch(
        self, scan: Scan, position: int, entry: entries.Entry, following: Sequence[int]
    ) -> Iterator[int]:
        catalog = self._catalog
        round_, lane = catalog.slot(position)
        try:
            descriptor = yield from catalog.awaited(position, self._prefetch, following)
            values = coded_values(descriptor, round_, lane)
        except Unreadable, DecodeError, ValueError:
            return
        sound: dict[int, list[bytes]] = {}
        for index, places in entry.fragments.items():
            if places and places[0].segment == scan.number:
                sound[index] = yield from self._sound_parts(scan, position, index, places, values)
        now = catalog.settled(position)  # turns have passed since the index was read
        if now is None:
            return
        for index, places in entry.fragments.items():
            if now.fragments.get(index) != places or len(sound.get(index, ())) < len(places):
                sound.pop(index, None)
        if not sound and now.descriptor.segment != scan.number:
            return
        self.copied_bytes += sum(len(part) for parts in sound.values() for part in parts)
        held = sum(1 << index for index in sound)
        self._writer.append(PayRecord(lane, round_, Payload(descriptor, True, sound), held, False))

    def _sound_parts(
        self,
        scan: Scan,
        position: int,
        index: int,
        places: entries.Places,
        values: Sequence[CodedValue],
    ) -> Generator[int, None, list[bytes]]:
        """Of one fragment, value by value, up to the first that is damaged or cannot be read."""
        parts: list[bytes] = []
        for place, value in zip(places, values, strict=False):
            try:
                part = yield from self._fetching.blob(scan, place)
                check_fragment(part, value.fragment_digests[index])
            except (BadFragment, OSError) as problem:
                now = self._catalog.settled(position)
                if now and now.fragments.get(index) == places and not is_shortage(problem):
                    what = f"segment={scan.number} slot={position} fragment={index}"
                    self._report(f"log.damaged {what}: {problem}")
                    self._catalog.drop_fragment(position, index, value.index)
                break
            parts.append(part)
            yield place.length
        return parts
