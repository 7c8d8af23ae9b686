"""A node with the Azure auth method, whose application has only the permissions that a test grants."""

import pytest
from support.fakes.azure.tenant import ARM, TENANT
from support.harness.node import running_node


@pytest.fixture
def application(azure):
    return azure.add_application()


@pytest.fixture
async def node(azure, application):
    async with running_node() as node:
        azure.clock.attach(node)
        await node.request("update", "sys/auth/azure", type="azure")
        credentials = {"client_id": application.client_id, "client_secret": application.client_secret}
        await node.request("update", "auth/azure/config", tenant_id=TENANT, resource=ARM, **credentials)
        yield node
