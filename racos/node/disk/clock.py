"""How right this machine's clock is, as its kernel has it from whoever sets it (chrony, ntpd)."""

import ctypes
import struct
from typing import Final

from racos.mvcc.timeline import UNKNOWN

_TIMEX_BYTES: Final = 256  # more than `struct timex` has anywhere
_UP_TO_STATUS: Final = struct.Struct("@Illlli")  # modes, offset, freq, maxerror, esterror, status
_UNSYNCHRONISED: Final = 0x40
_MICROSECOND: Final = 1e-6


def clock_error() -> float:
    """By how many seconds it may be wrong at most; UNKNOWN if nobody sets it."""
    timex = ctypes.create_string_buffer(_TIMEX_BYTES)  # all zero: it only asks
    try:
        answer = ctypes.CDLL(None, use_errno=True).adjtimex(timex)
    except AttributeError, OSError:  # no such call here
        return UNKNOWN
    _, _, _, error, _, status = _UP_TO_STATUS.unpack_from(timex)
    if answer < 0 or status & _UNSYNCHRONISED:
        return UNKNOWN
    return float(error) * _MICROSECOND
