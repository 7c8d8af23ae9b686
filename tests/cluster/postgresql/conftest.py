"""Stores over one real PostgreSQL, all in one process."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from uuid import uuid4

import asyncpg
import pytest
from support.postgres import Postgres

from strongroom_cluster.command import encode_write
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.store import PostgresqlSettings, PostgresqlStore, open_postgresql_store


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
        self.stores: dict[str, PostgresqlStore] = {}
        self.failures: list[BaseException] = []
        self.settings: dict[str, int] = {}

    async def start(self, name: str, *, enters: bool = True) -> PostgresqlStore:
        address = parse_connection_url(self.url)
        settings = PostgresqlSettings(name, "127.0.0.1", 0, "127.0.0.1:1", address, self.table, **self.settings)
        store = open_postgresql_store(self.folder / name, settings, on_failure=self.failures.append)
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

    async def leader(self) -> PostgresqlStore:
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

    async def close(self) -> None:
        for name in list(self.stores):
            await self.stop(name)


@pytest.fixture
async def harness(tmp_path: Path, postgres: Postgres) -> AsyncIterator[DatabaseHarness]:
    made = DatabaseHarness(tmp_path, postgres.url)
    yield made
    await made.close()
