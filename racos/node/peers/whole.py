"""Batches for peers that read large values as soon as they are written.

With its own part of the values such a peer is sent all that they consist of. It arrives as a Pay
whose payload has more fragments than the peer is to hold, and these stay in its memory.
"""

from typing import NamedTuple

from racos.core.messages import Pay


class WholePay(NamedTuple):
    pay: Pay
    spare: int  # bit set of the further fragments


def whole(pay: Pay, data: int) -> WholePay:
    """With those of the first `data` fragments, of which the values consist, that are at hand."""
    there = sum([1 << index for index in pay.payload.fragments if index < data])
    return WholePay(pay, there & ~pay.held)
