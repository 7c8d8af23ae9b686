"""A node with a controlled secret, a requester and two approvers."""

import json

import pytest
from support.harness.audit import run_audited_node
from support.harness.node import running_node

AUTHORIZE = 'path "sys/control-group/authorize" { capabilities = ["update"] }'


class Team:
    """Callers with entities in one namespace, which `prefix` names, and the steps of an approval."""

    def __init__(self, node, prefix=""):
        self.node, self.prefix, self.tokens, self.entities = node, prefix, {}, {}

    async def set_up(self):
        await self.root("sys/mounts/kv", type="kv-v2")
        await self.root("kv/data/prod/db", data={"password": "hunter2"})
        await self.root("auth/token/roles/people", allowed_entity_aliases=["*"], orphan=True)
        await self.policy("approver", AUTHORIZE)
        await self.policy("gated", self.build_rule())
        await self.add_person("alice", "gated", "approver")
        for name in ("bob", "carol", "eve"):
            await self.add_person(name, "approver")
        await self.set_members("bob", "carol")
        return self

    def build_rule(self, path="kv/data/prod/*", *, approvals=2, group="security", factor="", extra='ttl = "1h"'):
        identity = f'identity {{ group_names = ["{group}"]\n approvals = {approvals} }}'
        stanza = f'control_group = {{ {extra}\n factor "{group}" {{ {factor}\n {identity} }} }}'
        return f'path "{path}" {{ capabilities = ["create", "read", "update", "delete", "list"]\n {stanza} }}\n'

    async def root(self, path, /, **data):
        return await self.node.request("update", self.prefix + path, "root", data)

    async def policy(self, name, text):
        await self.root(f"sys/policies/acl/{name}", policy=text)

    async def add_person(self, name, *policies, **fields):
        auth = (await self.root("auth/token/create/people", entity_alias=name, policies=policies, **fields)).auth
        await self.root(f"identity/entity/id/{auth.entity_id}", name=name)
        self.tokens[name], self.entities[name] = auth.client_token, auth.entity_id
        return auth.client_token

    async def set_members(self, *names, group="security"):
        await self.root(f"identity/group/name/{group}", member_entity_ids=[self.entities[name] for name in names])

    async def send(self, name, operation="read", path="kv/data/prod/db", /, **data):
        return await self.node.request(operation, self.prefix + path, self.tokens.get(name, name), **data)

    async def defer(self, name="alice", operation="read", path="kv/data/prod/db", /, **data):
        """Send a request that must wait for approval, and return its wrapping token's description."""
        response = await self.send(name, operation, path, **data)
        assert (response.data, response.headers) == (None, {"X-Strongroom-Approval": "pending"})
        return response.wrap_info

    async def approve(self, pending, *names):
        for name in names or ("bob", "carol"):
            response = await self.send(name, "update", "sys/control-group/authorize", accessor=pending.accessor)
        return response.data["approved"]

    async def show(self, pending, name="alice"):
        return (await self.send(name, "update", "sys/control-group/request", accessor=pending.accessor)).data

    async def list_pending(self, name):
        response = await self.send(name, "read", "sys/control-group/pending")
        return [request["accessor"] for request in response.data["requests"]]

    async def unwrap(self, pending):
        response = await self.node.request("update", "sys/wrapping/unwrap", pending.token)
        return response and json.loads(response.raw.body)

    async def read_version(self):
        return (await self.send("root", "read", "kv/metadata/prod/db")).data["current_version"]


@pytest.fixture
async def team():
    async with running_node() as node:
        yield await Team(node).set_up()


@pytest.fixture
async def audited_team(tmp_path):
    async with run_audited_node(tmp_path) as node:
        yield await Team(node).set_up()


@pytest.fixture
async def tenant(team):
    """The same people and secret in the namespace `a/`."""
    await team.root("sys/namespaces/a")
    return await Team(team.node, "a/").set_up()
