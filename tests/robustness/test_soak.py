"""A short campaign of `make soak`, and that what it checks with finds each kind of defect."""

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.supervisor import LocalCluster
from tests.robustness.checks import difference
from tests.robustness.collector import View
from tests.robustness.history import Event, Found, Kind, Operation, Outcome
from tests.robustness.leases import LATE_SECONDS_MAX, Leases
from tests.robustness.members import Logs, differing
from tests.robustness.record import Record
from tests.robustness.soak import LEDGER_HEAD, Plan, soak

Piece = tuple[list[Operation], list[Event]]
COUNT = "counter/0"
GONE = "objects/1"
THERE = "objects/2"


def swap(number: int, key: str, tag: str, expected: int, revision: int) -> Operation:
    """One that succeeded; 0 as its revision: of unknown outcome."""
    outcome = Outcome.OK if revision else Outcome.UNKNOWN
    begin, end = 10 * number, 10 * number + 5
    return Operation(Kind.SWAP, key, "n1", begin, end, outcome, tag, expected, revision)


def good_piece() -> Piece:
    """Three increments, one of them of unknown outcome; an object deleted; two keys of a lease."""
    operations = [
        swap(1, COUNT, "1va/32", 0, 2),
        swap(2, GONE, "vb/32", 0, 3),
        swap(3, COUNT, "2vc/32", 2, 0),
        swap(4, COUNT, "3vd/32", 4, 5),
        swap(5, GONE, "", 3, 6),
        Operation(Kind.PUT, "leased/7/0", "n1", 60, 65, Outcome.OK, "ve/32", revision=7),
        Operation(Kind.PUT, "leased/7/1", "n1", 70, 75, Outcome.OK, "vf/32", revision=8),
        swap(8, THERE, "vg/32", 0, 9),
        Operation(Kind.LIST, "objects/", "n2", 90, 95, Outcome.OK, revision=10),
    ]
    operations[-1].listed = {THERE: Found("vg/32", 9, 9, 1)}
    events = [
        Event(2, COUNT, "1va/32", 2, 1),
        Event(3, GONE, "vb/32", 3, 1),
        Event(4, COUNT, "2vc/32", 2, 2),
        Event(5, COUNT, "3vd/32", 2, 3),
        Event(6, GONE, None, 0, 0),
        Event(7, "leased/7/0", "ve/32", 7, 1),
        Event(8, "leased/7/1", "vf/32", 8, 1),
        Event(9, THERE, "vg/32", 9, 1),
        Event(10, "leased/7/0", None, 0, 0),
        Event(10, "leased/7/1", None, 0, 0),
    ]
    return operations, events


def test_a_correct_piece_is_accepted_and_folded() -> None:
    record = Record()
    assert record.add(*good_piece()) == []
    assert record.past.revision == 10
    assert set(record.past.states) == {COUNT, THERE}
    assert record.increments == {COUNT: 3}


def _lose_increment(piece: Piece) -> None:
    """The last one is acknowledged, but the counter says 2, as if it had been applied to 1."""
    piece[0][3] = replace(piece[0][3], tag="2vd/32")
    piece[1][3] = piece[1][3]._replace(tag="2vd/32")


def _lose_delete(piece: Piece) -> None:
    """In its place something else happened."""
    piece[1][4] = Event(6, GONE, "vb/32", 3, 2)


def _undo_delete(piece: Piece) -> None:
    piece[0][-1].listed = {**(piece[0][-1].listed or {}), GONE: Found("vb/32", 3, 3, 1)}


def _hide_object(piece: Piece) -> None:
    piece[0][-1].listed = {}


def _part_lease(piece: Piece) -> None:
    """Another lease's key goes in the same revision."""
    piece[0][6] = replace(piece[0][6], key="leased/8/1")
    piece[1][6] = piece[1][6]._replace(key="leased/8/1")
    piece[1][9] = piece[1][9]._replace(key="leased/8/1")


def _break(piece: Piece) -> None:
    piece[0].append(Operation(Kind.GET, COUNT, "n3", 96, error="UNKNOWN: unhandled errors"))


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (_lose_increment, "counter/0 is 2 after 3 increments"),
        (_lose_delete, "acknowledged, but its revision is"),
        (_undo_delete, "objects/1 was shown as Found(tag='vb/32'"),
        (_hide_object, "objects/2 was shown as None"),
        (_part_lease, "revision 11 expected"),
        (_break, "unexpected error"),
    ],
)
def test_a_defect_is_found(spoil: Callable[[Piece], None], words: str) -> None:
    piece = good_piece()
    spoil(piece)
    assert words in "\n".join(Record().add(*piece))


def test_what_was_unknown_may_take_effect_in_a_later_piece_once() -> None:
    record = Record()
    operations, events = good_piece()
    late, never = swap(9, THERE, "", 9, 0), swap(9, COUNT, "4vh/32", 5, 0)
    assert record.add([*operations, late, never], events) == []
    assert record.add([], [Event(11, THERE, None, 0, 0)]) == []
    assert record.add([], [Event(12, COUNT, "4vh/32", 2, 4)]) == []
    assert record.increments == {COUNT: 4}
    assert "nobody wrote this" in record.add([], [Event(13, COUNT, "4vh/32", 2, 5)])[0]


def test_a_stale_read_of_an_earlier_piece_is_found() -> None:
    record = Record()
    record.add(*good_piece())
    read = Operation(Kind.GET, THERE, "n2", 200, 205, Outcome.OK, revision=8)
    assert any("goes back in time" in line for line in record.add([read], []))


def test_a_watch_with_a_gap_a_double_or_another_order_is_found() -> None:
    _, events = good_piece()
    assert View("n1", 2, 10, events).problem(events) is None
    assert View("n1", 4, 8, events[2:7]).problem(events) is None
    assert View("n1", 2, 10, events[3:], [range(2, 5)]).problem(events) is None
    for wrong in (
        [*events[:4], *events[5:]],
        [*events[:4], events[3], *events[4:]],
        [events[1], events[0], *events[2:]],
        events[:-1],
    ):
        problem = View("n1", 2, 10, wrong).problem(events)
        assert problem is not None
        assert "a watch of n1 from 2" in problem


def test_members_that_differ_are_found() -> None:
    assert list(differing({"n1": 5, "n2": 5}, 9)) == []
    assert "n1 00000005, n2 00000006" in next(differing({"n1": 5, "n2": 6}, 9))
    there, other = Found("v", 2, 2, 1), Found("v", 2, 3, 2)
    assert difference({"a": there}, {"a": there}) is None
    for shown in ({}, {"a": other}, {"a": there, "b": there}):
        assert difference(shown, {"a": there}) is not None


def test_leases_that_end_early_late_or_in_parts_are_found() -> None:
    leases = Leases()
    lease = leases.add("7", 5.0, 100.0, 100.1)
    lease.is_held = False
    keys = ["leased/7/0", "leased/7/1"]
    assert list(leases.outlived(keys, 105.2 + LATE_SECONDS_MAX)) != []
    assert list(leases.outlived(keys, 105.0 + LATE_SECONDS_MAX)) == []
    leases.note([Event(10, key, None, 0, 0) for key in keys], 105.0)
    assert leases.findings == []
    leases.note([Event(11, keys[0], None, 0, 0)], 104.9)
    early, parts = leases.findings
    assert "ended 0.100 s early" in early
    assert "ended in revisions" in parts


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("auth", [False, True])
def test_a_short_campaign(tmp_path: Path, auth: bool) -> None:
    ledger, lines = tmp_path / "ledger.tsv", list[str]()
    plan = Plan(0.08, rate=200, objects=200, every=4.5, away=(1.0, 1.5), history=40_000, auth=auth)
    assert soak(3, plan, ledger, lines.append), lines
    assert re.search(
        r"n\d killed .* states taken, \d+ proven, \d+ operations .* no errors", lines[0]
    )
    head, line = ledger.read_text().splitlines(keepends=True)
    assert head == LEDGER_HEAD
    figures, _, result = line.rpartition("\t")
    assert re.fullmatch(r"\d{4}-\d\d-\d\d\t\S+\t3\t0\.\d\t\d+\tkilled:[12]\t\d+", figures)
    assert result == ("ok (with users)\n" if auth else "ok\n")
    assert not re.search(r" 0 leases", lines[0])
    # One for each fault; with so little history a member may also fall behind by a hiccup.
    assert int(figures.rpartition("\t")[2]) <= 6


@pytest.mark.slow
@pytest.mark.process
def test_a_node_that_logs_an_error_or_ends_is_found() -> None:
    with LocalCluster(1) as cluster:
        logs = Logs(cluster)
        assert list(logs.findings()) == []
        with cluster.log_path("n1").open("a") as file:
            file.write("2026-01-01 00:00:00,000 ERROR something\n")
            file.write("2026-01-01 00:00:00,000 WARNING state.taken from_lane=1 frontier=2\n")
            file.write("2026-01-01 00:00:00,000 WARNING state.wrong something; it is replaced\n")
        error, wrong = logs.findings()
        assert error == "n1 logged: 2026-01-01 00:00:00,000 ERROR something"
        assert wrong.endswith("state.wrong something; it is replaced")
        assert logs.states_taken == 1
        cluster.kill("n1")
        assert "n1 ended by itself" in next(logs.findings())
