"""What later writes wait for while many keys are deleted: calls, most of them for a whole step."""

from pathlib import Path

import pytest

from racos.mvcc.command import Command, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn
from racos.mvcc.removal import KEYS_PER_STEP
from racos.mvcc.store import Store
from racos.storage.index import Index
from tests.micro.count import CallCount

KEYS = 4 * KEYS_PER_STEP
PARTS = tuple(DeleteRange(b"%04d" % start, b"%04d" % (start + 64)) for start in range(0, KEYS, 64))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "python", "c"),
    [(DeleteRange(b"0", b"9"), 0.05, 3), (LeaseRevoke(7), 0.05, 3), (Txn((), PARTS, ()), 1.2, 6)],
    ids=["range", "lease", "transaction"],
)
def test_later_writes_wait_for_few_calls_per_key(
    tmp_path: Path, command: Command, python: float, c: float
) -> None:
    index = Index(tmp_path / "index", member_id=1, cluster_id=1)
    store = Store(index)
    store.apply(LeaseGrant(7, 60))
    for number in range(KEYS):
        store.apply(Put(b"%04d" % number, b"v" * 300, 7))
    store.commit()
    with CallCount() as calls:
        preparation = store.prepare(command)
        sum(preparation.steps)
        store.apply(command, preparation=preparation)
    assert store.count(b"0", b"9") == 0
    assert store.owes
    index.close()
    assert calls.python.total() / KEYS < python, calls.functions.most_common(20)
    assert calls.c.total() / KEYS < c, calls.functions.most_common(20)
