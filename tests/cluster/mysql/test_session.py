"""The locks and limits that the statements rely on, on a real server."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until

from strongroom_cluster.database import connector
from strongroom_cluster.database.port import QUERY_TIMEOUT_SECONDS, DatabaseUnreachable, StoredSnapshot
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.mysql import node_lock
from strongroom_cluster.mysql import session as session_module
from strongroom_cluster.mysql.connection import MySQLConnection
from strongroom_storage.errors import StorageError


@pytest.fixture
async def sessions(harness: DatabaseHarness) -> AsyncIterator[list]:
    """Yield the sessions of the nodes a and b."""
    node_sessions = [await harness.build_dialect().connect(0, name) for name in "ab"]
    for session in node_sessions:
        await session.create_tables(LATEST_FORMAT)
        await session.register(LATEST_FORMAT)
    yield node_sessions
    for session in node_sessions:
        session.terminate()
    await asyncio.sleep(0)  # let the transports close


@contextmanager
def hold_locks(harness: DatabaseHarness, server, statement: str) -> Iterator[None]:
    """Run a statement in a transaction that is rolled back after the block."""
    with server.connect() as connection, connection.cursor() as cursor:
        connection.begin()
        cursor.execute(harness.translate_for_mysql(statement))
        yield
        connection.rollback()


def count_lock_waits(server) -> int:
    return int(server.sql("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'")[0][1])


@pytest.mark.parametrize("count", [1, 3])
async def test_new_leader_waits_for_an_append_in_flight(harness, database_server, sessions, count):
    old, new = sessions
    term = await old.take_leadership(0, "a:1")
    await old.renew(term, 0)
    with hold_locks(harness, database_server, "INSERT INTO {log} VALUES (1, 0, 0, '')"):
        append_task = asyncio.ensure_future(old.append(term, 1, [b"entry"] * count))
        await wait_until(lambda: count_lock_waits(database_server) == 1)
        takeover_task = asyncio.ensure_future(new.advance_term(term, 0))
        await wait_until(lambda: takeover_task.done() or count_lock_waits(database_server) == 2)
        assert not takeover_task.done()
    assert await takeover_task > term
    assert (await new.find_entry(count)).term == term
    assert await append_task
    assert not await old.append(term, count + 1, [b"late"] * count)
    assert (await new.read_leader_row(verify_primary=True)).last_index == count


async def test_former_leader_cannot_modify_the_tables(sessions):
    old, new = sessions
    term = await old.take_leadership(0, "a:1")
    await old.put_part(1, 0, b"part")
    new_term = await new.advance_term(term, 0)
    assert not await old.renew(term, 0)
    assert not await old.commit_snapshot(term, StoredSnapshot(1, 5, term, 1), 0)
    assert not await old.delete_orphaned_parts(term, [])
    await old.release(term)
    assert (await new.read_leader_row(verify_primary=False)).holder == "a"
    assert not await new.commit_snapshot(new_term, StoredSnapshot(1, 5, term, 2), 0), "a part is missing"
    assert not await new.delete_orphaned_parts(new_term, [1])
    assert await new.delete_orphaned_parts(new_term, [2])


async def test_leadership_can_be_acquired_once_the_database_session_of_the_leader_closes(sessions, monkeypatch):
    monkeypatch.setattr(session_module, "LEASE_SECONDS", 3600)
    old, new = sessions
    term = await old.take_leadership(0, "a:1")
    assert (await new.read_leader_row(verify_primary=False)).is_connected
    assert not await new.take_leadership(term, "b:1")
    old.terminate()
    async with asyncio.timeout(20):
        while (await new.read_leader_row(verify_primary=False)).is_connected:
            await asyncio.sleep(0.005)
    assert await new.take_leadership(term, "b:1") > term


async def test_appends_renew_the_lease_of_a_busy_leader(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr("strongroom_cluster.database.appends.RENEW_INTERVAL_SECONDS", 3600)
    await harness.start("a")
    leader, renewals = await harness.leader(), set()
    async with asyncio.timeout(20):
        while len(renewals) < 3:
            await leader.log.propose(write("k", b"v"))
            renewals.update(await harness.sql("SELECT renewed FROM {lead}"))
            await asyncio.sleep(0.05)


async def test_node_reacquires_its_id_lock_after_a_disconnect(
    harness: DatabaseHarness, database_server, tmp_path, monkeypatch
):
    monkeypatch.setattr(connector, "DUPLICATE_NODE_WAIT_SECONDS", 0.1)
    monkeypatch.setattr(node_lock, "PING_INTERVAL_SECONDS", 0.02)
    await harness.start("a", campaigns=False)
    await harness.sql("UPDATE {nodes} SET host = ''")
    database_server.cut_sessions()
    async with asyncio.timeout(20):
        while await harness.sql("SELECT host FROM {nodes}") != [("127.0.0.1",)]:
            await asyncio.sleep(0.01)
    duplicate = DatabaseHarness(tmp_path / "twin", harness.url, harness.table)
    duplicate.folder.mkdir()
    with pytest.raises(StorageError, match='node_id "a" is in use'):
        await duplicate.start("a")


async def test_compaction_deletes_small_batches_without_locking_the_leader_row(harness, database_server, sessions):
    session = sessions[0]
    term = await session.take_leadership(0, "a:1")
    assert await session.append(term, 1, [b"entry"] * 150)
    assert await session.commit_snapshot(term, StoredSnapshot(1, 140, term, 0), 150)
    with hold_locks(harness, database_server, "SELECT 1 FROM {lead} FOR UPDATE"):
        assert await session.delete_entries(term, 140)
        assert await session.measure_entries(0, 1000) == 50 * len(b"entry")
        assert await session.delete_entries(term, 140)
        assert not await session.delete_entries(term, 140)
    assert await harness.sql("SELECT min(index) FROM {log}") == [(141,)]


async def test_binary_entries_round_trip_and_are_fetched_in_bounded_batches(sessions, monkeypatch):
    monkeypatch.setattr(session_module, "FETCH_BYTES_MAX", 100_000)
    writer, reader = sessions
    entries = [b"'\\", bytes(range(256)) * 400, b"\x00 "]
    term = await writer.take_leadership(0, "a:1")
    assert await writer.append(term, 1, entries)
    batches = [(await reader.fetch_entries(after))[1] for after in (0, 2, 3)]
    assert [[entry.data for entry in batch] for batch in batches] == [entries[:2], entries[2:], []]


async def test_large_write_is_limited_by_the_packet_size_and_gets_a_longer_timeout(
    harness, database_server, monkeypatch
):
    ((packet_bytes,),) = database_server.sql("SELECT @@global.max_allowed_packet")
    database_server.sql(f"SET GLOBAL max_allowed_packet = {4 << 20}")
    timeouts, execute = [], MySQLConnection.execute

    async def record(connection, statement, **options):
        if len(statement) > 1 << 20:
            timeouts.append(options["timeout_seconds"])
        return await execute(connection, statement, **options)

    monkeypatch.setattr(MySQLConnection, "execute", record)
    try:
        await harness.start("a")
        leader = await harness.leader()
        with pytest.raises(ProposalRejected, match=f"max_allowed_packet is {4 << 20}"):
            await leader.log.propose(write("k", bytes(3 << 20)))
        assert not timeouts, "it was not sent"
        # Each fits alone, but not together.
        await asyncio.gather(*(leader.log.propose(write(key, bytes((3 << 20) - 1000))) for key in "ab"))
        assert len(timeouts) == 2
        assert min(timeouts) > QUERY_TIMEOUT_SECONDS + 1
        assert len((await harness.start("b")).backend.get(b"b")) == 9 + (3 << 20) - 1000
    finally:
        database_server.sql(f"SET GLOBAL max_allowed_packet = {packet_bytes}")


async def test_a_primary_that_becomes_read_only_serves_no_read(harness: DatabaseHarness, database_server):
    await harness.start("a")
    leader = await harness.leader()
    standby = await harness.start("b", campaigns=False)
    database_server.sql("SET GLOBAL read_only = ON")
    try:
        for store in (leader, standby):
            with pytest.raises(ProposalRejected):
                await store.log.read_index()
        with pytest.raises(StorageError, match="is read-only"):
            await harness.start("c")
    finally:
        database_server.sql("SET GLOBAL read_only = OFF")
    await harness.stop("a")
    await harness.start("c")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    assert await standby.log.wait_until_applied(index, 20)


async def test_a_read_only_server_counts_as_unreachable(sessions, database_server):
    term = await sessions[0].take_leadership(0, "a:1")
    database_server.sql("SET GLOBAL read_only = ON")
    try:
        with pytest.raises(DatabaseUnreachable, match="error 1290"):
            await sessions[0].append(term, 1, [b"entry"])
    finally:
        database_server.sql("SET GLOBAL read_only = OFF")
    assert not sessions[0].is_open


async def test_raise_term_skips_a_term_whose_lock_is_held(sessions, monkeypatch):
    leader, competitor = sessions
    term = await leader.take_leadership(0, "a:1")
    await competitor._query(f"SELECT GET_LOCK({competitor._registration.locks.build_term_lock_name(term + 1)}, 0)")
    random_steps = iter([bytes(8), (5).to_bytes(8)])
    monkeypatch.setattr(session_module, "random_bytes", lambda _count: next(random_steps))
    assert await leader.advance_term(term, 0) == term + 6


@pytest.mark.parametrize("code", [1105, 3169, 9001])
async def test_proxy_or_connection_killed_error_counts_as_unreachable_and_not_as_a_rollback(sessions, code):
    with pytest.raises(DatabaseUnreachable, match=f"error {code}"):
        await sessions[0]._execute(f"SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {code}")
    assert not sessions[0].is_open
