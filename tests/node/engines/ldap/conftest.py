"""A node with the engine at `ldap/`, which manages a subtree of a real slapd over TLS."""

import asyncio
from contextlib import contextmanager

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node
from support.servers.managed_directory import create_managed_tree

from strongroom_node.engines.ldap import credentials
from strongroom_node.sdk.ldap.connection import Connection, DirectoryDisconnected


@pytest.fixture
async def tree(slapd):
    return await create_managed_tree(slapd)


@pytest.fixture
async def node(tree, monkeypatch):
    monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.001)
    opened, open_connection = [], Connection.open

    async def record(*arguments, **options):
        opened.append(await open_connection(*arguments, **options))
        return opened[-1]

    monkeypatch.setattr(Connection, "open", record)
    async with running_node() as running:
        await running.request("update", "sys/mounts/ldap", type="ldap")
        await running.request("update", "ldap/config", **tree.config)
        yield running
    async with asyncio.timeout(60):  # the engine has closed every connection, but the TLS shutdown takes a round trip
        while not all(connection._protocol.is_closed for connection in opened):
            await asyncio.sleep(0.001)


async def advance(node, seconds):
    """Move the clock, and run the revocations and tasks that are due."""
    node.time += seconds
    await revoke_all_due(node.core.components.expiration)


@contextmanager
def interrupt(method, number, when):
    """Lose the connection `before` or `after` the directory handles the given call of a `Connection` method."""
    calls, original = [], getattr(Connection, method)

    async def send(connection, *arguments):
        calls.append(arguments)
        if len(calls) != number or when == "after":
            await original(connection, *arguments)
        if len(calls) == number:
            connection._transport.abort()
            raise DirectoryDisconnected("the directory closed the connection")

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(Connection, method, send)
        yield calls
