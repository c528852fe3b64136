"""Members remember how long each other's logs were, and so an old copy is found out."""

import pytest

from racos.node.integrity.witness import PROGRESS_MARK, TELL_SECONDS, Progress, Witness
from racos.transport.handshake import Refused, Self

OWN, OTHER = 11, 22


class Process:
    def __init__(self, life, synced, directory=7):
        self.synced = synced
        self.now = 0.0
        self.witness = Witness(Progress(directory, life, synced), lambda: self.synced)

    def connect(self, other):
        return self.witness.lacking(OTHER, other.testimony(OWN))

    def frames(self, seconds=TELL_SECONDS, is_up=True):
        sent = []
        self.now += seconds
        self.witness.tick(self.now, lambda _id, frame: sent.append(frame) or is_up)
        return sent

    def tell(self, other, synced):
        self.synced = synced
        (frame,) = self.frames()
        other.hear(OWN, frame)


@pytest.fixture
def other():
    return Process(9, 0, directory=8).witness


@pytest.fixture
def first(other):
    process = Process(1, 10)
    assert not process.connect(other)
    process.tell(other, 100)
    return process


@pytest.mark.usefixtures("first")
@pytest.mark.parametrize(
    ("directory", "synced", "lacking"), [(7, 99, 1), (7, 100, 0), (7, 101, 0), (6, 0, 0)]
)
def test_a_later_start_has_all_that_its_directory_had(other, directory, synced, lacking):
    assert Process(2, synced, directory).connect(other) == lacking


@pytest.mark.usefixtures("first")
def test_what_a_copy_writes_meanwhile_does_not_hide_it(other):
    copy = Process(2, 90)
    copy.synced = 200
    assert copy.connect(other) == 10


def test_a_machine_is_put_back_with_its_memory(other, first):
    assert not first.connect(other)
    first.synced = 60
    assert first.connect(other) == 40


def test_of_two_that_run_the_copy_ends(other, first):
    copy = Process(2, 100)
    assert not copy.connect(other)
    copy.tell(other, 105)
    assert not first.connect(other)
    first.tell(other, 101)
    assert copy.connect(other)


def test_news_is_told_once_for_each_connection_and_not_too_often(other, first):
    assert not first.frames()
    first.synced += 1
    assert not first.frames(TELL_SECONDS / 2)
    assert first.frames(is_up=False)
    assert first.frames()
    assert not first.frames()
    first.connect(other)
    assert first.frames()


def test_an_earlier_version_is_told_nothing(first):
    assert not first.witness.lacking(OTHER, b"")
    first.synced += 1
    assert not first.frames()


@pytest.mark.usefixtures("first")
def test_a_short_frame_is_passed_over(other):
    other.hear(OWN, PROGRESS_MARK + b"x")
    assert Process(2, 99).connect(other)


@pytest.mark.usefixtures("first")
def test_the_handshake_of_a_copy_fails(other):
    def shake(process):
        own = Self(
            1, 0, [OWN, OTHER], on_testimony=lambda *said: not process.witness.lacking(*said)
        )
        welcome = Self(1, 1, [OWN, OTHER], testimony=other.testimony).welcome(0, token=5)
        return own.check_welcome(welcome, 1)

    assert shake(Process(2, 100)) == 5
    with pytest.raises(Refused, match="forgotten"):
        shake(Process(2, 99))
