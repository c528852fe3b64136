"""Modules and names where they once were: programs that import them so go on working.

Nothing is imported before somebody asks for it.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from pkgutil import resolve_name
from types import ModuleType
from typing import TypeVar

__all__ = ["MOVED", "NAMES", "RETIRED", "find_moved", "find_name"]

# By package: its modules that were in `racos.node` or `etcdshim` itself, or had another name;
# new name=old name.
_PACKAGES = {
    "racos.node.settings": "config flags flag_table=flagtable identity",
    "racos.node.requests": (
        "applier batch_codec=batch batcher config_changes=changes command_codec=commands "
        "pacing=gathering lease_clock leases read_barrier=waiting"
    ),
    "racos.node.fragments": "healer healer=holdings local=parts rebuild local=sound values",
    "racos.node.log": (
        "checkpoint cleaner entries keeper catalog=library history=past records=reading "
        "records retention keeper=tending"
    ),
    "racos.node.peers": "outbound=post state_transfer=transfer wire",
    "racos.node.integrity": "fsck scrubber memory_loss=silence",
    "racos.node.disk": "datadir reader=fetching flusher reader free_space=room",
    "racos.node.monitoring": "alarms statistics=figures metrics",
    "racos.node": "allocator=memory",
    "racos.storage": "group_commit=batch",
    "etcdshim.rpc": (
        "asgi call=asgi_call deadlines=asgi_watch wire=asgi_wire unary=grpc_unary listen"
    ),
    "etcdshim.api": (
        "alarms auth checks convert header health kv large_put lease maintenance quota "
        "services snapshot long_work=steady values"
    ),
    "etcdshim.watches": (
        "service=watch history=watch_catch_up events=watch_events hub=watch_hub "
        "index=watch_index session=watch_session"
    ),
    "etcdshim.monitoring": "http",
    "etcdshim": "memory_backend=memory",
}
GRPC_UNKNOWN = 2  # a status code
W = TypeVar("W")  # any watcher
# In a module, by the name that programs know it by: what is elsewhere, or called otherwise, now.
NAMES = {
    "etcdshim.asgi_wire": {"UNKNOWN": "racos.moved:GRPC_UNKNOWN"},
    "etcdshim.maintenance": {"ClusterService": "etcdshim.api.cluster:ClusterService"},
    "etcdshim.watch_index": {"W": "racos.moved:W"},
    "racos.node.applier": {"Batch": "racos.node.requests.applier:DecidedBatch"},
    "racos.node.checkpoint": {"Keeper": "racos.node.log.checkpoint:StepObserver"},
    "racos.node.engines": {"QueueLibrary": "racos.node.engines:QueueCatalog"},
    "racos.node.gathering": {"Gathering": "racos.node.requests.pacing:Pacing"},
    "racos.node.library": {"Library": "racos.node.log.catalog:Catalog"},
    "racos.node.parts": {"Parts": "racos.node.fragments.local:LocalFragments"},
    "racos.node.post": {"Post": "racos.node.peers.outbound:Outbound"},
    "racos.node.reading": {"Reading": "racos.node.log.records:LogReader"},
    "racos.node.rebuild": {"Found": "racos.node.fragments.values:Loaded"},
    "racos.node.tending": {"Tending": "racos.node.log.keeper:Background"},
    "racos.storage.batch": {"Batch": "racos.storage.group_commit:GroupCommit"},
    "racos.storage.log": {"Batch": "racos.storage.group_commit:GroupCommit"},
    "racos.sim.engines": {
        name: f"racos.sim.engines_cli:{name}" for name in ("app", "engines", "run")
    },
    "racos.sim.explore_cli": {
        name: f"racos.sim.explore_shapes:{name}"
        for name in ("CONFIGURATIONS", "N3", "N4", "N5", "Search")
    },
}
# Modules without a successor that does the same for those who import it, and what to use instead.
RETIRED = {
    "racos.node.auditor": (
        "members compare their states by sums since: see racos.node.integrity.comparison"
    ),
}


def _moved() -> dict[str, str]:
    moved = {}
    for package, names in _PACKAGES.items():
        top = "etcdshim" if package.startswith("etcdshim") else ".".join(package.split(".")[:2])
        for name in names.split():
            new, _, old = name.partition("=")
            moved[f"{top}.{old or new}"] = f"{package}.{new}"
    return moved


MOVED = _moved()  # old name -> new name


class _Finder:
    """Asked by Python for modules that are nowhere else."""

    @classmethod
    def find_spec(
        cls, name: str, _path: object = None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in RETIRED:
            raise ModuleNotFoundError(f"{name} is gone: {RETIRED[name]}", name=name)
        # importlib.abc, which has the base class, takes longer to import than all of this package.
        return ModuleSpec(name, cls()) if name in MOVED else None  # type: ignore[arg-type]

    def create_module(self, _spec: ModuleSpec) -> None:
        """An empty one, which the moved one replaces."""

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        moved = sys.modules[name] = import_module(MOVED[name])
        for old, place in NAMES.get(name, {}).items():
            setattr(moved, old, resolve_name(place))


def find_moved() -> None:
    """From now on the old names are found."""
    if _Finder not in sys.meta_path:
        sys.meta_path.append(_Finder)


def find_name(module: str, name: str) -> object:
    """For the `__getattr__` of a module that stayed when some of its names went."""
    if name not in NAMES[module]:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    return resolve_name(NAMES[module][name])
