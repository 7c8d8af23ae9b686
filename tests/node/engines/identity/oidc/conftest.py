"""Fixtures for the OIDC tests: a node with one userpass user."""

import msgspec
import pytest
from support.harness.node import running_node


class ProviderHarness:
    """A node with the user `ann`, who can read and update everything under `identity/oidc/`."""

    def __init__(self, node):
        self.node = node

    async def set_up(self):
        node = self.node
        await node.policy("user", 'path "identity/oidc/*" { capabilities = ["read", "update"] }')
        await node.request("update", "sys/auth/userpass", type="userpass")
        self.ann, self.ann_id = await self.user("ann")

    async def user(self, name):
        node = self.node
        await node.request("update", f"auth/userpass/users/{name}", password="password", token_policies="user")
        auth = (await node.request("update", f"auth/userpass/login/{name}", "", password="password")).auth
        return auth.client_token, auth.entity_id

    async def write(self, path, **fields):
        return await self.node.request("update", f"identity/oidc/{path}", **fields)

    async def read(self, path, token="root", **fields):
        return (await self.node.request("read", f"identity/oidc/{path}", token, **fields)).data

    async def plain(self, operation, path, token="", /, **fields):
        """Return the status and JSON body of a raw response."""
        raw = (await self.node.request(operation, f"identity/oidc/{path}", token, **fields)).raw
        return raw.status, msgspec.json.decode(raw.body)

    async def key_ids(self, path=".well-known/keys"):
        return [key["kid"] for key in (await self.plain("read", path))[1]["keys"]]


@pytest.fixture
async def harness():
    async with running_node(api_addr="http://127.0.0.1:8200") as node:
        harness = ProviderHarness(node)
        await harness.set_up()
        yield harness
