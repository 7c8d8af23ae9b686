"""A node with the engine at `database/`, connected to a PostgreSQL."""

import os
import time
from contextlib import asynccontextmanager

import psycopg2
import pytest
from support.harness.node import running_node
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD

ROUNDS = int(os.environ.get("STRONGROOM_ROUNDS", "1"))
"""How often the rotations are gone through that have to hold by the hundred; see `make full AREA=database`."""

READONLY = (
    "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; "
    'GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}";'
)


async def connect(node, address, name="pg", **more):
    """Configure a connection to a PostgreSQL, which every role may use."""
    return await node.request(
        "update",
        f"database/config/{name}",
        **{
            "plugin_name": "postgresql-database-plugin",
            "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{address}/app?sslmode=disable",
            "allowed_roles": "*",
            "username": ADMIN,
            "password": ADMIN_PASSWORD,
            **more,
        },
    )


@asynccontextmanager
async def running_harness():
    """A node with an engine at `database/`."""
    async with running_node() as made:
        made.time = time.time()  # PostgreSQL has its own clock
        await made.request("update", "sys/mounts/database", type="database")
        await made.request(
            "update",
            "database/roles/readonly",
            db_name="pg",
            creation_statements=READONLY,
            default_ttl="1h",
            max_ttl="24h",
        )
        yield made


@pytest.fixture
async def node(postgres):
    async with running_harness() as made:
        await connect(made, postgres.address)
        yield made


@pytest.fixture
def creation_waits(node, monkeypatch):
    """Record the waits for unfinished creations instead of sleeping, for tests whose statements have returned."""
    waits = []

    async def record(seconds):
        waits.append(seconds)

    monkeypatch.setattr(node.core.components.leases.removal, "_pause", record)
    return waits


def rows(server, statement, user=ADMIN, password=ADMIN_PASSWORD):
    """What a statement answers, in a session of its own."""
    host, port = server.address.split(":")
    session = psycopg2.connect(host=host, port=port, dbname="app", user=user, password=password)
    try:
        with session, session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []
    finally:
        session.close()


@pytest.fixture(scope="session")
def ask(postgres):
    """Asks PostgreSQL something, as somebody."""
    return lambda statement, *account: rows(postgres, statement, *account)
