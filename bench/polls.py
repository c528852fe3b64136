"""Lists of all keys below a prefix, again and again, while some of the keys are written."""

from etcdshim.pb import rpc_pb2 as pb

from .recipes import POLLED, POLLS_PER_PUT
from .workload import PUT_PATH, RANGE_PATH, Call, Puts, Values, WrongAnswer, framed, key_of, message


class Polls:
    """Over keys that hold values 0 to keys - 1, in groups of POLLED, which are listed in turn.

    A put writes the value that its key has. A list must have all keys of its group, and show the
    last put to these that this process knew of when it asked.
    """

    paths = (RANGE_PATH, PUT_PATH)

    def __init__(self, values: Values, keys: int) -> None:
        self._values = values
        self._keys = keys
        self._groups = -(-keys // POLLED)
        self._puts = Puts(values, keys)
        self._last: dict[int, tuple[int, int]] = {}  # by group: a put's revision, and its place
        self._due: dict[int, tuple[int, int]] = {}  # by operation: that, when it began

    def request(self, number: int) -> Call:
        is_put, group, indexes = self._operation(number)
        if is_put:
            return Call(1, self._puts.encode(indexes[0], indexes[0]))
        self._due.setdefault(number, self._last.get(group, (0, 0)))
        wanted = pb.RangeRequest(key=key_of(indexes.start), range_end=key_of(indexes.stop))
        return Call(0, framed(wanted.SerializeToString()))

    def check(self, number: int, body: bytes) -> int:
        is_put, group, indexes = self._operation(number)
        if is_put:
            revision = self._puts.check(number, body)
            self._last[group] = max(self._last.get(group, (0, 0)), (revision, indexes[0] % POLLED))
            return revision
        response = pb.RangeResponse.FromString(message(body))
        pairs, name = response.kvs, f"list from {key_of(indexes.start)!r}"
        if not len(pairs) == response.count == len(indexes) or response.more:
            found = f"{len(pairs)} pairs of {response.count} (more: {response.more})"
            raise WrongAnswer(f"{name} has {found}, {len(indexes)} expected")
        matches = self._values.matches
        for index, pair in zip(indexes, pairs, strict=True):
            if pair.key != key_of(index) or not matches(index, pair.value):
                raise WrongAnswer(f"{name} has a wrong pair where {key_of(index)!r} belongs")
        written, place = self._due.pop(number)
        if pairs[place].mod_revision < written:
            raise WrongAnswer(f"{name} misses what revision {written} has put")
        return int(response.header.revision)

    def _operation(self, number: int) -> tuple[bool, int, range]:
        """Whether it is a put, its group, and its keys."""
        puts, step = divmod(number, POLLS_PER_PUT + 1)
        is_put = step == POLLS_PER_PUT
        times, group = divmod(puts if is_put else number - puts, self._groups)
        indexes = range(self._keys)[group * POLLED : (group + 1) * POLLED]
        return is_put, group, indexes[times % len(indexes) :][:1] if is_put else indexes
