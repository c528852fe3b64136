"""What of an answer is the same, whoever gives it."""

from typing import Any

from google.protobuf.message import Message

from etcdshim.pb import rpc_pb2 as pb


def without_order(answer: Any) -> Message:
    """Where etcd promises none; and the seconds that a lease has left."""
    if isinstance(answer, pb.LeaseTimeToLiveResponse):
        answer.keys[:] = sorted(answer.keys)
        answer.TTL = min(answer.TTL, 1)
    elif isinstance(answer, pb.RangeStreamResponse):
        _forget_leases(answer.range_response)
    elif isinstance(answer, pb.RangeResponse | pb.TxnResponse):
        _forget_leases(answer)
    elif isinstance(answer, pb.LeaseLeasesResponse):
        ids = sorted(lease.ID for lease in answer.leases)
        answer = pb.LeaseLeasesResponse(leases=[pb.LeaseStatus(ID=each) for each in ids])
    return answer  # type: ignore[no-any-return]


def _forget_leases(answer: pb.RangeResponse | pb.TxnResponse) -> None:
    """Of keys without values: with `keys_only`, later versions of etcd leave them out."""
    if isinstance(answer, pb.TxnResponse):
        for response in answer.responses:
            nested = getattr(response, response.WhichOneof("response"))
            if isinstance(nested, pb.RangeResponse | pb.TxnResponse):
                _forget_leases(nested)
        return
    for found in answer.kvs:
        if not found.value:
            found.lease = 0
