"""A batch as a frame has it, in protobuf as in shorthand: a head of numbers, and blobs.

The blobs are its descriptor, then each value's part of each fragment to hold, then the spare ones.
"""

from collections.abc import Iterator
from itertools import islice

from racos.core.messages import Buffer, Pay, Payload
from racos.core.quorum import bits
from racos.node.peers.whole import WholePay

# Lane, round, previous, held, spare, blobs for each fragment, and whether it has coded values.
type Head = tuple[int, int, int, int, int, int, bool]


def split(message: Pay | WholePay, blobs: list[Buffer]) -> Head:
    """Its head; all else goes to `blobs`."""
    pay, spare = message if isinstance(message, WholePay) else (message, 0)
    lane, round_, previous, payload, held = pay
    blobs.append(payload.descriptor)
    if not (held and payload.coded):
        return lane, round_, previous, held, 0, 0, payload.coded
    for index in (*bits(held), *bits(spare)):
        blobs += payload.fragments[index]
    return lane, round_, previous, held, spare, len(payload.fragments[index]), True


def joined(head: Head, blobs: Iterator[Buffer], total: int) -> Pay:
    """With the next blobs. ValueError if it makes no sense among `total` members."""
    lane, round_, previous, held, spare, values, coded = head
    if lane >= total:
        raise ValueError(f"lane {lane} of {total}")
    if (held | spare) >> total or held & spare:
        raise ValueError(f"fragments {held:b} and {spare:b} of {total}")
    if bool(values) != bool(coded and held):
        raise ValueError(f"batch with {values} values per fragment, coded {coded}")
    descriptor = bytes(_take(blobs, 1)[0])
    fragments: dict[int, list[Buffer]] = {}
    if values:
        for index in (*bits(held), *bits(spare)):
            fragments[index] = _take(blobs, values)
    return tuple.__new__(Pay, (lane, round_, previous, Payload(descriptor, coded, fragments), held))


def _take(blobs: Iterator[Buffer], count: int) -> list[Buffer]:
    """The next ones. ValueError if they are too few."""
    taken = list(islice(blobs, count))
    if len(taken) < count:
        raise ValueError("frame has fewer blobs than it names")
    return taken
