"""What most parts of a node stand on. `racos.node.assembly` gives it to them."""

from collections.abc import Callable
from typing import NamedTuple

from racos.core.quorum import Quorum
from racos.erasure.codec import Codec
from racos.mvcc.shelf import Shelf
from racos.node.disk.reader import AtOnce, Reader
from racos.node.peers.wire import NodeMessage
from racos.node.slices import stopped
from racos.storage.log import Log

KEY_BYTES = 400  # of a key in a report: those of Kubernetes fit


class Common(NamedTuple):
    me: int  # the own lane
    quorum: Quorum
    codec: Codec
    log: Log
    shelf: Shelf  # the index
    tell: Callable[[int, NodeMessage], None]  # a message to a peer, if it is connected
    report: Callable[[str], None]  # a line for the operator
    reader: Reader = AtOnce()
    clock: Callable[[], float] = stopped


def shown_key(key: bytes) -> str:
    """For a report: in quotes, and on one line whatever is in it."""
    return repr(key[:KEY_BYTES].decode(errors="replace")) + ".." * (len(key) > KEY_BYTES)
