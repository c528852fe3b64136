"""The modules that get compiled have nothing that mypyc is known to get wrong."""

import ast
from importlib.util import find_spec
from pathlib import Path

import pytest

from racos.compiled import MODULES


def pitfalls(source):
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.AsyncFunctionDef):
            yield f"{function.name} is a coroutine"
        if not isinstance(function, ast.FunctionDef):
            continue
        inner = list(ast.walk(function))
        caught = [each.name for each in inner if isinstance(each, ast.ExceptHandler) and each.name]
        if len(set(caught)) < len(caught):
            yield f"{function.name} has one name for two exceptions"
        is_generator = any(isinstance(each, ast.Yield | ast.YieldFrom) for each in inner)
        clears_up = any(
            isinstance(each, ast.With) or (isinstance(each, ast.Try) and each.finalbody)
            for each in inner
        )
        is_resumed = "contextmanager" in map(ast.unparse, function.decorator_list)
        if is_generator and clears_up and not is_resumed:
            yield f"{function.name} is a generator that has to be closed"


@pytest.mark.parametrize("module", MODULES)
def test_a_module_can_be_trusted_to_mypyc(module):
    assert list(pitfalls(Path(find_spec(module).origin).read_text())) == []


@pytest.mark.parametrize(
    "source",
    [
        "async def f(): pass",
        "def f():\n try: g()\n except A as e: h(e)\n except B as e: h(e)",
        "def f():\n try: yield\n finally: g()",
        "def f():\n with g(): yield",
    ],
)
def test_each_pitfall_is_found(source):
    assert len(list(pitfalls(source))) == 1
