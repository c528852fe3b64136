"""What a file is that was given for a backup, if it is none: told before anything is checked."""

from racos.backup.pages import BadMeta, parse_meta

HEAD_BYTES = 512  # of the file, enough to tell

_PACKED = {
    b"\x1f\x8b": ("gzip", "gunzip"),
    b"BZh": ("bzip2", "bunzip2"),
    b"\xfd7zXZ\0": ("xz", "unxz"),
    b"\x28\xb5\x2f\xfd": ("zstd", "unzstd"),
    b"PK\x03\x04": ("zip", "unzip"),
}
_TAR_AT = 257


def not_a_backup(head: bytes, size: int) -> str | None:
    """Why a file of `size` bytes that begins with `head` cannot be one; None if it may be."""
    if not size:
        return "the file is empty"
    for magic, (name, program) in _PACKED.items():
        if head.startswith(magic):
            return f"the file is compressed with {name}: unpack it first (`{program}`)"
    if head[_TAR_AT:].startswith(b"ustar"):
        return "the file is a tar archive: unpack it first (`tar xf`)"
    if _is_text(head):
        return (
            f"the file is text, not a backup: it begins with {head[:40].decode(errors='replace')!r}"
        )
    try:
        meta = parse_meta(head)
    except BadMeta:
        return None  # the second page may say more
    whole = meta.pages * meta.page_bytes
    return f"the file is cut: {size} of {whole} bytes are there" if size < whole else None


def _is_text(head: bytes) -> bool:
    try:
        text = head.decode()
    except UnicodeDecodeError as error:
        text = head[: error.start].decode() if error.start > len(head) - 4 else ""
    return bool(text) and all(char.isprintable() or char in "\t\r\n\f" for char in text)
