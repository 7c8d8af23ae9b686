"""An in-process node behind a real listener."""

from functools import partial

import pytest
from support.harness.clients.subscriber import subscribe
from support.harness.edge import edge
from support.harness.node import running_node


@pytest.fixture
async def node():
    async with running_node() as node, edge(node.core) as node.edge:
        node.log, node.events = node.core.components.node.event_log, node.core.components.events
        node.address = f"http://127.0.0.1:{node.edge.listener.port}"
        node.subscribe = partial(subscribe, node.address)
        node.put = lambda name, prefix="": node.request(
            "update", f"{prefix}secret/data/{name}", data={"key": "hunter2"}
        )
        idle = node.core.components.event_feed._idle_waiters
        node.is_subscriber_idle = lambda: any(request.position == node.log.get_position() for request in idle.values())
        yield node
