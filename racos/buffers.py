"""Bytes in whatever holds them, and memory that is written before it is read."""

import ctypes

Buffer = bytes | bytearray | memoryview

_from_string_and_size = ctypes.pythonapi.PyByteArray_FromStringAndSize
_from_string_and_size.restype = ctypes.py_object
_from_string_and_size.argtypes = (ctypes.c_void_p, ctypes.c_ssize_t)
_new_bytes = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.c_ssize_t)(
    ("PyBytes_FromStringAndSize", ctypes.pythonapi)
)


def unwritten(size: int) -> bytearray:
    """`size` bytes of whatever the memory held: the caller writes them all before anyone reads.

    `bytearray(size)` writes zeros first, which of a large value costs as much as copying it.
    """
    buffer: bytearray = _from_string_and_size(None, size)
    return buffer


def unwritten_bytes(size: int) -> bytes:
    """As `unwritten`, for code in C to write to before anybody else has it."""
    buffer: bytes = _new_bytes(None, size)
    return buffer
