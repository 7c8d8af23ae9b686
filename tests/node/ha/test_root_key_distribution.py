"""Looking for a root key that was missed; `tests/faults/test_thief.py` and clusters of processes try the rest."""

import asyncio
from types import SimpleNamespace
from typing import Any

from structlog.testing import capture_logs

from strongroom_node.ha.root_key_distribution import RootKeyDistributor


async def test_nothing_is_looked_for_once_the_root_key_is_there() -> None:
    store: Any = SimpleNamespace(
        barrier=SimpleNamespace(is_behind=False), log=None, settings=SimpleNamespace(node_id="n0")
    )
    succession = RootKeyDistributor(store, lambda reason: None)
    with capture_logs() as said:
        running = asyncio.ensure_future(succession.run())
        succession.on_root_key_missing()
        for _ in range(5):
            await asyncio.sleep(0)
        running.cancel()
    assert said == []
