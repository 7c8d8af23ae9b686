"""Stores over one real PostgreSQL, all in one process."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from uuid import uuid4

import asyncpg
import pytest
from support.postgres import Postgres

from strongroom_cluster.command import encode_write
from strongroom_cluster.database.store import DatabaseSettings, DatabaseStore, open_database_store
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.dialect import PostgresqlDialect
from strongroom_cluster.postgresql.session import PostgresqlSession


async def until(condition: Callable[[], bool], seconds: float = 20) -> None:
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(0.005)


def write(key: str, value: bytes) -> bytes:
    return encode_write([(key.encode(), b"\x01" + value)])


class DatabaseHarness:
    """Nodes a, b, ... with tables of their own."""

    def __init__(self, folder: Path, url: str, table: str = "") -> None:
        self.folder = folder
        self.url = url
        self.table = table or f"vault_{uuid4().hex}"
        self.stores: dict[str, DatabaseStore] = {}
        self.failures: list[BaseException] = []
        self.settings: dict[str, int] = {}

    async def start(self, name: str, *, enters: bool = True) -> DatabaseStore:
        dialect = PostgresqlDialect(parse_connection_url(self.url), self.table)
        settings = DatabaseSettings(name, "127.0.0.1", 0, "127.0.0.1:1", dialect, **self.settings)
        store = open_database_store(self.folder / name, settings, on_failure=self.failures.append)
        self.stores[name] = store
        try:
            await store.start()
        except BaseException:
            await self.stop(name)
            raise
        if enters:
            store.log.start_campaigning()
        return store

    async def stop(self, name: str) -> None:
        await self.stores.pop(name).close()

    async def leader(self) -> DatabaseStore:
        await until(lambda: any(store.log.is_active for store in self.stores.values()))
        return next(store for store in self.stores.values() if store.log.is_active)

    async def sql(self, text: str) -> list[asyncpg.Record]:
        """Ask the database as its administrator; `log`, `lead` and the others stand for the tables."""
        connection = await asyncpg.connect(self.url)
        try:
            names = {name: f'"{self.table}_{name}"' for name in ("lead", "log", "states", "state")}
            return await connection.fetch(text.format(**names))
        finally:
            await connection.close()

    def wrap_operation(self, monkeypatch: pytest.MonkeyPatch, name: str, wrapper: Callable) -> None:
        """Call `wrapper(session, operation)` in place of an operation of all sessions; `operation()` runs it."""
        original = getattr(PostgresqlSession, name)

        def call(session, *arguments, **options):
            return wrapper(session, lambda: original(session, *arguments, **options))

        monkeypatch.setattr(PostgresqlSession, name, call)

    async def close(self) -> None:
        for name in list(self.stores):
            await self.stop(name)


@pytest.fixture
def database(postgres: Postgres) -> Postgres:
    return postgres


@pytest.fixture
async def harness(tmp_path: Path, database: Postgres) -> AsyncIterator[DatabaseHarness]:
    made = DatabaseHarness(tmp_path, database.url)
    yield made
    await made.close()
