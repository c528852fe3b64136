"""Versions whose large value is coded anew: they have the same bytes, under another name."""

from racos.mvcc.command import Recode
from racos.mvcc.encoding import coded_name
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex, Replaced

__all__ = ["recode"]


def recode(command: Recode, index: KeyIndex, history: History) -> list[Replaced]:
    """Replace the values that came in one slot wherever they are."""
    changed: list[Replaced] = []
    for number, key, value in command.values:
        changed += index.replace(key, coded_name(command.round, command.lane, number), value)
    history.replace(changed)
    return changed
