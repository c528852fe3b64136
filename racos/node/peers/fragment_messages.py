"""How a member asks another one for fragments, or a descriptor, and how it is answered."""

from typing import Final, NamedTuple

from racos.buffers import Buffer

RUNS_FROM: Final = 1 << 16  # of `FragmentRequest.value_index`; no batch has so many values


class FragmentRequest(NamedTuple):
    """Please send what you have, among `want`, of one coded value, or of a run (`run_of`)."""

    number: int
    position: int
    value_index: int
    want: int  # bit set of fragments
    whole: bytes = b""  # the value's digest: cut them from it, if it is in memory
    unchecked: bool = False  # who asks checks them, and asks again if one is damaged


def run_of(value_index: int) -> range:
    """The values of a batch that it asks for. If they are several, the reply has their fragments
    joined, and unchecked: only for members that say `Hello.runs`."""
    more, first = divmod(value_index, RUNS_FROM)
    return range(first, first + more + 1)


class ParcelRequest(NamedTuple):
    """Likewise of several runs of one generation. The reply has the fragments that are there of
    all of them, joined and unchecked. Only for members that say `Hello.parcels`."""

    number: int
    positions: tuple[int, ...]
    runs: tuple[int, ...]  # one for each position: see `run_of`
    want: int

    @staticmethod
    def of_run(request: FragmentRequest) -> ParcelRequest:
        number, position, run, want, *_ = request
        return ParcelRequest(number, (position,), (run,), want)


class FragmentReply(NamedTuple):
    number: int
    fragments: dict[int, Buffer]


AboutFragments = FragmentRequest | FragmentReply


class DescriptorRequest(NamedTuple):
    """Please send the descriptor of that batch, if yours is sound."""

    position: int


class DescriptorReply(NamedTuple):
    position: int
    descriptor: bytes


AboutDescriptors = DescriptorRequest | DescriptorReply
