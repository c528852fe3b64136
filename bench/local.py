"""Clusters on this machine: the package beside this one, whose name depends on where that is."""

from typing import TYPE_CHECKING

if TYPE_CHECKING or __package__ == "bench":
    from cluster.find import NotFound, find_program
    from cluster.help import Commands
    from cluster.interruption import interruptible
    from cluster.process import State
    from cluster.stock import EtcdCluster, named_for
    from cluster.supervisor import ClusterError, LocalCluster, Supervisor
else:  # installed
    from racos_cluster.find import NotFound, find_program
    from racos_cluster.help import Commands
    from racos_cluster.interruption import interruptible
    from racos_cluster.process import State
    from racos_cluster.stock import EtcdCluster, named_for
    from racos_cluster.supervisor import ClusterError, LocalCluster, Supervisor

__all__ = [
    "ClusterError",
    "Commands",
    "EtcdCluster",
    "LocalCluster",
    "NotFound",
    "State",
    "Supervisor",
    "find_program",
    "interruptible",
    "named_for",
]
