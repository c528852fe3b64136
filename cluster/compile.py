"""`racos compile`: machine code for the modules that `racos.compiled` names."""

import os
import shlex
import shutil
import sysconfig
from contextlib import chdir
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated

import typer

from racos import compiled
from racos.paths import exists, matching

from .interruption import interruptible
from .spec import ClusterError


def compile_command(
    optimize: Annotated[
        int, typer.Option(min=0, max=3, help="For the C compiler; 0 is quick, and for tests.")
    ] = 2,
) -> None:
    """Compile what a write passes through, so that members need less CPU.

    It takes a C compiler and some minutes. Members use it from their next start on, until Racos or
    Python is upgraded. RACOS_COMPILED names a folder for it, other than the one in the package.
    """
    folder = compiled.folder_of(os.environ)
    if folder is None:
        raise ClusterError(f"{compiled.VARIABLE} is empty: name a folder, or unset it")
    if not compiled.is_built(os.environ):
        _check_tools()
        folder.mkdir(parents=True, exist_ok=True)
        print(f"compiling {len(compiled.MODULES)} modules; this takes minutes", flush=True)
        with interruptible(), TemporaryDirectory(prefix="unfinished-", dir=folder) as work:
            made = _build(Path(work), optimize)
            for old in matching(folder, compiled.BUILDS):
                shutil.rmtree(old)
            made.rename(folder / made.name)
    print(f"members that start from now on use {compiled.find(os.environ)}")


def _check_tools() -> None:
    if not (find_spec("mypyc") and find_spec("setuptools")):
        raise ClusterError("mypyc is missing: pip install '.[compile]' in a clone of Racos")
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC"))[0]
    if shutil.which(compiler) is None:
        raise ClusterError(f"no C compiler {compiler!r}: install it, or name another in CC")
    header = Path(sysconfig.get_path("include"), "Python.h")
    if not exists(header):
        raise ClusterError(f"{header} is missing (Debian, Ubuntu: apt install python3-dev)")


def _build(work: Path, optimize: int) -> Path:
    """Of a copy of the source, so that its name is right whatever is edited meanwhile."""
    from .compiler import compile_modules

    source = work / "racos"
    shutil.copytree(compiled.SOURCE, source, ignore=shutil.ignore_patterns("__*__", work.name))
    build = work / compiled.build_name(source)
    with chdir(work):
        compile_modules(compiled.MODULES, compiled.LIBRARY, build, optimize)
    (build / compiled.SUM).write_bytes(compiled.sum_of(build))
    return build
