"""Large values, rebuilt from the fragments in all directories."""

from collections.abc import Sequence

from racos.erasure.codec import BadFragment, Codec
from racos.erasure.verify import check_fragment, check_value
from racos.mvcc.command import CodedValue
from racos.salvage.survivor import Survivor

__all__ = ["Values"]


class Values:
    """Every fragment and every value is checked; what is damaged counts as not there."""

    def __init__(self, survivors: Sequence[Survivor]) -> None:
        self._survivors = survivors
        self._codecs: dict[tuple[int, int], Codec] = {}

    def load(self, value: CodedValue) -> bytes | None:
        """The value's bytes; None if there are too few fragments."""
        total = len(value.fragment_digests)
        position = value.round * total + value.lane
        have: dict[int, bytes] = {}
        for survivor in self._survivors:
            for index, data in survivor.fragments(position, value.index):
                if index in have or index >= total:
                    continue
                try:
                    check_fragment(data, value.fragment_digests[index])
                except BadFragment:
                    continue
                have[index] = data
                if (whole := self._decode(value, have, len(data))) is not None:
                    return whole
        return None

    def _decode(self, value: CodedValue, have: dict[int, bytes], size: int) -> bytes | None:
        """With whatever number of data fragments the cluster had: their size tells, or, of a short
        value, the digest."""
        for data in range(1, len(have) + 1):
            if -(-value.length // data) != size:
                continue
            try:
                whole = self._codec(data, len(value.fragment_digests)).decode(have, value.length)
                check_value(whole, value.length, value.digest)
            except BadFragment:
                continue
            return whole
        return None

    def _codec(self, data: int, total: int) -> Codec:
        if (data, total) not in self._codecs:
            self._codecs[data, total] = Codec(data, total)
        return self._codecs[data, total]
