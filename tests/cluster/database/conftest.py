"""Several database stores in one process, on one real database."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import asyncpg
import pytest
from support.harness.clusters.database_cluster import build_storage_settings
from support.harness.polling import wait_until
from support.servers.databases.administration import create_account
from support.servers.databases.mysql_server import MySQLServer, run_sql
from support.servers.databases.postgres import Postgres

from strongroom_cluster.command import encode_write
from strongroom_cluster.database.store import DatabaseSettings, DatabaseStore, open_database_store
from strongroom_cluster.mysql.schema import quote_identifier
from strongroom_cluster.mysql.session import MySQLSession
from strongroom_cluster.postgresql.session import PostgresqlSession
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_node.storages.registry import find_storage


def write(key: str, value: bytes) -> bytes:
    return encode_write([(key.encode(), b"\x01" + value)])


class DatabaseHarness:
    """Starts and stops named nodes that share a fresh set of tables."""

    def __init__(self, folder: Path, url: str, table: str = "") -> None:
        self.folder = folder
        self.url = url
        self.table = table or f"vault_{uuid4().hex}"
        self.stores: dict[str, DatabaseStore] = {}
        self.failures: list[BaseException] = []
        self.settings: dict[str, int] = {}
        self.ca = generate_ca()

    @property
    def is_mysql(self) -> bool:
        return self.url.startswith("mysql:")

    def build_dialect(self):
        kind, settings = build_storage_settings(self.url, self.table)
        return find_storage(kind).build_dialect(settings)

    async def start(self, name: str, *, campaigns: bool = True) -> DatabaseStore:
        settings = DatabaseSettings(name, "127.0.0.1", 0, "127.0.0.1:1", self.build_dialect(), **self.settings)
        store = open_database_store(self.folder / name, settings, on_failure=self.failures.append)
        self.stores[name] = store
        try:
            await store.start()
        except BaseException:
            await self.stop(name)
            raise
        if campaigns:
            store.log.start_campaigning()
        return store

    def connect_peers(self) -> None:
        """Open the cluster ports, as an unseal does, and tell each node the addresses."""
        for name, store in self.stores.items():
            if not store.peer_connections.is_open:
                store.connect(issue_node_certificate(self.ca, name))
        addresses = {name: f"127.0.0.1:{store.peer_connections.port}" for name, store in self.stores.items()}
        for store in self.stores.values():
            store.stored_addresses = addresses

    async def stop(self, name: str) -> None:
        self.stores[name].set_isolated(is_isolated=False)
        await self.stores.pop(name).close()

    async def leader(self) -> DatabaseStore:
        await wait_until(lambda: any(store.log.is_active for store in self.stores.values()))
        return next(store for store in self.stores.values() if store.log.is_active)

    async def sql(self, text: str) -> list[Any]:
        """Run a statement as the administrator. `{log}`, `{lead}` and the like are placeholders for the tables."""
        if self.is_mysql:
            return await asyncio.to_thread(run_sql, urlsplit(self.url).port, self.translate_for_mysql(text))
        connection = await asyncpg.connect(self.url)
        try:
            names = {name: f'"{self.table}_{name}"' for name in ("lead", "log", "states", "state")}
            return await connection.fetch(text.format(**names))
        finally:
            await connection.close()

    def translate_for_mysql(self, text: str) -> str:
        """Fill in the table names, and replace PostgreSQL's names for a column and for the time."""
        text = re.sub(r"\bindex\b", "log_index", text).replace("clock_timestamp()", "UTC_TIMESTAMP(6)")
        database = quote_identifier(build_storage_settings(self.url, self.table)[1]["database"])
        names = ("lead", "log", "states", "state", "nodes")
        return text.format(**{name: f"{database}.{quote_identifier(f'{self.table}_{name}')}" for name in names})

    async def cut_leader_session(self, database: Postgres | MySQLServer) -> None:
        """Terminate the session that owns the term; on MySQL, all others too."""
        if isinstance(database, MySQLServer):
            await asyncio.to_thread(database.cut_sessions)
        else:
            await self.sql("SELECT pg_terminate_backend(backend) FROM {lead} WHERE backend <> 0")

    def wrap_operation(self, monkeypatch: pytest.MonkeyPatch, name: str, wrapper: Callable) -> None:
        """Call `wrapper(session, operation)` in place of an operation of all sessions; `operation()` runs it."""
        kind = MySQLSession if self.is_mysql else PostgresqlSession
        original = getattr(kind, name)

        def call(session, *arguments, **options):
            return wrapper(session, lambda: original(session, *arguments, **options))

        monkeypatch.setattr(kind, name, call)

    async def close(self) -> None:
        for name in list(self.stores):
            await self.stop(name)


@pytest.fixture
async def harness(tmp_path: Path, database_server: Postgres | MySQLServer) -> AsyncIterator[DatabaseHarness]:
    database_harness = DatabaseHarness(tmp_path, database_server.url)
    yield database_harness
    await database_harness.close()


@pytest.fixture
def account(harness: DatabaseHarness, database_server: Postgres | MySQLServer):
    """Give the harness a database of its own, with an unprivileged user."""
    account = create_account(database_server)
    harness.url = account.url
    return account
