"""A state that comes to a disk without room for it, or to one that spoils it."""

import contextlib
import time
from itertools import pairwise

import pytest

from racos.errors import ShelfError, ShelfFull
from racos.mvcc.shelf import MemoryShelf
from racos.node.log.index_step import IndexStep
from racos.node.peers.state_room import PAUSE_SECONDS, PAUSE_SECONDS_MAX, WANTED_SECONDS, StateRoom
from racos.node.peers.state_transfer import AVOID_SECONDS
from racos.storage.index import DAMAGED, Index
from tests.node.site import Site
from tests.node.test_transfer import pair


class Staged(MemoryShelf):
    """From so many steps on it is `full` or `damaged`; or its flush `starves`."""

    def __init__(self, fault, steps):
        super().__init__()
        self.fault, self.steps = fault, steps
        self.is_discarded = False

    def durable(self, sequence):
        if self.committed_steps >= self.steps:
            if self.fault == "damaged":
                raise ShelfError("index.new: index is damaged")
            self.lacks_space |= self.fault == "full"
        return super().durable(sequence)

    def flush(self):
        self.lacks_space |= self.fault == "starves"
        if self.fault != "starves":
            super().flush()

    def _safe(self):
        """Steps that were not written cannot be flushed; those before them can."""
        written = self.steps - 1 - self.flushed_steps
        return min(super()._safe(), written) if self.fault == "full" else super()._safe()

    def discard(self):
        self.is_discarded = True


def faulty(monkeypatch, fault, steps=2):
    two = pair(monkeypatch)
    two.fault, two.attempts = fault, []

    def stage():
        two.attempts.append(Staged(two.fault, steps))
        if two.fault == "no start":
            raise ShelfFull("index.new: index cannot be opened")
        return two.attempts[-1]

    two.receiver = two.behind.keeper.receiver
    two.receiver._stage = stage
    two.receiver.room.free_bytes = 1000
    return two


def told(two, event):
    return sum(line.startswith(event) for line in two.behind.reports)


@pytest.mark.parametrize("fault", ["full", "starves", "no start"])
def test_it_is_given_up_and_taken_when_more_is_free(monkeypatch, fault):
    two = faulty(monkeypatch, fault)
    assert not two.receiver.lacks_room
    assert not two.run(PAUSE_SECONDS - 1)
    assert (len(two.attempts), told(two, "state.no_room")) == (1, 1)
    assert two.attempts[0].is_discarded or fault == "no start"
    assert two.receiver.lacks_room
    assert not two.active()
    two.fault, two.receiver.room.free_bytes = "", 2000
    assert two.run()
    two.restart()
    assert two.behind.references == two.ahead.references


def test_nothing_more_is_asked_for_that_would_wait_in_memory(monkeypatch):
    two = faulty(monkeypatch, "full")
    two.run()
    assert len(two.chunks) == 2


def test_the_last_part_does_not_count_unless_it_was_written(monkeypatch):
    whole = pair(monkeypatch)
    assert whole.run()
    two = faulty(monkeypatch, "full", steps=len(whole.chunks))

    def flush_all_before(_message):
        two.behind.sync()
        two.attempts[0].durable(two.behind.log.durable_sequence)
        two.attempts[0].flush()

    two.lost = flush_all_before
    assert not two.run()
    assert two.chunks[-1].last
    assert told(two, "state.no_room") == 1


def test_a_damaged_one_is_taken_anew(monkeypatch):
    two = faulty(monkeypatch, "damaged")
    assert not two.run(1.0)
    assert "state.abandoned from_lane=0: index.new: index is damaged" in two.behind.reports
    assert two.attempts[0].is_discarded
    assert not two.receiver.lacks_room
    two.fault = ""
    assert two.run(6.0)


def test_the_sender_is_not_avoided_for_this_disk(monkeypatch):
    two = faulty(monkeypatch, "full")
    two.run(AVOID_SECONDS / 2)
    two.receiver.room.free_bytes = 2000
    two.run(AVOID_SECONDS / 4)
    assert len(two.attempts) == 2


@pytest.mark.parametrize("why", ["it has caught up", "it ends"])
def test_one_that_is_not_needed_any_more_gives_its_space_back(monkeypatch, why):
    two = faulty(monkeypatch, "")
    two.lost = lambda _message: len(two.chunks) >= 2
    two.run(1.0)
    if why == "it ends":
        two.receiver.close()
    else:
        two.receiver.tick(two.now, 40)
    assert two.attempts[0].is_discarded


def test_without_more_room_it_is_tried_ever_more_rarely():
    room, tried = StateRoom(), []
    for now in range(4000):
        room.free_bytes = 1000 + now % 100
        if room.may_begin(now):
            tried.append(now)
            room.failed(now)
    pauses = [later - earlier for earlier, later in pairwise(tried)]
    assert pauses == [30, 60, 120, 240, 480, *[PAUSE_SECONDS_MAX] * 3]
    assert room.is_lacking(now, is_taking=False)
    assert room.is_lacking(now + WANTED_SECONDS, is_taking=True)
    assert not room.is_lacking(now + WANTED_SECONDS, is_taking=False)


def test_a_later_need_knows_nothing_of_an_earlier_lack():
    room = StateRoom()
    assert room.may_begin(0)
    room.failed(0)
    assert room.may_begin(WANTED_SECONDS)
    assert not room.is_lacking(WANTED_SECONDS, is_taking=True)


@pytest.mark.parametrize(
    ("free", "tried"),
    [
        pytest.param([1000, 0, 0, 1000, 1000, 1000], [0], id="its own"),
        pytest.param([1000, 0, 0, 0, 0, 1000], [0, 5], id="another program's"),
    ],
)
def test_space_that_comes_back_counts_if_somebody_else_had_it(free, tried):
    room, begun = StateRoom(), []
    for now, free_bytes in enumerate(free):
        room.free_bytes = free_bytes
        if room.may_begin(now):
            begun.append(now)
            room.failed(now)
    assert begun == tried


@pytest.mark.parametrize("sequence", [0, 1], ids=["an empty log", "the same record as before"])
def test_a_step_is_not_durable_while_there_is_no_space_to_flush_it(tmp_path, sequence):
    log, index = Site().log, Index(tmp_path / "index", member_id=1, cluster_id=1)

    def step():
        index.put(b"k", b"v")
        index.commit(sequence)
        return IndexStep(index, log, sequence)

    def settle(step):
        end = time.monotonic() + 30
        while not step.is_durable():
            assert time.monotonic() < end

    settle(step())
    index.may_flush = lambda _size: False
    second = step()
    assert not any(second.is_durable() for _ in range(10))
    index.may_flush = lambda _size: True
    settle(second)
    assert index.unflushed_bytes == 0
    index.discard()
    assert not index.directory.exists()


class Failing:
    """A database, one of whose methods fails."""

    def __init__(self, database, method, text):
        self.database, self.method, self.text = database, method, text

    def __getattr__(self, name):
        return self.refuse if name == self.method else getattr(self.database, name)

    def refuse(self, *_):
        raise OSError(self.text)  # the library has one type for all that goes wrong


def test_an_index_that_cannot_be_closed_is_discarded_all_the_same(tmp_path):
    index = Index(tmp_path / "index", member_id=1, cluster_id=1)
    failing = index._db = Failing(index._db, "close", "Corruption: block checksum mismatch")
    index.discard()
    assert not index.directory.exists()
    with contextlib.suppress(Exception):  # its files are gone
        failing.database.close()


@pytest.mark.parametrize("failing", ["write", "flush"])
@pytest.mark.parametrize("text", ["IO error: Too many open files", "Corruption: bad block"])
def test_only_damage_keeps_an_index_from_the_next_start(tmp_path, failing, text):
    index = Index(tmp_path / "index", member_id=1, cluster_id=1)
    index._db = Failing(index._db, failing, text)
    index.put(b"k", b"v")
    index.commit(0)
    with contextlib.suppress(ShelfError):
        index.durable(0)
    index.close()
    assert (index.directory / DAMAGED).exists() == text.startswith("Corruption")


@pytest.mark.parametrize("failing", ["write", "flush"])
def test_an_index_knows_that_it_lacks_space(tmp_path, failing):
    log, index = Site().log, Index(tmp_path / "index", member_id=1, cluster_id=1)
    index._db = Failing(index._db, failing, "IO error: No space left on device")
    index.put(b"k", b"v")
    index.commit(0)
    step, end = IndexStep(index, log, 0), time.monotonic() + 30
    while not index.lacks_space:
        assert not step.is_durable()
        assert time.monotonic() < end
    assert not any(step.is_durable() for _ in range(1000))
    if failing == "write":  # a flush is tried again only after seconds
        index._db = index._db.database
        index.durable(0)
        assert not index.lacks_space
    index.discard()
