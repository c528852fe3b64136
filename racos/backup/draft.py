"""Where a member's first files are made, and how they get their places.

The draft is inside the data directory, as that may be a mounted volume or a link, which nothing can
be renamed to. The identity moves last: without it, a directory with a draft is not a member's yet.
"""

import os
import shutil
from pathlib import Path
from typing import Final

from racos.node.disk.datadir import LOG_FOLDER
from racos.paths import exists
from racos.storage.disk import OsDisk
from racos.storage.identity import IDENTITY_NAME

__all__ = ["DRAFT", "install", "is_unfinished"]

DRAFT: Final = "restoring"


def install(data_dir: Path, *others: str) -> None:
    """Move log, identity and `others` out of a complete draft, as far as they are still there."""
    draft = data_dir / DRAFT
    for name in (LOG_FOLDER, *others, IDENTITY_NAME):
        if exists(draft / name):
            os.rename(draft / name, data_dir / name)
            OsDisk(data_dir).sync_directory()
    shutil.rmtree(draft, ignore_errors=True)


def is_unfinished(data_dir: Path) -> bool:
    """Whether a member's files were begun there, and do not all have their places."""
    return exists(data_dir / DRAFT) and not exists(data_dir / IDENTITY_NAME)
