"""A node, a receiver, and short delays."""

import asyncio

import pytest
from support.harness.node import running_node
from support.harness.polling import TIMEOUT_SECONDS
from support.servers.webhook_receiver import WebhookReceiver

from strongroom_client.common.backoff import Backoff
from strongroom_node.webhooks import collector, sender


class Hook:
    """The webhook `chat` of a node, with its receiver."""

    path = "sys/events/webhooks/chat"

    def __init__(self, node, receiver):
        self.node = node
        self.receiver = receiver

    async def create(self, **fields):
        """Create the webhook, and return its generated secret."""
        settings = {"url": self.receiver.url, "event_types": "kv-v2/data-write", **fields}
        response = await self.node.request("update", self.path, **settings)
        return response and response.data["secret"]

    async def write_secrets(self, *names):
        for name in names:
            await self.node.request("update", f"secret/data/{name}", data={"k": "secret-value"})

    async def wait_for_status(self, **expected):
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while True:
                status = (await self.node.request("read", f"{self.path}/status")).data
                if expected.items() <= status.items():
                    return status
                await asyncio.sleep(0.002)


@pytest.fixture
async def hook(monkeypatch):
    monkeypatch.setattr(sender, "BACKOFF", Backoff(0.002, 0.01))
    monkeypatch.setattr(sender, "HOLD_POLL_SECONDS", 0.002)
    monkeypatch.setattr(collector, "BATCH_DELAY_SECONDS", 0)
    async with WebhookReceiver() as receiver, running_node() as node:
        yield Hook(node, receiver)
