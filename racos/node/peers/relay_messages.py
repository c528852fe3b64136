"""What a member that waits for its vote and its deputy say: see `racos.node.growth.relay`."""

from typing import Final, NamedTuple

TAG_BYTES: Final = 16


class Relayed(NamedTuple):
    """Please propose these commands, if you are still in that `life` (`Hello.life`)."""

    life: int
    tag: bytes
    descriptor: bytes  # with all values in it, however large


class Declined(NamedTuple):
    """That batch was not proposed here, and never will be."""

    tag: bytes


class ReadAsk(NamedTuple):
    """Please say how far you are once you have all that was acknowledged by now."""

    number: int


class ReadAnswer(NamedTuple):
    number: int
    frontier: int


Relaying = Relayed | Declined | ReadAsk | ReadAnswer
