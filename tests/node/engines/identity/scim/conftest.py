"""A node behind a listener, with a SCIM client."""

import pytest
from support.harness.clients.scim import register_provider
from support.harness.edge import edge
from support.harness.node import running_node


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def okta(node):
    async with edge(node.core) as server:
        yield await register_provider(node, server)


@pytest.fixture
async def entra(node, okta):
    """Return a second client."""
    return await register_provider(node, okta.server, "entra")
