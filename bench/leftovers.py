"""What earlier cases and runs have left in a store: it must not pass for a wrong answer."""

from typing import Final

from etcdshim.pb import rpc_pb2 as pb

from .cases import KUBE, TXN, Case
from .kube import OBJECTS_END, OBJECTS_START
from .probe import ask
from .workload import RANGE_PATH, key_of

_DELETE_PATH: Final = "/etcdserverpb.KV/DeleteRange"
_DELETE_TIMEOUT_S: Final = 120.0  # there may be a million keys


async def clear(endpoint: str, case: Case) -> int:
    """Delete the keys that a case is going to create. Returns the revision then: whatever is not
    newer was not written by this case. Raises ConnectionError or TimeoutError."""
    created = {
        KUBE: (OBJECTS_START, OBJECTS_END),
        # Else the first transaction on each key would be refused, and count as one that has put.
        TXN: (key_of(0), key_of(case.key_count)),
    }
    if case.workload in created:
        start, end = created[case.workload]
        deletion = pb.DeleteRangeRequest(key=start, range_end=end)
        await ask(endpoint, _DELETE_PATH, deletion.SerializeToString(), _DELETE_TIMEOUT_S)
    # Not the revision of `Status`, which may lag.
    read = pb.RangeRequest(key=key_of(0), count_only=True)
    answer = await ask(endpoint, RANGE_PATH, read.SerializeToString())
    return int(pb.RangeResponse.FromString(answer).header.revision)
