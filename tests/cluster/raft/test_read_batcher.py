"""Concurrent reads share one read index request, and never join a request that was already sent or cancelled."""

import asyncio
from types import SimpleNamespace
from typing import Any

from strongroom_cluster.raft.read_batcher import ReadIndexBatcher
from strongroom_cluster.raft.stats import RaftStats


class FakeCore:
    """Records the read index callbacks, and counts the requests sent to other nodes."""

    def __init__(self) -> None:
        self.callbacks: list[Any] = []
        self.send_count = 0

    def request_read_index(self, callback: Any) -> None:
        self.callbacks.append(callback)

    def send_read_requests(self) -> None:
        self.send_count += 1


def create_batcher() -> tuple[ReadIndexBatcher, FakeCore, RaftStats]:
    core, stats = FakeCore(), RaftStats()
    return ReadIndexBatcher(SimpleNamespace(stats=stats), core), core, stats


async def test_reads_in_one_loop_iteration_share_a_request() -> None:
    batcher, core, stats = create_batcher()
    early = [batcher.request_read_index() for _ in range(3)]
    await asyncio.sleep(0)
    late = batcher.request_read_index()
    await asyncio.sleep(0)
    assert (core.send_count, len(core.callbacks)) == (2, 2)
    core.callbacks[0](7)
    assert [future.result() for future in early] == [7, 7, 7]
    assert not late.done()
    core.callbacks[1](None)
    assert late.result() is None
    assert stats.reads_rejected == 1


async def test_cancelled_batch_is_not_reused_by_later_reads() -> None:
    batcher, core, _ = create_batcher()
    cancelled = batcher.request_read_index()
    batcher.cancel_pending()
    await asyncio.sleep(0)
    assert core.send_count == 0
    later = batcher.request_read_index()
    core.callbacks[0](None)
    core.callbacks[1](9)
    await asyncio.sleep(0)
    assert (cancelled.result(), later.result(), core.send_count) == (None, 9, 1)
