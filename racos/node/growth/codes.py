"""How the values of each generation are coded."""

from racos.core.generations import Generations
from racos.erasure.codec import Codec


class Codes:
    """`codec` is that of the newest generation."""

    __slots__ = ("_first", "_generations", "_newest", "_older")

    def __init__(self, generations: Generations, codec: Codec) -> None:
        self._generations = generations
        self._first = generations.newest.first
        self._newest = codec
        self._older: dict[int, Codec] = {}  # by generation

    def of(self, round_: int) -> Codec:
        """Of the batches of that round."""
        if round_ >= self._first:
            return self._newest
        generation = self._generations.of_round(round_)
        codec = self._older.get(generation.number)
        if codec is None:
            codec = Codec(generation.data, generation.total)
            self._older[generation.number] = codec
        return codec

    def is_old(self, round_: int) -> bool:
        """Whether the batches of that round are of an earlier generation."""
        return round_ < self._first
