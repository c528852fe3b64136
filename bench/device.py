"""Bytes that the block device under a directory has been sent, by anybody."""

import os
from pathlib import Path
from typing import Final

_SECTORS_WRITTEN: Final = 6  # its place in the device's statistics
_SECTOR_BYTES: Final = 512  # whatever the device's own are


def written_to(directory: Path) -> int | None:
    """None if the file system names no device."""
    try:
        device = directory.stat().st_dev
        fields = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    except OSError:
        return None
    return int(fields.split()[_SECTORS_WRITTEN]) * _SECTOR_BYTES
