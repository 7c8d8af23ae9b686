"""A database that is down, silent or lost in the middle, seen through a relay."""

import asyncio

import pytest
from asyncpg.exceptions import ConnectionDoesNotExistError
from support.harness.due_work import revoke_all_due
from support.servers.relay import Relay

from strongroom_node.engines.database import database
from strongroom_node.engines.database.plugins import postgresql
from strongroom_node.sdk.errors import NotFound, SystemUnreachable, Unavailable

from .conftest import connect, running_harness

USERS = "SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'"


@pytest.fixture
async def relay(postgres):
    async with Relay(postgres.port) as made:
        yield made


@pytest.fixture
async def node(relay):
    async with running_harness() as made:
        await connect(made, relay.address)
        yield made


async def leases(node):
    try:
        return (await node.request("list", "sys/leases/lookup/database/creds/readonly")).data["keys"]
    except NotFound:
        return []


async def test_a_database_that_is_down_is_named_at_once(node, relay, ask):
    await node.request("read", "database/creds/readonly")
    await relay.close()
    first = await node.expect_error("read", "database/creds/readonly")
    assert isinstance(first, SystemUnreachable)
    assert str(first) == 'database "pg" is unreachable (connection refused)'
    assert "next retry in 1 s" in str(await node.expect_error("read", "database/creds/readonly"))
    assert len(await leases(node)) == 1
    await relay.open()
    node.time += 2
    await node.request("read", "database/creds/readonly")
    assert len(ask(USERS)) == 2
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)
    assert ask(USERS) == []


async def test_leases_wait_until_the_database_is_back(node, relay, ask):
    for _ in range(3):
        await node.request("read", "database/creds/readonly")
    await relay.close()
    node.time += 7200
    await revoke_all_due(node.core.components.expiration)
    await relay.open()
    node.time += 120
    await revoke_all_due(node.core.components.expiration)
    assert ask(USERS) == []
    assert await leases(node) == []


async def test_a_lost_session_is_replaced_unnoticed(node, relay):
    await node.request("read", "database/creds/readonly")
    for _ in range(3):
        await relay.cut()
        await node.request("read", "database/creds/readonly")
    assert len(relay.connections) == 1
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)


def test_a_connection_that_is_lost_in_the_middle_is_named():
    lost = ConnectionDoesNotExistError("connection was closed in the middle of operation")
    with (
        pytest.raises(SystemUnreachable, match=r"^ERROR: connection was closed in the middle"),
        postgresql._translate_errors(),
    ):
        raise lost


async def test_a_silent_database_holds_up_nobody(node, relay, monkeypatch, ask):
    with monkeypatch.context() as patched:
        patched.setattr(database, "REQUEST_TIMEOUT_SECONDS", 0.4)
        patched.setattr(database, "LOGIN_TIMEOUT_SECONDS", 0.2)
        relay.passes.clear()
        waiting = [asyncio.ensure_future(node.expect_error("read", "database/creds/readonly")) for _ in range(5)]
        await node.request("update", "cubbyhole/a", value="1")
        async with asyncio.timeout(30):
            refusals = await asyncio.gather(*waiting)
    assert all(isinstance(refusal, Unavailable) for refusal in refusals)
    assert await leases(node) == []
    relay.passes.set()
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert ask(USERS) == []


async def test_a_node_that_stood_still_makes_no_user(node, ask, monkeypatch):
    """Between the check and the statements the database ends the session, so a removal need not wait for ever."""
    monkeypatch.setattr(postgresql.PostgreSQL, "statement_seconds", 0.02)
    make = postgresql.PostgreSQLSession.create_user

    async def late(session, change, mark):
        while True:  # until the server has ended the session
            await asyncio.sleep(0.05)
            if session._connection.is_closed():
                break
        await make(session, change, mark)

    with monkeypatch.context() as patched:
        patched.setattr(
            postgresql, "_BEGIN", postgresql._BEGIN.replace("session_timeout = '5s'", "session_timeout = '50ms'")
        )
        patched.setattr(postgresql.PostgreSQLSession, "create_user", late)
        assert isinstance(await node.expect_error("read", "database/creds/readonly"), SystemUnreachable)
    assert ask(USERS) == []
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    await node.request("read", "database/creds/readonly")
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)


async def test_the_session_goes_with_the_mount(node, relay):
    await node.request("read", "database/creds/readonly")
    assert len(relay.connections) == 1
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)
    await node.request("delete", "sys/mounts/database")
    async with asyncio.timeout(30):
        while relay.connections:
            await asyncio.sleep(0.01)
