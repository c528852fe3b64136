"""A mark in a log's directory: lives of its replica may have granted read leases.

The next life keeps to them, whatever it grants itself (racos.core.read_leases).
"""

from racos.storage.disk import Disk

__all__ = ["LEASE_MARK_NAME", "mark_leases"]

LEASE_MARK_NAME = "read-leases"


def mark_leases(disk: Disk, *, grants: bool) -> bool:
    """Whether an earlier life may have granted leases. If this one `grants` any, the mark is
    durable on return. OSError if the disk fails."""
    owes = LEASE_MARK_NAME in disk.list()
    if grants:
        if not owes:
            disk.create(LEASE_MARK_NAME).close()
        disk.sync_directory()  # it may be there by a start that died before this line
    return owes
