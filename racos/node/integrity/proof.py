"""Whether what this replica holds may be shown: its state is compared, read again, and replaced.

Until a majority agrees with it, and from the moment it is known to be wrong, no read, no write and
no watch is answered from it. A wrong state is replaced by that of a member that is right, as for a
member that is far behind; then everything begins anew, with the question whether that one is right.
"""

from collections.abc import Callable

from racos.core.quorum import bits
from racos.node.common import Common
from racos.node.integrity.comparison import Comparing, Comparison
from racos.node.integrity.index_check import Rereading
from racos.node.log.checkpoint import PROVEN
from racos.node.log.keeper import Keeper
from racos.node.requests.applier import Applier

ALONE_SECONDS = 2.0  # then a state proven in an earlier life may be read, if too few can be asked
# Noted of an index that did not add up. The others agree with its sums, and cannot tell.
_SUSPECT = b"?"


class Proof:
    """One per driver. Everything below `upto()` is applied; `hide` is called when the state is
    found wrong, `show` when it is proven."""

    __slots__ = (
        "_applier",
        "_begun_at",
        "_hide",
        "_is_only_voter",
        "_is_suspect",
        "_keeper",
        "_shelf",
        "_show",
        "_total",
        "_was_proven",
        "comparison",
        "proven",
        "rereading",
    )

    def __init__(
        self,
        common: Common,
        applier: Applier,
        keeper: Keeper,
        comparing: Comparing,
        now: float,
        *,
        upto: Callable[[], int],
        hide: Callable[[], None],
        show: Callable[[], None],
    ) -> None:
        self._total = common.quorum.total
        self._is_only_voter = common.quorum.everyone == 1 << common.me
        self._shelf = shelf = common.shelf
        self._applier = applier
        self._keeper = keeper
        self._hide = hide
        self._show = show
        self._begun_at = now
        noted = shelf.get(PROVEN)
        self._was_proven, self._is_suspect = noted == b"", noted == _SUSPECT
        if self._is_suspect:
            common.report("state.suspect: it was found wrong, and is not shown until it adds up")
        is_news = noted is None and applier.position > 0
        self.comparison = Comparison(common, applier.notes, upto, comparing, is_news)
        self.rereading = Rereading(shelf, comparing.every, now, common.clock)
        self.proven = self.comparison.proven and not self._is_suspect  # read for every request

    def is_readable(self, now: float) -> bool:
        """Whether a read that may be out of date can be answered. With too few others to ask it
        can, if this state has grown from a proven one and none of them objects."""
        if self.proven:
            return True
        has_waited = now - self._begun_at >= ALONE_SECONDS
        return self._was_proven and has_waited and not self.comparison.is_disputed

    def wants_alarm(self) -> bool | None:
        """Whether members differ and no majority agrees; None as long as this one cannot say."""
        if not self.proven:
            return None
        return self.comparison.wants_alarm(self._applier.store.alarms.corrupt)

    def tick(self, now: float, connected: int) -> None:
        """ShelfError if the state is wrong and there are no others to take one from."""
        comparison = self.comparison
        self._applier.note_again()
        if not comparison.right:
            self._reread(now)
        self.wants_alarm()  # a switch of it is looked into at once, not when somebody asks
        comparison.tick(now, connected)
        if (comparison.proven and not self._is_suspect) != self.proven:
            self.proven = not self.proven
            self._note()
            if self.proven:
                self._show()
            else:
                self._hide()
        elif comparison.right and self._was_proven:  # found wrong before this life had proven it
            self._note()
        self._keeper.sender.withheld = comparison.withheld
        receiver = self._keeper.receiver
        if (peer := receiver.next_of(bits(comparison.right & connected))) is not None:
            receiver.replace(peer, self._applier.position)

    def _reread(self, now: float) -> None:
        if self.rereading.tick(now):
            self._is_suspect &= not self.rereading.passes
            return
        why = "the index does not add up to what was written to it"
        if self._is_only_voter:
            self._shelf.condemn(why)
        self.comparison.condemn(~self.comparison.wrong & (1 << self._total) - 1, why)
        self._is_suspect = True
        self._note()

    def trust(self, other: Proof) -> None:
        """The same state, as another one has judged it."""
        self.proven = self.comparison.proven = other.proven

    def _note(self) -> None:
        """For the next start."""
        if self._is_suspect:
            self._shelf.put(PROVEN, _SUSPECT)
        elif self.proven:
            self._shelf.put(PROVEN, b"")
        else:
            self._shelf.delete(PROVEN)
        self._was_proven &= self.proven and not self._is_suspect
        self._keeper.catalog.dirty = True

    def close(self) -> None:
        self.rereading.close()
