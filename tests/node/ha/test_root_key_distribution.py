"""Fetching a missed root key. `tests/faults/test_thief.py` and the process clusters test the rest."""

import asyncio
from types import SimpleNamespace
from typing import Any

from structlog.testing import capture_logs

from strongroom_node.ha.root_key_distribution import RootKeyDistributor


async def test_root_key_is_not_fetched_once_the_barrier_has_it() -> None:
    store: Any = SimpleNamespace(
        barrier=SimpleNamespace(is_behind=False), log=None, settings=SimpleNamespace(node_id="n0")
    )
    distributor = RootKeyDistributor(store, lambda reason: None)
    with capture_logs() as logs:
        task = asyncio.ensure_future(distributor.run())
        distributor.on_root_key_missing()
        for _ in range(5):
            await asyncio.sleep(0)
        task.cancel()
    assert logs == []
