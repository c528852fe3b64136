"""Large values encoded and rebuilt where they lie, by the ISA-L that pyeclib has loaded.

pyeclib copies a value into fragments with headers, and these into bytes objects: of a value of
1 MiB that is nine tenths of the time. This asks the same library for the same parity (ISA-L's
`ec_encode_data` with its first Cauchy matrix, as liberasurecode's isa_l_rs_cauchy does) without
the copies.
"""

import ctypes
import struct
from collections.abc import Mapping, Sequence

from racos.buffers import Buffer, unwritten, unwritten_bytes

# As the wheels of pyeclib name the copy they carry, and as distributions do.
_NAMES = ("libisal-pyeclib.so.2", "libisal.so.2")
_TABLE_BYTES = 32  # of each element of the matrix
# Room for Python's Py_buffer: eleven fields, of which the address is the first.
_Exported = ctypes.c_void_p * 11
_export = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int)(
    ("PyObject_GetBuffer", ctypes.pythonapi)
)
_release = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyBuffer_Release", ctypes.pythonapi))
# Not ctypes.memmove, which gives way to other threads: see `_loaded`.
_copy = ctypes.PYFUNCTYPE(None, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)(
    ("memcpy", ctypes.pythonapi)
)


class DirectEncoder:
    """Encodes as RS(data, total), 1 < data < total.

    Raises OSError or AttributeError where there is no ISA-L, or one without these functions.
    """

    __slots__ = ("_data", "_encode", "_library", "_matrix", "_parity", "_rebuilding", "_tables")

    def __init__(self, data: int, total: int) -> None:
        library = _loaded()
        self._data = data
        self._parity = total - data
        matrix = (ctypes.c_ubyte * (total * data))()
        library.gf_gen_cauchy1_matrix(matrix, total, data)
        self._library = library
        self._matrix = bytes(matrix)  # a row of `data` bytes for each fragment
        # The first `data` rows are the value itself.
        self._tables = self._tables_of(self._matrix[data * data :])
        # Tables by the fragments that are there and those that are not: some thousand at most.
        self._rebuilding: dict[tuple[int, ...], ctypes.Array[ctypes.c_ubyte]] = {}
        self._encode = library.ec_encode_data
        self._encode.restype = None
        number, pointer = ctypes.c_int, ctypes.c_void_p
        self._encode.argtypes = (number, number, number, pointer, pointer, pointer)

    def encode(self, value: bytes) -> list[Buffer]:
        """All fragments of a value that is not empty; those of data are views of it."""
        size = -(-len(value) // self._data)
        full = len(value) // size
        view, begin = memoryview(value), _address(value)
        # Parts that end in padding, or are nothing else, do not lie in the value.
        padded = [_padded(view[at * size :], size) for at in range(full, self._data)]
        addresses = [begin + at * size for at in range(full)] + [_address(part) for part in padded]
        parts = [view[at * size : (at + 1) * size] for at in range(full)]
        return [*parts, *padded, *self._multiply(self._tables, self._parity, addresses, size)]

    def rebuild(self, fragments: Mapping[int, Buffer], missing: Sequence[int]) -> list[memoryview]:
        """The missing fragments from any `data` others, which all have the same size."""
        sources = sorted(fragments)[: self._data]
        given = [_contiguous(fragments[index]) for index in sources]
        tables = self._tables_from(sources, missing)
        addresses = [_address(fragment) for fragment in given]
        return self._multiply(tables, len(missing), addresses, len(given[0]))

    def decode(self, fragments: Mapping[int, Buffer], length: int) -> bytes:
        """The value from any `data` of its fragments. Each part is copied, or rebuilt, straight to
        its place."""
        size = -(-length // self._data)
        sources = sorted(fragments)[: self._data]
        given = [_contiguous(fragments[index]) for index in sources]
        if list(map(len, given)) != [size] * self._data:  # nothing below would notice
            raise ValueError(f"need {self._data} fragments of {size} bytes")
        addresses = [_address(fragment) for fragment in given]
        value = unwritten_bytes(length)
        begin = _address(value)
        for index, at in enumerate(range(0, length, size)):
            count = min(size, length - at)  # without the padding
            if index in sources:
                _copy(begin + at, addresses[sources.index(index)], count)
            else:
                tables, place = self._tables_from(sources, [index]), _pointers([begin + at])
                self._encode(count, self._data, 1, tables, _pointers(addresses), place)
        return value

    def _tables_from(
        self, sources: Sequence[int], missing: Sequence[int]
    ) -> ctypes.Array[ctypes.c_ubyte]:
        case = (*sources, *missing)
        tables = self._rebuilding.get(case)
        if tables is None:
            tables = self._rebuilding[case] = self._tables_of(self._rows(sources, missing))
        return tables

    def _rows(self, sources: Sequence[int], missing: Sequence[int]) -> bytes:
        """What to multiply the fragments `sources` with to get the missing ones."""
        data, matrix = self._data, self._matrix
        known = b"".join(matrix[index * data : (index + 1) * data] for index in sources)
        inverse = (ctypes.c_ubyte * len(known))()
        # It writes into the first one, too. Any rows of a Cauchy matrix can be inverted.
        self._library.gf_invert_matrix(ctypes.create_string_buffer(known), inverse, data)
        multiply = self._library.gf_mul
        rows = bytearray()
        for index in missing:
            row = matrix[index * data : (index + 1) * data]
            for column in range(data):
                element = 0
                for at, factor in enumerate(row):
                    element ^= multiply(factor, inverse[at * data + column]) & 0xFF
                rows.append(element)
        return bytes(rows)

    def _tables_of(self, rows: bytes) -> ctypes.Array[ctypes.c_ubyte]:
        tables = (ctypes.c_ubyte * (_TABLE_BYTES * len(rows)))()
        self._library.ec_init_tables(self._data, len(rows) // self._data, rows, tables)
        return tables

    def _multiply(
        self, tables: ctypes.Array[ctypes.c_ubyte], count: int, parts: Sequence[int], size: int
    ) -> list[memoryview]:
        """`count` fragments of the parts at these addresses."""
        room = unwritten(size * count)
        begin = _address(room)
        places = range(begin, begin + len(room), size)
        self._encode(size, self._data, count, tables, _pointers(parts), _pointers(places))
        view = memoryview(room).toreadonly()
        return [view[at : at + size] for at in range(0, len(room), size)]


def _loaded() -> ctypes.PyDLL:
    """The library: what pyeclib has loaded is found by its name alone.

    PyDLL, because a call is too short for giving way to other threads.
    """
    for name in _NAMES:
        try:
            return ctypes.PyDLL(name)
        except OSError:
            continue
    raise OSError(f"none of {', '.join(_NAMES)} can be loaded")


def _padded(end: memoryview, size: int) -> bytes:
    return b"".join((end, bytes(size - len(end))))


def _contiguous(data: Buffer) -> Buffer:
    return bytes(data) if isinstance(data, memoryview) and not data.c_contiguous else data


def _address(data: Buffer) -> int:
    """Where it lies, as long as the caller keeps it."""
    address: int
    if isinstance(data, bytearray):
        address = ctypes.addressof(ctypes.c_char.from_buffer(data))
    elif isinstance(data, memoryview):  # ctypes itself tells that only if it can be written to
        exported = _Exported()
        _export(data, exported, 0)
        address = exported[0] or 0
        _release(exported)
    else:
        address = struct.unpack("P", ctypes.c_char_p(data))[0]
    return address


def _pointers(addresses: Sequence[int]) -> bytes:
    return struct.pack("P" * len(addresses), *addresses)
