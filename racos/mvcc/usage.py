"""How much the versions held are, kept up to date change by change; the quota rests on it."""

from racos.mvcc.command import KeyValue


class Usage:
    """Bytes of keys and values as clients gave them."""

    __slots__ = ("_dropped", "coded_bytes", "inline_bytes", "versions")

    def __init__(self, versions: int = 0, inline_bytes: int = 0, coded_bytes: int = 0) -> None:
        self.versions = versions
        self.inline_bytes = inline_bytes  # of keys, and of values that are not coded
        self.coded_bytes = coded_bytes  # of values that are, each whole
        self._dropped = 0

    @property
    def added(self) -> int:
        """Grows by one with each version, and never falls."""
        return self.versions + self._dropped

    def add(self, kv: KeyValue) -> None:
        value = kv.value
        self.versions += 1
        if isinstance(value, bytes):
            self.inline_bytes += len(kv.key) + len(value)
        else:
            self.inline_bytes += len(kv.key)
            self.coded_bytes += value.length

    def drop(self, kv: KeyValue) -> None:
        value = kv.value
        if isinstance(value, bytes):
            self.drop_all(1, len(kv.key) + len(value), 0)
        else:
            self.drop_all(1, len(kv.key), value.length)

    def drop_all(self, versions: int, inline_bytes: int, coded_bytes: int) -> None:
        self.versions -= versions
        self._dropped += versions
        self.inline_bytes -= inline_bytes
        self.coded_bytes -= coded_bytes
