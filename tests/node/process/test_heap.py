"""Free memory returns to the system, and the pause of a garbage collection does not grow with the data."""

import os
import subprocess
import sys

import pytest

from strongroom_node.process import heap

RELEASE_FRAGMENTED_HEAP = """
import sys
from pathlib import Path
from strongroom_node.process.heap import release_free_pages
from strongroom_storage.process_memory import lock_memory

def read_private_kib():
    return int(Path("/proc/self/status").read_text().partition("RssAnon:")[2].split()[0])

if sys.argv[1] == "locked":
    lock_memory()
bytes(4 << 20)  # once it has freed a large block, glibc takes smaller ones from the heap
size = int(sys.argv[2])
before = read_private_kib()
blocks = [b"a" * size for _ in range((32 << 20) // size)][::-16]
for _ in range(3):
    print(read_private_kib() - before)
    release_free_pages()
assert all(block == b"a" * size for block in blocks)
"""
NEEDS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to lock memory")


@pytest.mark.integration
@pytest.mark.parametrize("size", [20_000, 512 << 10])
@pytest.mark.parametrize("memory", ["unlocked", pytest.param("locked", marks=NEEDS_ROOT)])
def test_free_pages_between_live_blocks_are_released(memory, size):
    output = subprocess.check_output([sys.executable, "-c", RELEASE_FRAGMENTED_HEAP, memory, str(size)])
    before_kib, *after_kib = map(int, output.split())
    assert before_kib > 24 << 10
    assert max(after_kib) < 8 << 10


@pytest.mark.parametrize(("block_count", "collection_count"), [(500_000, 1), (5_000_000, 0)])
def test_only_a_small_heap_is_collected(monkeypatch, block_count, collection_count):
    collections = []
    with monkeypatch.context() as patch:
        patch.setattr(heap.sys, "getallocatedblocks", lambda: block_count)
        patch.setattr(heap.gc, "collect", lambda: collections.append(1))
        heap.trim_heap()
    assert len(collections) == collection_count
