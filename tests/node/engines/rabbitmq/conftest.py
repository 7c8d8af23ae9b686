"""Fixtures for the rabbitmq engine, which runs against a fake management API."""

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.harness.node import running_node

from strongroom_node.engines.rabbitmq import ENGINE, credentials


@pytest.fixture
def rabbitmq():
    with running_rabbitmq() as fake:
        yield fake


@pytest.fixture
async def node(rabbitmq, monkeypatch):
    """Run a node with the engine mounted and configured at `rabbitmq/`."""
    monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.01)  # revocation waits this long for calls in flight
    async with running_node() as node:
        node.core.components.plugins.register(ENGINE)
        await node.request("update", "sys/mounts/rabbitmq", type="rabbitmq")
        await node.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
        yield node
