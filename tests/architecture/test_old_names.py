"""Programs import modules and names as they could at the first version.

`old_names.txt` says what that was: each module, and the public names that were defined in it.
"""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from racos.moved import MOVED, NAMES, RETIRED

TABLE = Path(__file__).parent / "old_names.txt"
OLD = dict(line.split(":", 1) for line in TABLE.read_text().splitlines())
FOLDERS = {"bench", "cluster"}  # installed as racos_bench and racos_cluster


@pytest.mark.parametrize("name", sorted(OLD.keys() - RETIRED.keys()))
def test_a_module_has_the_names_that_it_had(name: str) -> None:
    module = import_module(name)
    assert [each for each in OLD[name].split() if not hasattr(module, each)] == []
    if name.split(".")[0] not in FOLDERS:
        assert module is import_module(MOVED.get(name, name))
        assert module.__name__ == module.__spec__.name == MOVED.get(name, name)


def test_unions_of_classes_can_be_asked_for_their_instances():
    """An alias made by a `type` statement cannot."""
    command, messages = import_module("racos.mvcc.command"), import_module("racos.core.messages")
    assert isinstance(command.Put(b"key", b"value"), command.Command)
    assert isinstance(b"value", command.Value)
    for union in (command.Operation, command.Result, messages.Message, messages.Record):
        assert not isinstance("text", union)


@pytest.mark.parametrize("name", RETIRED)
def test_what_is_gone_says_what_took_its_place(name: str) -> None:
    assert name in OLD
    with pytest.raises(ImportError, match=f"{name} is gone: .*racos"):
        import_module(name)


def test_the_tables_name_nothing_else() -> None:
    assert [name for name in (*MOVED, *NAMES) if name not in OLD] == []
    with pytest.raises(ModuleNotFoundError, match="nothing"):
        import_module("racos.node.nothing")
    with pytest.raises(AttributeError, match="nothing"):
        import_module("racos.sim.engines").nothing  # noqa: B018


def test_no_moved_module_is_imported_before_it_is_asked_for() -> None:
    code = "import sys, racos.node, etcdshim; from racos.moved import MOVED; " + (
        "print([name for pair in MOVED.items() for name in pair if name in sys.modules])"
    )
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60
    )
    assert done.stdout.strip() == "[]"
