"""Markers: small keys of the client that tell what became of its writes.

Each write demands that a marker is still at the revision `base`, and replaces it in the same
transaction. So of everything that names this marker and this base, one thing at most ever takes
effect, and the marker says which. docs/client.md has the whole argument.
"""

import re
import secrets
from typing import NamedTuple, Self

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb

_KEY = re.compile(r"([0-9a-f]{16})@([1-9][0-9]{0,18})@([!-~]+)")
_FENCE = "-"


class WriteKey(NamedTuple):
    """Names one write for good. `str(key)` and `WriteKey.parse` bring it through a file."""

    token: str
    base: int
    marker: str

    @classmethod
    def on(cls, marker: str, base: int) -> Self:
        """The key of a new write on a marker as it is since the revision `base`."""
        return cls(secrets.token_hex(8), base, marker)

    @classmethod
    def parse(cls, text: str) -> Self:
        match = _KEY.fullmatch(text)
        if match is None:
            raise ValueError(f"not the key of a write: {text!r}")
        return cls(match[1], int(match[2]), match[3])

    def __str__(self) -> str:
        return f"{self.token}@{self.base}@{self.marker}"

    def compare(self) -> pb.Compare:
        """That nothing has followed the base yet."""
        return pb.Compare(
            key=self.marker.encode(),
            target=pb.Compare.MOD,
            result=pb.Compare.EQUAL,
            mod_revision=self.base,
        )

    def mark(self) -> pb.RequestOp:
        """The write has followed."""
        return self._follow(self.token)

    def fence(self) -> pb.RequestOp:
        """Something else has, so the write cannot any more."""
        return self._follow(_FENCE)

    def _follow(self, who: str) -> pb.RequestOp:
        value = f"{self.base} {who}".encode()
        put = pb.PutRequest(key=self.marker.encode(), value=value, ignore_lease=True)
        return pb.RequestOp(request_put=put)

    def look(self) -> pb.RequestOp:
        return pb.RequestOp(request_range=pb.RangeRequest(key=self.marker.encode()))

    def settle(self) -> pb.TxnRequest:
        """Fence the write unless something has followed already; then tell what."""
        return pb.TxnRequest(
            compare=[self.compare()], success=[self.fence()], failure=[self.look()]
        )

    def verdict(self, found: pb.RangeResponse) -> Verdict:
        """What a marker says about this write."""
        if not found.kvs:
            return Verdict(gone=True)
        kv: kv_pb2.KeyValue = found.kvs[0]
        if kv.mod_revision == self.base:
            return Verdict(open=True)
        base, _, who = kv.value.decode("ascii", "replace").partition(" ")
        if base != str(self.base):
            return Verdict(gone=True)
        if who != self.token:
            return Verdict()
        return Verdict(revision=kv.mod_revision)


class Verdict(NamedTuple):
    """At most one of these; none: the write has not taken effect, and cannot any more."""

    revision: int = 0  # it was committed there
    open: bool = False  # it has not taken effect; if it is on its way, it still may
    gone: bool = False  # the marker has forgotten; the write cannot take effect any more
