"""How a member asks another one for fragments, or a descriptor, and how it is answered."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

from racos.buffers import Buffer


class FragmentRequest(NamedTuple):
    """Please send what you have, among `want`, of one coded value."""

    number: int
    position: int
    value_index: int
    want: int  # bit set of fragments
    whole: bytes = b""  # the value's digest: cut them from it, if it is in memory
    unchecked: bool = False  # who asks checks them, and asks again if one is damaged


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
