"""A node with the Azure engine, whose application has exactly the permissions that Vault's documentation lists."""

import json

import pytest
from support.fakes.azure.graph import GROUP_MEMBERS, OWNED_APPLICATIONS
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT, advance
from support.harness.node import running_node

from strongroom_node.engines.azure import credentials
from strongroom_node.sdk.errors import NotFound


class Mount:
    """The engine at `azure/`. Its tenant has the groups `ops` and `dev`."""

    scope = f"/subscriptions/{SUBSCRIPTION}/resourceGroups/Web Site"

    def __init__(self, node, azure):
        self.node, self.azure = node, azure
        self.root = azure.add_application(OWNED_APPLICATIONS, GROUP_MEMBERS)
        self.existing = azure.add_application()
        self.groups = {name: azure.graph.add_group(name) for name in ("ops", "dev")}
        azure.arm.assign(self.root, "User Access Administrator")
        self.initial_state = self.describe_cloud()

    def describe_cloud(self):
        objects = self.azure.graph.objects.values()
        listed = {
            entry.id: (sorted(entry.members), [password.key_id for password in entry.passwords]) for entry in objects
        }
        return listed, set(self.azure.arm.assignments)

    def list_access(self, client_id):
        """Return the names of a client's Azure roles and groups."""
        (principal,) = self.azure.graph.find("servicePrincipals", appId=client_id)
        roles = [name for name, scope in self.azure.arm.list_roles(principal.id) if scope == self.scope]
        return roles + [name for name, group in self.groups.items() if principal.id in group.members]

    def can_log_in(self, lease):
        return self.azure.graph.find_login(lease.data["client_id"], lease.data["client_secret"]) is not None

    async def configure(self):
        credentials = {"client_id": self.root.client_id, "client_secret": self.root.client_secret}
        await self.node.request("update", "azure/config", subscription_id=SUBSCRIPTION, tenant_id=TENANT, **credentials)

    async def write_role(self, roles=None, groups=None, **fields):
        if roles is not None:
            fields["azure_roles"] = json.dumps([{"role_name": name, "scope": self.scope} for name in roles])
        if groups is not None:
            fields["azure_groups"] = json.dumps([{"group_name": name} for name in groups])
        return await self.node.request("update", "azure/roles/App", **fields)

    async def issue(self):
        return await self.node.request("read", "azure/creds/app")

    async def revoke(self, lease):
        await self.node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)

    async def assert_nothing_remains(self):
        """Let all intents, second passes and retries run, and compare Azure and the store with their initial state."""
        await advance(self.node, *[310] * 8)
        assert self.describe_cloud() == self.initial_state
        assert not self.node.core.components.router.find("azure/").engine.view.list_page("application/")
        assert isinstance(await self.node.expect_error("list", "sys/leases/lookup/azure/creds/app"), NotFound)


@pytest.fixture
async def mount(azure, monkeypatch):
    monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.001)
    async with running_node() as node:
        azure.clock.attach(node)
        await node.request("update", "sys/mounts/azure", type="azure")
        mount = Mount(node, azure)
        await mount.configure()
        yield mount
