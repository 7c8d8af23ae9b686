"""`sys/config/`, beyond what the recorded answers tell."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def node():
    async with running_node() as made:
        yield made


async def test_credentials_are_not_shared_with_every_page(node):
    refusal = await node.expect_error("update", "sys/config/cors", allowed_origins="*", allow_credentials=True)
    assert isinstance(refusal, BadRequest)
    assert "every page" in refusal.messages[0]
    await node.request("update", "sys/config/cors", allowed_origins="*")
    await node.request("update", "sys/config/cors", allowed_origins="https://a.example", allow_credentials=True)
    assert (await node.request("read", "sys/config/cors")).data["allow_credentials"] is True
