"""Records that promise nothing and that nobody waits for: the next sync takes them along.

Fragments that were healed or moved, descriptors that came with another's state, and the reservation
written once more.
"""

from collections.abc import Callable

from racos.core.messages import PayRecord, ReserveRecord
from racos.node.log import records
from racos.node.log.catalog import Catalog
from racos.node.log.records import values_per_fragment
from racos.node.log.retention import Retention
from racos.storage.log import Appended, Log, Place


class LogWriter:
    """`logged` is called when there is something to sync, without hurry."""

    __slots__ = ("_catalog", "_log", "_retention", "logged")

    def __init__(
        self,
        log: Log,
        catalog: Catalog,
        retention: Retention,
        logged: Callable[[], None] = lambda: None,
    ) -> None:
        self._log = log
        self._catalog = catalog
        self._retention = retention
        self.logged = logged

    def append(self, record: PayRecord) -> int:
        """Keep fragments; the log's sequence."""
        appended = self._append(record)
        self._catalog.add(record, appended.blobs, values_per_fragment(record))
        return appended.sequence

    def append_descriptor(self, record: PayRecord) -> Place:
        """Keep a descriptor that the catalog is told of by others; where it is."""
        return self._append(record).blobs[0]

    def _append(self, record: PayRecord) -> Appended:
        kind, header, blobs = records.encode_kept(record)
        appended = self._log.append(kind, header, blobs)
        self.logged()
        return appended

    def reserve_again(self) -> int:
        """Write the reservation down once more, behind what is to go; the log's sequence."""
        record = ReserveRecord(self._retention.reserved)
        kind, header, blobs = records.encode(record)
        appended = self._log.append(kind, header, blobs)
        self._retention.note(record, appended.header.segment, appended.sequence)
        self.logged()
        return appended.sequence
