"""Upgrades of the format that all nodes can read."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until
from support.servers.databases.standby import create_database

from strongroom_cluster.database import connector, transfer
from strongroom_cluster.database.log import DatabaseLog
from strongroom_cluster.database.store import DatabaseSettings
from strongroom_cluster.database.transfer import import_state_into_database, require_empty_database
from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT
from strongroom_cluster.recovery import FORMAT
from strongroom_cluster.transfer import ExportedState, TransferRejected
from strongroom_storage.errors import StorageError, StoreCorrupt


@pytest.fixture(autouse=True)
def _skip_format_delay(monkeypatch):
    monkeypatch.setattr("strongroom_cluster.database.store.FORMAT_DELAY_SECONDS", 0.0)


@pytest.fixture
async def isolated_harness(harness: DatabaseHarness, database_server) -> DatabaseHarness:
    """Isolate the cluster in its own database: on PostgreSQL, older nodes of another cluster would block a new format."""
    if not harness.is_mysql:
        harness.url = harness.url.replace("/app?", f"/{await create_database(database_server)}?")
    return harness


async def upgrade_format(harness: DatabaseHarness, node_ids: list[str]) -> None:
    assert await (await harness.leader()).raise_format(LATEST_FORMAT + 1, node_ids)


async def is_upgrade_rejected(store, node_ids: list[str]) -> bool:
    session = await store._database.open()
    try:
        return not await store._database.upgrade_format(session, node_ids, LATEST_FORMAT + 1)
    finally:
        session.terminate()


async def test_format_is_raised_once_every_node_supports_it(isolated_harness: DatabaseHarness, monkeypatch):
    harness = isolated_harness
    old = await harness.start("old", campaigns=False)
    assert old.barrier.is_format_readable(LATEST_FORMAT)
    assert old.log.members.format == LATEST_FORMAT
    monkeypatch.setattr(connector, "LATEST_FORMAT", LATEST_FORMAT + 1)
    new = await harness.start("new")
    await harness.leader()
    assert await is_upgrade_rejected(new, ["new"]), "an older node follows, though it was never unsealed"
    await harness.stop("old")
    assert await is_upgrade_rejected(new, ["new", "old"]), "a stopped node may return as the older version"
    upgraded = await harness.start("old", campaigns=False)
    await upgrade_format(harness, ["new", "old"])
    await wait_until(lambda: upgraded.barrier.is_format_readable(LATEST_FORMAT + 1))
    await harness.close()
    monkeypatch.undo()
    with pytest.raises(StoreCorrupt, match=f"the database has format {LATEST_FORMAT + 1}"):
        await harness.start("old")


async def test_import_raises_the_format_of_tables_that_an_older_version_created(
    isolated_harness: DatabaseHarness, monkeypatch
):
    settings = DatabaseSettings("import", "127.0.0.1", 0, "127.0.0.1:1", isolated_harness.build_dialect())
    await require_empty_database(settings)
    await isolated_harness.sql(f"UPDATE {{lead}} SET format = {LATEST_FORMAT - 1}")
    empty_view = SimpleNamespace(items=tuple)
    await import_state_into_database(settings, ExportedState(empty_view, 1000, 1))
    monkeypatch.setattr(connector, "LATEST_FORMAT", LATEST_FORMAT - 1)
    with pytest.raises(StoreCorrupt, match=f"the database has format {LATEST_FORMAT}"):
        await isolated_harness.start("old")


async def test_import_is_rejected_while_an_older_node_is_connected(isolated_harness: DatabaseHarness, monkeypatch):
    await isolated_harness.start("old", campaigns=False)
    monkeypatch.setattr(connector, "LATEST_FORMAT", LATEST_FORMAT + 1)
    settings = DatabaseSettings("import", "127.0.0.1", 0, "127.0.0.1:1", isolated_harness.build_dialect())
    with pytest.raises(TransferRejected, match="older version is connected"):
        await import_state_into_database(
            settings, ExportedState(SimpleNamespace(items=tuple), 1000, 1, LATEST_FORMAT + 1)
        )


async def read_format(harness: DatabaseHarness) -> int:
    return (await harness.sql("SELECT format FROM {lead}"))[0][0]


async def test_export_keeps_an_old_format_and_a_start_raises_it(isolated_harness: DatabaseHarness):
    settings = DatabaseSettings("import", "127.0.0.1", 0, "127.0.0.1:1", isolated_harness.build_dialect())
    await require_empty_database(settings)
    await isolated_harness.sql("UPDATE {lead} SET format = 2")
    async with transfer.open_database_state(settings) as state:
        assert (state.format, await read_format(isolated_harness)) == (PREVIOUS_FORMAT, 2)
    await isolated_harness.start("new", campaigns=False)
    assert await read_format(isolated_harness) == PREVIOUS_FORMAT


async def test_start_is_rejected_while_a_node_before_the_previous_release_is_connected(isolated_harness, monkeypatch):
    with monkeypatch.context() as older:
        for name in ("connector.LATEST_FORMAT", "store.LATEST_FORMAT", "store.PREVIOUS_FORMAT"):
            older.setattr(f"strongroom_cluster.database.{name}", PREVIOUS_FORMAT - 1)
        await isolated_harness.start("old", campaigns=False)
    monkeypatch.setattr("strongroom_cluster.database.store.FORMAT_RETRY_SECONDS", 0.3)
    with pytest.raises(StorageError, match="stop all nodes"):
        await isolated_harness.start("new")
    assert await read_format(isolated_harness) == PREVIOUS_FORMAT - 1


async def test_rejected_start_leaves_the_local_copy_usable_by_its_former_release(isolated_harness, monkeypatch):
    with monkeypatch.context() as older:
        for name in ("connector.LATEST_FORMAT", "store.LATEST_FORMAT", "store.PREVIOUS_FORMAT"):
            older.setattr(f"strongroom_cluster.database.{name}", 5)
        old = await isolated_harness.start("old")
        await isolated_harness.leader()
        await old.log.propose(write("a", b"1"))
    monkeypatch.setattr("strongroom_cluster.database.store.FORMAT_RETRY_SECONDS", 0.3)
    with pytest.raises(StorageError, match="stop all nodes"):
        await isolated_harness.start("new")
    (marker,) = (isolated_harness.folder / "new").glob("*/state")
    assert json.loads(marker.read_bytes())["format"] == FORMAT


async def test_start_is_rejected_if_an_older_node_reconnects_just_after_it(isolated_harness, monkeypatch):
    harness = isolated_harness
    await require_empty_database(DatabaseSettings("import", "127.0.0.1", 0, "127.0.0.1:1", harness.build_dialect()))
    await harness.sql(f"UPDATE {{lead}} SET format = {PREVIOUS_FORMAT - 1}")
    monkeypatch.setattr("strongroom_cluster.database.store.FORMAT_DELAY_SECONDS", 3.0)
    monkeypatch.setattr("strongroom_cluster.database.store.FORMAT_RETRY_SECONDS", 0.3)
    caught_up = asyncio.Event()
    start_log = DatabaseLog.start

    async def start_log_and_report(log):
        await start_log(log)
        caught_up.set()

    monkeypatch.setattr(DatabaseLog, "start", start_log_and_report)
    start = asyncio.create_task(harness.start("new"))
    await caught_up.wait()
    await asyncio.wait([start], timeout=0.5)
    old_dialect = harness.build_dialect()
    old_session = await old_dialect.connect(0, "old")
    try:
        await old_session.create_tables(PREVIOUS_FORMAT - 1)
        await old_session.register(PREVIOUS_FORMAT - 1)
        await old_session.claim_node_id()
        with pytest.raises(StorageError, match="stop all nodes"):
            await start
    finally:
        old_session.terminate()
        await old_dialect.close()
    assert await read_format(harness) == PREVIOUS_FORMAT - 1
