"""An index whose files the kernel does not have in memory."""

import os
import resource
from itertools import islice

import pytest

from tests.storage.test_index import open_index
from tests.storage.test_merging import VALUE, flush, keys


def fetched_bytes(path, read):
    """From the disk, by this thread, once the file has left memory."""
    with path.open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        before = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
        read(file)
        return 512 * (resource.getrusage(resource.RUSAGE_THREAD).ru_inblock - before)


def test_a_scan_has_the_next_values_fetched_with_those_that_it_reads(tmp_path):
    index = open_index(tmp_path)
    flush(index, keys(range(1000)))
    (path,), more = tmp_path.glob("*.blob"), 150 * len(VALUE)
    scanned = fetched_bytes(path, lambda _file: list(islice(index.scan(b"k", b"l"), 100)))
    index.close()
    if fetched_bytes(path, lambda file: [file.read(len(VALUE)) for _ in range(100)]) < more:
        pytest.skip("this file system does not read ahead")
    assert scanned >= more
