"""Why a node could not answer; the texts are what etcd says to its clients in the same case."""


class Unavailable(Exception):
    """The cluster could not answer; the outcome of a write is unknown. `text` is for the client."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class RequestTimedOut(Unavailable):
    """No quorum answered within the server's request timeout."""

    def __init__(self) -> None:
        super().__init__("etcdserver: request timed out")


class NotForLearner(Unavailable):
    """This member has no vote, and nobody writes or reads for it. Nothing was proposed."""

    def __init__(self) -> None:
        super().__init__("etcdserver: rpc not supported for learner")


class ServerStopped(Unavailable):
    """The node is shutting down."""

    def __init__(self) -> None:
        super().__init__("etcdserver: server stopped")


class ShelfClosed(Unavailable):
    """The index was closed while a read went through it: the node ends, or goes on with the state
    of another member, or with another number of members."""

    def __init__(self) -> None:
        super().__init__("etcdserver: request timed out")


class TooManyRequests(Exception):
    """A queue bound was hit; nothing was proposed (etcd: `etcdserver: too many requests`)."""


class Corrupt(Exception):
    """Stored bytes failed verification and no good copy could be had; they are never served."""


class MemberRemoved(Exception):
    """This member has left its cluster for good."""

    def __init__(self) -> None:
        super().__init__(
            "this member was removed from the cluster, and its data directory is of no more use: "
            "to come back it has to be added again, with an empty one"
        )


class ShelfError(Exception):
    """The index of this replica cannot be used; one line says which file and why."""


class ShelfFull(ShelfError):
    """The index finds no space on its disk; nothing else is wrong with it."""


class ShelfTorn(ShelfError):
    """The index holds no state that there ever was, whole as its files are."""
