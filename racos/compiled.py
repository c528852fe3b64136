"""The modules that a write passes through, as machine code: where that is, and whether it is used.

`racos compile` makes it with mypyc from the very same source. Only a member loads it: compiled
classes cannot be patched, which programs that import them may want to.
"""

import os
import sys
from collections.abc import Mapping
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from typing import Final

from xxhash import xxh3_128

from racos.paths import exists, matching

VARIABLE: Final = "RACOS_COMPILED"  # names another folder; if it is empty, none is used
SOURCE: Final = Path(__file__).parent
BUILDS: Final = "build-" + "[0-9a-f]" * 32  # in that folder, named by the source's digest
SUM: Final = "sum"  # in a build: the digest of its libraries
LIBRARY: Final = "racos_compiled"  # has the code of all modules

# mypyc gets some Python wrong, which these must not have: see docs/compiled.md.
_MODULES: Final = {
    "racos": "histogram varint",
    "racos.core": "agreement config lanes lapses noting nulls outbox pace peers quorum reads "
    "replica slot stuck switch trips window",
    "racos.erasure": "verify",
    "racos.mvcc": "encoding history keyindex records",
    "racos.node": "driver turns",
    "racos.node.disk": "flusher",
    "racos.node.fragments": "cache",
    "racos.node.log": "catalog checkpoint entries keeper records retention",
    "racos.node.peers": "outbound pay_parts shorthand wire",
    "racos.node.requests": "applier batch_codec batcher pacing plain_puts pool regulars",
    "racos.storage": "buffers group_commit log mark record",
    "racos.transport": "frame",
}
MODULES: Final = tuple(f"{top}.{name}" for top, all_ in _MODULES.items() for name in all_.split())


class Unusable(Exception):
    """There is compiled code, but it must not be used; one line that says why."""


class _Finder:
    """Asked by Python before it looks for a module's source."""

    def __init__(self, build: Path) -> None:
        self._build = build

    def find_spec(self, name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        if name not in MODULES and name != f"{LIBRARY}__mypyc":
            return None
        path = self._build / (name.replace(".", os.sep) + EXTENSION_SUFFIXES[0])
        return spec_from_file_location(name, path)


def folder_of(environ: Mapping[str, str]) -> Path | None:
    """Where builds are kept."""
    named = environ.get(VARIABLE)
    if named is None:
        return SOURCE / "__compiled__"
    return Path(named).absolute() if named else None


def build_name(source: Path = SOURCE) -> str:
    """For this Python and all of the package: constants of any module may be compiled in."""
    return "build-" + _digest(source, ".py", sys.version + EXTENSION_SUFFIXES[0])


def sum_of(build: Path) -> bytes:
    return _digest(build, EXTENSION_SUFFIXES[0]).encode()


def find(environ: Mapping[str, str]) -> Path | None:
    """The build of this source; None if nothing was compiled. Raises Unusable."""
    folder = folder_of(environ)
    try:
        if folder is None or not matching(folder, BUILDS):
            return None
        build = folder / build_name()
        if not exists(build):
            raise Unusable(f"{folder} is of another version of Racos or Python")
        if (build / SUM).read_bytes() != sum_of(build):
            raise Unusable(f"{build} is damaged")
    except OSError as error:
        raise Unusable(f"{error.filename or folder}: {error.strerror}") from None
    return build


def is_built(environ: Mapping[str, str]) -> bool:
    """Whether a member that starts now would use compiled code."""
    try:
        return find(environ) is not None
    except Unusable:
        return False


def use(environ: Mapping[str, str]) -> None:
    """From now on the compiled modules are imported, if there are any. They call each other
    directly, so it is all of them or, once one was imported, none. Raises Unusable."""
    if sys.modules.keys().isdisjoint(MODULES) and (build := find(environ)) is not None:
        sys.meta_path.insert(0, _Finder(build))


def is_used() -> bool:
    return any(isinstance(finder, _Finder) for finder in sys.meta_path)


def _digest(folder: Path, suffix: str, salt: str = "") -> str:
    """Of names and bytes of the files below a folder that end so."""
    digest = xxh3_128(salt.encode())
    for place, folders, names in folder.walk(on_error=_raise):
        folders[:] = sorted(name for name in folders if not name.startswith("__"))
        for path in sorted(place / name for name in names if name.endswith(suffix)):
            data = path.read_bytes()
            digest.update(b"%b %d " % (bytes(path.relative_to(folder)), len(data)) + data)
    return digest.hexdigest()


def _raise(error: OSError) -> None:
    raise error
