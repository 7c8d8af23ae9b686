"""The pause of a sweep's garbage collection does not grow with the data."""

import pytest

from strongroom_node.process import heap


@pytest.mark.parametrize(("block_count", "collection_count"), [(500_000, 1), (5_000_000, 0)])
def test_only_a_small_heap_is_collected(monkeypatch, block_count, collection_count):
    collections = []
    with monkeypatch.context() as patch:
        patch.setattr(heap.sys, "getallocatedblocks", lambda: block_count)
        patch.setattr(heap.gc, "collect", lambda: collections.append(1))
        heap.trim_heap()
    assert len(collections) == collection_count
