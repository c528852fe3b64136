"""Changes of the configuration as batches: each is alone in its own, and there is no store in it.

Replicas tell their core of it when the batch is applied (`Replica.change`, `Replica.end_before`).
"""

from racos.core.config import Change
from racos.core.generations import Regroup
from racos.pb import batch_pb2 as pb

# By `Change.on` and `.vetoless`. The third is a kind, and no field of the first: an earlier version
# would pass over a field, and use the veto that it has lost.
_KINDS = {(False, False): "lane_off", (True, False): "lane_on", (False, True): "lane_off_vetoless"}
_MEANINGS = {kind: meaning for meaning, kind in _KINDS.items()}


def encode(change: Change | Regroup) -> bytes:
    """The descriptor of a batch with this change."""
    batch = pb.Batch()
    if isinstance(change, Regroup):
        regroup = batch.commands.add().regroup
        regroup.SetInParent()
        regroup.generation = change.generation
        for id_, directory in change.ready:
            regroup.ready.add(id=id_, directory=directory)
        regroup.informed.extend(change.informed)
        regroup.pairs = change.pairs
        return batch.SerializeToString()
    command = getattr(batch.commands.add(), _KINDS[change.on, change.vetoless])
    command.SetInParent()  # a message of zeros is still there
    command.lane, command.epoch = change.lane, change.epoch
    return batch.SerializeToString()


def found_in(batch: pb.Batch) -> Change | Regroup | None:
    """The change that a batch is; None if it holds commands for the store."""
    if len(batch.commands) != 1:
        return None
    kind = batch.commands[0].WhichOneof("kind")
    if kind == "regroup":
        regroup = batch.commands[0].regroup
        ready = tuple([(each.id, each.directory) for each in regroup.ready])
        return Regroup(regroup.generation, ready, tuple(regroup.informed), regroup.pairs)
    if kind not in _MEANINGS:
        return None
    on, vetoless = _MEANINGS[kind]
    command = getattr(batch.commands[0], kind)
    return Change(command.lane, on, command.epoch, vetoless)
