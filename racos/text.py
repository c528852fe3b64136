"""Files and their names, in the encodings that people's editors and shells choose."""

import codecs
import os


def encoding_of(data: bytes) -> str:
    """UTF-8 or UTF-16, with a byte order mark or without; the mark is no part of the text."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if b"\0" in data[:2]:
        return "utf-16-be" if data[0] == 0 else "utf-16-le"
    return "utf-8-sig"


def in_utf8(path: os.PathLike[str]) -> str | None:
    """A path for a library that knows no locale: the text whose UTF-8 is the path's bytes. None if
    there is no such text."""
    try:
        return os.fsencode(path).decode()
    except UnicodeError:
        return None
