"""Fixtures for the database engine, mounted at `database/` and connected to PostgreSQL."""

import os
import time
from contextlib import asynccontextmanager

import psycopg2
import pytest
from support.harness.node import running_node
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD

ROUNDS = int(os.environ.get("STRONGROOM_ROUNDS", "1"))
"""Number of rounds in the rotation stress tests; `make full AREA=database` raises it."""

READONLY = (
    "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; "
    'GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}";'
)


async def connect(node, address, name="pg", **overrides):
    """Configure a PostgreSQL connection that every role may use."""
    return await node.request(
        "update",
        f"database/config/{name}",
        **{
            "plugin_name": "postgresql-database-plugin",
            "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{address}/app?sslmode=disable",
            "allowed_roles": "*",
            "username": ADMIN,
            "password": ADMIN_PASSWORD,
            **overrides,
        },
    )


@asynccontextmanager
async def running_harness():
    """Run a node with the engine at `database/` and a role `readonly`."""
    async with running_node() as node:
        node.time = time.time()  # PostgreSQL has its own clock
        await node.request("update", "sys/mounts/database", type="database")
        await node.request(
            "update",
            "database/roles/readonly",
            db_name="pg",
            creation_statements=READONLY,
            default_ttl="1h",
            max_ttl="24h",
        )
        yield node


@pytest.fixture
async def node(postgres):
    async with running_harness() as node:
        await connect(node, postgres.address)
        yield node


@pytest.fixture
def creation_waits(node, monkeypatch):
    """Record the waits for unfinished creations instead of sleeping, for tests whose statements have returned."""
    waits = []

    async def record(seconds):
        waits.append(seconds)

    monkeypatch.setattr(node.core.components.leases.revoker, "_sleep", record)
    return waits


def fetch_rows(server, statement, user=ADMIN, password=ADMIN_PASSWORD):
    """Execute a statement in a new session and return its rows."""
    host, port = server.address.split(":")
    session = psycopg2.connect(host=host, port=port, dbname="app", user=user, password=password)
    try:
        with session, session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []
    finally:
        session.close()


@pytest.fixture(scope="session")
def run_sql(postgres):
    """Return a function that executes a statement in PostgreSQL, optionally as another user."""
    return lambda statement, *account: fetch_rows(postgres, statement, *account)
