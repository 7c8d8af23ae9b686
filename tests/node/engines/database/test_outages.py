"""Database outages, timeouts and lost connections, simulated with a TCP relay."""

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
    async with Relay(postgres.port) as relay:
        yield relay


@pytest.fixture
async def node(relay):
    async with running_harness() as node:
        await connect(node, relay.address)
        yield node


async def list_leases(node):
    try:
        return (await node.request("list", "sys/leases/lookup/database/creds/readonly")).data["keys"]
    except NotFound:
        return []


async def test_requests_fail_fast_while_the_database_is_unreachable(node, relay, run_sql):
    await node.request("read", "database/creds/readonly")
    await relay.close()
    first = await node.expect_error("read", "database/creds/readonly")
    assert isinstance(first, SystemUnreachable)
    assert str(first) == 'database "pg" is unreachable (connection refused)'
    assert "next retry in 1 s" in str(await node.expect_error("read", "database/creds/readonly"))
    assert len(await list_leases(node)) == 1
    await relay.open()
    node.time += 2
    await node.request("read", "database/creds/readonly")
    assert len(run_sql(USERS)) == 2
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)
    assert run_sql(USERS) == []


async def test_expired_leases_are_revoked_once_the_database_is_reachable_again(node, relay, run_sql):
    for _ in range(3):
        await node.request("read", "database/creds/readonly")
    await relay.close()
    node.time += 7200
    await revoke_all_due(node.core.components.expiration)
    await relay.open()
    node.time += 120
    await revoke_all_due(node.core.components.expiration)
    assert run_sql(USERS) == []
    assert await list_leases(node) == []


async def test_lost_session_is_reopened_transparently(node, relay):
    await node.request("read", "database/creds/readonly")
    for _ in range(3):
        await relay.cut()
        await node.request("read", "database/creds/readonly")
    assert len(relay.connections) == 1
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)


def test_connection_lost_during_a_statement_counts_as_unreachable():
    lost = ConnectionDoesNotExistError("connection was closed in the middle of operation")
    with (
        pytest.raises(SystemUnreachable, match=r"^ERROR: connection was closed in the middle"),
        postgresql._translate_errors(),
    ):
        raise lost


async def test_unresponsive_database_times_out_without_blocking_other_requests(node, relay, monkeypatch, run_sql):
    with monkeypatch.context() as patched:
        patched.setattr(database, "REQUEST_TIMEOUT_SECONDS", 0.4)
        patched.setattr(database, "LOGIN_TIMEOUT_SECONDS", 0.2)
        relay.passes.clear()
        waiting = [asyncio.ensure_future(node.expect_error("read", "database/creds/readonly")) for _ in range(5)]
        await node.request("update", "cubbyhole/a", value="1")
        async with asyncio.timeout(30):
            errors = await asyncio.gather(*waiting)
    assert all(isinstance(error, Unavailable) for error in errors)
    assert await list_leases(node) == []
    relay.passes.set()
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert run_sql(USERS) == []


async def test_paused_node_creates_no_user_after_its_session_timed_out(node, run_sql, monkeypatch):
    """The database terminates a session that stalls after the intent check, which bounds how long a revocation waits."""
    monkeypatch.setattr(postgresql.PostgreSQL, "statement_seconds", 0.02)
    create_user = postgresql.PostgreSQLSession.create_user

    async def create_after_timeout(session, change, mark):
        while True:  # until the server has closed the session
            await asyncio.sleep(0.05)
            if session._connection.is_closed():
                break
        await create_user(session, change, mark)

    with monkeypatch.context() as patched:
        patched.setattr(
            postgresql, "_BEGIN", postgresql._BEGIN.replace("session_timeout = '5s'", "session_timeout = '50ms'")
        )
        patched.setattr(postgresql.PostgreSQLSession, "create_user", create_after_timeout)
        assert isinstance(await node.expect_error("read", "database/creds/readonly"), SystemUnreachable)
    assert run_sql(USERS) == []
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    await node.request("read", "database/creds/readonly")
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)


async def test_unmount_closes_the_database_session(node, relay):
    await node.request("read", "database/creds/readonly")
    assert len(relay.connections) == 1
    await node.request("update", "sys/leases/revoke-prefix/database", sync=True)
    await node.request("delete", "sys/mounts/database")
    async with asyncio.timeout(30):
        while relay.connections:
            await asyncio.sleep(0.01)
