"""How log compaction frees space in PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
import pytest
from cluster.database.conftest import DatabaseHarness, write
from cluster.database.test_compaction import VALUE_BYTES, CompactionTrigger
from cluster.database.test_format import isolated_harness, upgrade_format  # noqa: F401
from structlog.testing import capture_logs
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres
from support.servers.databases.standby import run_statements
from support.servers.released import PROJECT

from strongroom_cluster.database import connector
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.postgresql import session as postgresql_session

pytestmark = pytest.mark.integration

SCRIPTS = PROJECT / "deploy" / "postgresql"
WAITING_VACUUMS = (
    "SELECT FROM pg_stat_activity"
    " WHERE datname = current_database() AND starts_with(query, 'VACUUM') AND wait_event_type = 'Lock'"
)


@asynccontextmanager
async def running_unprivileged_node(folder, version, *, is_owner) -> AsyncIterator[DatabaseHarness]:
    """Yield a harness whose role either creates the tables or has only grants.sql, on a server without autovacuum."""
    with running_postgres(version, autovacuum="off") as server:
        run_statements(server, "CREATE ROLE vault LOGIN PASSWORD 'pw'")
        if is_owner:
            run_statements(server, "GRANT CREATE ON SCHEMA public TO vault")
        else:
            run_statements(server, *((SCRIPTS / name).read_text() for name in ("schema.sql", "grants.sql")))
        harness = DatabaseHarness(folder, server.url.replace(f"{ADMIN}:{ADMIN_PASSWORD}", "vault:pw"), "strongroom")
        try:
            yield harness
        finally:
            await harness.close()


@asynccontextmanager
async def holding_transaction(harness: DatabaseHarness, statements: str) -> AsyncIterator[None]:
    connection = await asyncpg.connect(harness.url)
    try:
        await connection.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {statements}")
        yield
        await connection.execute("COMMIT")
    finally:
        await connection.close()


def blocking_vacuums(harness: DatabaseHarness, suffix: str = "log"):
    """Hold the lock that a manual VACUUM or a concurrent REINDEX of a table would hold."""
    return holding_transaction(harness, f'LOCK "{harness.table}_{suffix}" IN SHARE UPDATE EXCLUSIVE MODE')


def list_vacuum_failures(logs) -> list[str]:
    return [log["reason"] for log in logs if log["event"].startswith("database vacuum failed")]


@pytest.mark.parametrize(
    ("version", "is_owner"),
    [
        (None, True),
        pytest.param(13, True, marks=pytest.mark.interop),
        pytest.param(18, False, marks=pytest.mark.interop),
    ],
)
async def test_tables_reuse_their_space_without_autovacuum(tmp_path, monkeypatch, version, is_owner):
    async with running_unprivileged_node(tmp_path, version, is_owner=is_owner) as harness:
        trigger = CompactionTrigger(harness, monkeypatch)
        await harness.start("a")
        for _ in range(12):
            await trigger.run()
        ((log_bytes, snapshot_bytes),) = await harness.sql(
            "SELECT pg_total_relation_size('{log}'), pg_total_relation_size('{state}')"
        )
    # They hold one entry and two snapshots. A concurrent query can defer the reuse of deleted rows by one compaction.
    assert VALUE_BYTES < log_bytes < 4 * VALUE_BYTES
    assert 2 * VALUE_BYTES < snapshot_bytes < 5 * VALUE_BYTES


async def test_role_that_may_not_vacuum_gets_a_warning_and_still_compacts(tmp_path, monkeypatch):
    async with running_unprivileged_node(tmp_path, None, is_owner=False) as harness:
        administrator = DatabaseHarness(tmp_path, harness.url.replace("vault:pw", f"{ADMIN}:{ADMIN_PASSWORD}"))
        await administrator.sql("REVOKE ALL ON strongroom_state FROM vault")  # also MAINTAIN, if the server has it
        await administrator.sql("GRANT SELECT, INSERT, DELETE ON strongroom_state TO vault")
        trigger = CompactionTrigger(harness, monkeypatch)
        await harness.start("a")
        with capture_logs() as logs:
            await trigger.run()
            await trigger.run()
        assert not await harness.sql("SELECT FROM {log}")
    assert ["strongroom_state" in reason for reason in list_vacuum_failures(logs)] == [True] * 4


async def test_snapshot_reuses_the_space_that_a_transaction_held_during_the_last_vacuum(tmp_path, monkeypatch):
    """A standby with `hot_standby_feedback` holds deleted rows for some seconds, as such a transaction does."""
    async with running_unprivileged_node(tmp_path, None, is_owner=True) as harness:
        trigger = CompactionTrigger(harness, monkeypatch)
        await harness.start("a")
        for _ in range(5):
            async with holding_transaction(harness, "SELECT 1"):
                await trigger.run()
        ((snapshot_bytes,),) = await harness.sql("SELECT pg_total_relation_size('{state}')")
    assert 2 * VALUE_BYTES < snapshot_bytes < 3 * VALUE_BYTES


@pytest.mark.parametrize(("locked", "other"), [("log", "state"), ("state", "log")])
async def test_vacuum_skips_only_a_locked_table(harness: DatabaseHarness, monkeypatch, locked, other):
    monkeypatch.setattr(postgresql_session, "_VACUUM_LOCK_TIMEOUT", "200ms")
    trigger = CompactionTrigger(harness, monkeypatch)
    await harness.start("a")
    async with blocking_vacuums(harness, locked):
        with capture_logs() as logs:
            await trigger.run()
    assert ["lock timeout" in reason for reason in list_vacuum_failures(logs)] == [True, True]
    async with asyncio.timeout(20):
        while not (await harness.sql(f"SELECT pg_stat_get_vacuum_count('{{{other}}}'::regclass)"))[0][0]:
            await asyncio.sleep(0.02)


async def test_parts_are_not_deleted_while_their_commit_is_still_running(harness: DatabaseHarness):
    store = await harness.start("a", campaigns=False)
    session = await store._database.open()
    term = await session.take_leadership(0, "a:1")
    await session.put_part(1, 0, b"part")
    snapshots = DatabaseSnapshots(store._database, lambda: term)
    table = harness.table
    commit = f'UPDATE "{table}_lead" SET renewed = now(); INSERT INTO "{table}_states" VALUES (1, 0, 0, 1)'
    waiting = f"SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND strpos(query, '{table}') > 0"
    async with holding_transaction(harness, commit):
        deletion = asyncio.ensure_future(snapshots.delete_obsolete(session))
        while not deletion.done() and not await harness.sql(waiting):
            await asyncio.sleep(0.005)
    await deletion
    assert await session.get_part(1, 0) == b"part"
    session.terminate()
    snapshots.close()


async def test_running_vacuum_blocks_no_write_restart_or_format_upgrade(isolated_harness, monkeypatch):  # noqa: F811
    harness = isolated_harness
    monkeypatch.setattr(postgresql_session, "_VACUUM_LOCK_TIMEOUT", "1h")
    trigger = CompactionTrigger(harness, monkeypatch)
    node = await harness.start("a")
    async with blocking_vacuums(harness), asyncio.timeout(60):
        await trigger.start()
        while not await harness.sql(WAITING_VACUUMS):
            await asyncio.sleep(0.02)
        index = await node.log.propose(write("k", b"v"))
        with capture_logs() as logs:
            await harness.stop("a")
        assert not list_vacuum_failures(logs)
        monkeypatch.setattr(connector, "LATEST_FORMAT", LATEST_FORMAT + 1)
        restarted = await harness.start("a")
        assert restarted.applied_index >= index
        await upgrade_format(harness, ["a"])
        assert await harness.sql(WAITING_VACUUMS), "the server still runs the vacuum of the stopped node"
