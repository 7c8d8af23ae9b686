"""A paced loop yields to the event loop by elapsed time, as well as by count."""

import asyncio
from types import SimpleNamespace

import pytest

from strongroom_node.sdk.concurrency import pacing


@pytest.mark.parametrize(("seconds_per_item", "items_per_slice"), [(0.0, 100), (0.0016, 2), (1.0, 1)])
async def test_time_slice_ends_at_its_duration_or_item_limit(monkeypatch, seconds_per_item, items_per_slice):
    done, seen = [], set()
    monkeypatch.setattr(pacing, "time", SimpleNamespace(perf_counter=lambda: len(done) * seconds_per_item))

    async def observe():
        while True:
            seen.add(len(done))
            await asyncio.sleep(0)

    observer = asyncio.create_task(observe())
    async for item in pacing.iter_time_sliced(range(200)):
        done.append(item)
    observer.cancel()
    assert sorted(seen) == list(range(items_per_slice, 201, items_per_slice))
