"""`sys/config/`: behavior that the conformance recordings do not cover."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def test_cors_rejects_credentials_with_a_wildcard_origin(node):
    error = await node.expect_error("update", "sys/config/cors", allowed_origins="*", allow_credentials=True)
    assert isinstance(error, BadRequest)
    assert "any website" in error.messages[0]
    await node.request("update", "sys/config/cors", allowed_origins="*")
    await node.request("update", "sys/config/cors", allowed_origins="https://a.example", allow_credentials=True)
    assert (await node.request("read", "sys/config/cors")).data["allow_credentials"] is True
