"""Pictures, read as text: an SVG file tells each text that it shows in a comment."""

import re
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from bench.cases import Case
from bench.drive import BenchError
from bench.result import Measurement
from tests.bench.test_report import comparison, measurement

pytestmark = pytest.mark.slow  # matplotlib


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path


def texts(directory: Path, *measurements: Measurement, nodes: int = 3) -> list[str]:
    """What the picture says, ticks included."""
    from bench.plot import draw

    path = directory / "plot.svg"
    draw(comparison(*measurements, nodes=nodes), path)
    found = re.findall(r"<!-- (.*?) -->", path.read_text(), flags=re.DOTALL)
    assert not [text for text in found if re.search(r"\de[+-]?\d|\u00d7|\d{4}", text)]
    return found


def pair(case: Case, ours: int, theirs: int) -> list[Measurement]:
    return [measurement("racos", ours, case=case), measurement("etcd", theirs, case=case)]


def test_sizes_side_by_side(directory: Path) -> None:
    small, large = Case("put", 256, 4), Case("put", 65536, 4)
    found = texts(directory, *pair(small, 5000, 4000), *pair(large, 3000, 1500), nodes=5)
    assert "put: racos 3.6.11 against etcd 3.6.11, 5 nodes" in found
    assert {"1,000", "2,500", "750", "ratio 2.00"} <= set(found)
    legend = found[-4:]
    assert legend == ["racos", "etcd", "256 B", "64 KiB"]


def test_rates_are_told_apart_and_missing_results_named(directory: Path) -> None:
    slow, quick = (Case("put", 256, 4, rate=rate) for rate in (100.0, 4000.0))
    found = texts(directory, measurement("racos", 200, case=slow), *pair(quick, 8000, 0))
    assert found[-4:] == ["racos", "etcd", "100/s offered", "4,000/s offered"]
    assert "none" in found
    assert "0" in found


def test_one_result_and_none(directory: Path) -> None:
    assert "put: etcd 3.6.11, 1 node" in texts(directory, measurement("etcd", 1), nodes=1)
    assert "no results" in texts(directory, measurement("etcd", 0), nodes=1)


def test_a_killed_node(directory: Path) -> None:
    killed = {"killed": "n1", "killed_at_s": 0.1}
    cases = [Case("put", size, 4, kill=0.1) for size in (256, 65536)]
    measured = [replace(each, **killed) for case in cases for each in pair(case, 3000, 4000)]
    found = texts(directory, *measured)
    assert found.count("n1 killed") == 4
    assert sum("longest gap" in text for text in found) == 4


def test_many_workloads(directory: Path) -> None:
    cases = [Case.parse(name) for name in ("put", "get", "txn", "page", "ycsb-a")]
    measured = [each for case in cases[1:] for each in pair(case, 9000, 3000)]
    found = texts(directory, measurement("racos", 5000, case=cases[0]), *measured)
    assert found.count("3.00") == 4
    assert {"no ratio", "4,500 / 1,500", "2,500 / -"} <= set(found)
    alone = texts(directory, *(each for each in measured if each.system == "etcd"), nodes=1)
    assert "etcd 3.6.11, 1 node" in alone
    assert {"1,500", "etcd"} <= set(alone)


def test_formats(directory: Path) -> None:
    from bench.plot import check_format, draw

    path = directory / "plot.png"
    check_format(path)
    draw(comparison(measurement("etcd", 10)), path)
    assert path.read_bytes().startswith(b"\x89PNG")
    with pytest.raises(BenchError, match="pictures are"):
        check_format(directory / "plot.txt")


def test_systems_differ_in_grey() -> None:
    from bench.plot_style import colour_of

    def lightness(colour: str) -> float:
        red, green, blue = bytes.fromhex(colour.removeprefix("#"))
        return 0.299 * red + 0.587 * green + 0.114 * blue

    systems = ("racos", "etcd", "racos-queue", "racos-k1", "racos-k2")
    lights = sorted(lightness(colour_of(system)) for system in systems)
    assert all(lighter - darker > 25 for darker, lighter in pairwise(lights))
