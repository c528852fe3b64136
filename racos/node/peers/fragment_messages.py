"""How a member asks another one for fragments, or a descriptor, and how it is answered."""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias

from racos.buffers import Buffer

RUNS_FROM: Final = 1 << 16  # of `FragmentRequest.value_index`; no batch has so many values


class FragmentRequest(NamedTuple):
    """Please send what you have, among `want`, of one coded value, or of a run (`run_index`)."""

    number: int
    position: int
    value_index: int
    want: int  # bit set of fragments
    whole: bytes = b""  # the value's digest: cut them from it, if it is in memory
    unchecked: bool = False  # who asks checks them, and asks again if one is damaged


def run_index(run: range) -> int:
    """The `value_index` that asks for several values of a batch. The reply has their fragments
    joined, and unchecked. Only for members that say `Hello.runs`."""
    return (len(run) - 1) * RUNS_FROM + run.start


def run_of(value_index: int) -> range:
    more, first = divmod(value_index, RUNS_FROM)
    return range(first, first + more + 1)


class FragmentReply(NamedTuple):
    number: int
    fragments: dict[int, Buffer]


AboutFragments: TypeAlias = FragmentRequest | FragmentReply


class DescriptorRequest(NamedTuple):
    """Please send the descriptor of that batch, if yours is sound."""

    position: int


class DescriptorReply(NamedTuple):
    position: int
    descriptor: bytes


AboutDescriptors: TypeAlias = DescriptorRequest | DescriptorReply
