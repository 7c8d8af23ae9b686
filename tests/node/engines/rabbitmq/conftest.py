"""A node with the rabbitmq engine, before a stand-in for RabbitMQ's management API."""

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
    """A node with the engine at `rabbitmq/`, configured."""
    monkeypatch.setattr(
        credentials, "IN_FLIGHT_SECONDS_MAX", 0.01
    )  # a removal waits so long for questions that are under way
    async with running_node() as made:
        made.core.components.plugins.register(ENGINE)
        await made.request("update", "sys/mounts/rabbitmq", type="rabbitmq")
        await made.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
        yield made
