"""A node with a gcp mount, whose credentials have only the permissions that Vault documents."""

import pytest
from support.fakes.gcp.mounts import KEY_ADMIN, running_gcp_node

DOCUMENTED_PERMISSIONS = [
    *(f"iam.serviceAccounts.{verb}" for verb in ("create", "delete", "get", "list", "update", "getAccessToken")),
    *KEY_ADMIN,
    *("*.getIamPolicy", "*.setIamPolicy", "bigquery.datasets.get", "bigquery.datasets.update"),
]


@pytest.fixture
def root_account(gcp):
    return gcp.iam.add_account("strongroom", DOCUMENTED_PERMISSIONS)


@pytest.fixture
def app(gcp):
    """An account that the engine did not create."""
    return gcp.iam.add_account("app")


@pytest.fixture
async def node(gcp, root_account):
    gcp.policies.bindings["storage/b/logs"] = []
    async with running_gcp_node(gcp) as node:
        await node.request("update", "sys/mounts/gcp", type="gcp")
        await node.request("update", "gcp/config", credentials=gcp.iam.add_key(root_account).file, ttl="1h")
        yield node
