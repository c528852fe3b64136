"""mypyc, and the C compiler behind it; loaded only by `racos compile`."""

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from mypyc.build import mypycify
from setuptools import Distribution, Extension
from setuptools.command.build_ext import build_ext
from setuptools.errors import BaseError, CCompilerError

from .spec import ClusterError

# Whatever stubs are installed, and whatever the user has set up for mypy.
_MYPY = ("--config-file=", "--follow-imports=silent", "--ignore-missing-imports")


class _OnAllCores(build_ext):
    """By itself setuptools compiles the files of one library one after the other."""

    def build_extension(self, ext: Extension) -> None:
        compile_some = partial(
            self.compiler.compile,
            output_dir=self.build_temp,
            include_dirs=ext.include_dirs,
            extra_postargs=[*ext.extra_compile_args, "-Wno-error"],
        )
        with ThreadPoolExecutor(os.process_cpu_count()) as pool:
            objects = pool.map(compile_some, [[source] for source in ext.sources])
            ext.extra_objects = [each for (each,) in objects]
        ext.sources = []
        super().build_extension(ext)


def compile_modules(modules: Sequence[str], library: str, target: Path, optimize: int) -> None:
    """Of the working directory, which gets what is made on the way. Raises ClusterError."""
    paths = [name.replace(".", os.sep) + ".py" for name in modules]
    try:
        extensions = mypycify(
            [*_MYPY, *paths],
            opt_level=str(optimize),
            debug_level="0",
            multi_file=True,
            group_name=library,
        )
    except SystemExit:
        raise ClusterError("mypyc has failed, see above") from None
    command = _OnAllCores(Distribution({"ext_modules": extensions}))
    command.build_lib, command.force = str(target), True
    try:
        command.ensure_finalized()
        command.run()
    except (BaseError, CCompilerError) as error:
        raise ClusterError("the C compiler has failed, see above") from error
