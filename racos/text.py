"""Files that people write, in the encodings that their editors and shells choose."""

from __future__ import annotations

import codecs


def encoding_of(data: bytes) -> str:
    """UTF-8 or UTF-16, with a byte order mark or without; the mark is no part of the text."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if b"\0" in data[:2]:
        return "utf-16-be" if data[0] == 0 else "utf-16-le"
    return "utf-8-sig"
