"""The example engine, mounted in a node, with its server."""

import pytest
from support.fakes import example_engine
from support.fakes.accounts import KEY, FakeAccounts
from support.fakes.example_engine import ENGINE
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, SystemUnreachable


@pytest.fixture
async def server():
    async with FakeAccounts() as made:
        yield made


@pytest.fixture
async def node(server):
    """A node with the engine at `accounts/`, and a role."""
    async with running_node() as made:
        made.core.components.plugins.register(ENGINE)
        await made.request("update", "sys/mounts/accounts", type="example")
        await made.request("update", "accounts/config", host="127.0.0.1", port=server.port, key=KEY)
        await made.request("update", "accounts/roles/dev", group="people", ttl="1h")
        yield made


async def test_an_account_lasts_as_long_as_its_lease(node, server):
    made = await node.request("read", "accounts/creds/dev")
    assert made.secret.ttl == 3600
    assert server.accounts == {made.data["username"]: (made.data["password"], "people")}
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert not server.accounts


async def test_records_are_read_without_what_is_secret(node, server):
    assert (await node.request("read", "accounts/config")).data == {"host": "127.0.0.1", "port": server.port}
    assert (await node.request("read", "accounts/roles/dev")).data == {"group": "people", "ttl": 3600}
    assert (await node.request("list", "accounts/roles")).data["keys"] == ["dev"]


async def test_refusals_name_their_cause(node):
    assert isinstance(await node.expect_error("update", "accounts/config", port=0), BadRequest)
    assert (await node.expect_error("read", "accounts/creds/other")).messages == ("unknown role",)
    await node.request("update", "accounts/roles/dev", group="nobody")
    assert (await node.expect_error("read", "accounts/creds/dev")).messages == ("the server refused: no such group",)


async def test_the_engine_connects_again_after_an_outage(node, server):
    await node.request("read", "accounts/creds/dev")
    await server.close()
    assert isinstance(await node.expect_error("read", "accounts/creds/dev"), SystemUnreachable)
    await server.open()
    node.time += 1  # it is not tried at once
    await node.request("read", "accounts/creds/dev")
    assert len(server.accounts) == 2


async def test_a_late_answer_is_not_taken_for_the_next(node, server, monkeypatch):
    await node.request("update", "accounts/roles/other", group="nobody")
    server.may_answer.clear()
    with monkeypatch.context() as patched:
        patched.setattr(example_engine, "RESPONSE_TIMEOUT_SECONDS", 0.1)
        assert isinstance(await node.expect_error("read", "accounts/creds/other"), SystemUnreachable)
    server.may_answer.set()
    node.time += 1
    made = await node.request("read", "accounts/creds/dev")
    assert list(server.accounts) == [made.data["username"]]


async def test_the_connection_is_let_go_with_the_mount(node, server):
    await node.request("read", "accounts/creds/dev")
    await node.request("read", "accounts/creds/dev")
    assert len(server.connections) == 1
    await node.request("update", "sys/mounts/accounts/tune", description="another")
    await server.unused()
