"""The example engine, mounted in a node, with its server."""

import pytest
from support.fakes import example_engine
from support.fakes.accounts import KEY, FakeAccounts
from support.fakes.example_engine import ENGINE
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, SystemUnreachable


@pytest.fixture
async def server():
    async with FakeAccounts() as server:
        yield server


@pytest.fixture
async def node(server):
    """Run a node with the engine at `accounts/`, and a role."""
    async with running_node() as node:
        node.core.components.plugins.register(ENGINE)
        await node.request("update", "sys/mounts/accounts", type="example")
        await node.request("update", "accounts/config", host="127.0.0.1", port=server.port, key=KEY)
        await node.request("update", "accounts/roles/dev", group="people", ttl="1h")
        yield node


async def test_account_is_created_with_its_lease_and_deleted_on_revocation(node, server):
    response = await node.request("read", "accounts/creds/dev")
    assert response.secret.ttl == 3600
    assert server.accounts == {response.data["username"]: (response.data["password"], "people")}
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert not server.accounts


async def test_record_reads_omit_secret_fields(node, server):
    assert (await node.request("read", "accounts/config")).data == {"host": "127.0.0.1", "port": server.port}
    assert (await node.request("read", "accounts/roles/dev")).data == {"group": "people", "ttl": 3600}
    assert (await node.request("list", "accounts/roles")).data["keys"] == ["dev"]


async def test_invalid_config_unknown_role_and_server_rejection_have_distinct_errors(node):
    assert isinstance(await node.expect_error("update", "accounts/config", port=0), BadRequest)
    assert (await node.expect_error("read", "accounts/creds/other")).messages == ("unknown role",)
    await node.request("update", "accounts/roles/dev", group="nobody")
    assert (await node.expect_error("read", "accounts/creds/dev")).messages == ("the server refused: no such group",)


async def test_the_engine_connects_again_after_an_outage(node, server):
    await node.request("read", "accounts/creds/dev")
    await server.close()
    assert isinstance(await node.expect_error("read", "accounts/creds/dev"), SystemUnreachable)
    await server.open()
    node.time += 1  # wait out the backoff
    await node.request("read", "accounts/creds/dev")
    assert len(server.accounts) == 2


async def test_late_response_is_not_mistaken_for_the_next_one(node, server, monkeypatch):
    await node.request("update", "accounts/roles/other", group="nobody")
    server.may_respond.clear()
    with monkeypatch.context() as patched:
        patched.setattr(example_engine, "RESPONSE_TIMEOUT_SECONDS", 0.1)
        assert isinstance(await node.expect_error("read", "accounts/creds/other"), SystemUnreachable)
    server.may_respond.set()
    node.time += 1
    response = await node.request("read", "accounts/creds/dev")
    assert list(server.accounts) == [response.data["username"]]


async def test_connection_is_closed_when_the_mount_is_reloaded(node, server):
    await node.request("read", "accounts/creds/dev")
    await node.request("read", "accounts/creds/dev")
    assert len(server.connections) == 1
    await node.request("update", "sys/mounts/accounts/tune", description="another")
    await server.unused()
