"""The vacuum that follows a log compaction."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
import pytest
from cluster.database.conftest import DatabaseHarness, write
from cluster.database.test_format import isolated_harness, upgrade_format  # noqa: F401
from structlog.testing import capture_logs
from support.harness.polling import wait_until
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres
from support.servers.databases.standby import run_statements
from support.servers.released import PROJECT

from strongroom_cluster.database import compaction, connector
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.postgresql import session as postgresql_session

pytestmark = pytest.mark.integration

SCRIPTS = PROJECT / "deploy" / "postgresql"
VALUE_BYTES = 1 << 19
WAITING_VACUUMS = (
    "SELECT FROM pg_stat_activity"
    " WHERE datname = current_database() AND starts_with(query, 'VACUUM') AND wait_event_type = 'Lock'"
)


class CompactionTrigger:
    """Makes the leader compact its log once for each call."""

    def __init__(self, harness: DatabaseHarness, monkeypatch: pytest.MonkeyPatch) -> None:
        self._harness = harness
        self._is_due = False
        self._is_idle = asyncio.Event()
        harness.settings["trailing_entries"] = 0
        monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
        monkeypatch.setattr(compaction, "_RETRY_DELAY_SECONDS", 3600)
        monkeypatch.setattr(compaction, "is_snapshot_due", self._take_request)

    def _take_request(self, *_sizes) -> bool:
        is_due = self._is_due
        self._is_due = False
        if not is_due:
            self._is_idle.set()
        return is_due

    async def start(self) -> None:
        """Overwrite the only value, and request a compaction."""
        leader = await self._harness.leader()
        await leader.log.propose(write("k", bytes(VALUE_BYTES)))
        self._is_idle.clear()
        self._is_due = True

    async def run(self) -> None:
        await self.start()
        await wait_until(self._is_idle.is_set)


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
async def blocking_vacuums(harness: DatabaseHarness) -> AsyncIterator[None]:
    """Hold the lock that a manual VACUUM or a concurrent REINDEX of the log would hold."""
    connection = await asyncpg.connect(harness.url)
    try:
        await connection.execute(f'BEGIN; LOCK "{harness.table}_log" IN SHARE UPDATE EXCLUSIVE MODE')
        yield
    finally:
        await connection.close()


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
    assert ["strongroom_state" in reason for reason in list_vacuum_failures(logs)] == [True, True]


async def test_vacuum_stops_waiting_for_a_lock(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(postgresql_session, "_VACUUM_LOCK_TIMEOUT", "10ms")
    trigger = CompactionTrigger(harness, monkeypatch)
    await harness.start("a")
    async with blocking_vacuums(harness):
        with capture_logs() as logs:
            await trigger.run()
    (reason,) = list_vacuum_failures(logs)
    assert "lock timeout" in reason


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
