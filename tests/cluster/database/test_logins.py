"""A changed password, a dead node behind a proxy, and a database that rejects every write."""

import asyncio

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until
from support.servers.databases.administration import PASSWORD
from support.servers.relay import Relay

from strongroom_cluster.database import connector, log, servers, verifier_state
from strongroom_cluster.database.port import ABANDONED_SECONDS, DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalDiskFull
from strongroom_cluster.health.incidents import Incident


async def test_nodes_hand_over_and_serve_after_the_password_has_changed(harness, account):
    await harness.start("a")
    leader = await harness.leader()
    await leader.log.read_index()
    standby = await harness.start("b")
    account.set_password("another-password")
    for old, new in ((leader, standby), (standby, leader), (leader, standby)):
        await old.log.stop_campaigning()
        assert await harness.leader() is new
        old.log.start_campaigning()
        index, _ = await asyncio.gather(new.log.propose(write("k", b"v")), new.log.read_index())
        assert await old.log.read_index() >= index
        assert Incident.LOGIN_REJECTED in new.incidents.list_current()


@pytest.mark.parametrize(
    ("error", "logins"),
    [
        (DatabaseRejected("wrong password", Incident.LOGIN_REJECTED), range(12, 25)),
        (DatabaseUnreachable("waits for a standby", Incident.BLOCKED), range(55, 70)),
        (DatabaseUnreachable("connection refused"), [600]),
    ],
)
async def test_only_logins_that_reach_the_server_back_off(monkeypatch, tmp_path, error, logins):
    class Dialect:
        server_count = 1
        login_count = 0
        now = 0.0

        def monotonic(self):
            return self.now

        async def connect(self, _server, _node_id):
            self.login_count += 1
            raise error

    dialect = Dialect()
    monkeypatch.setattr(servers, "time", dialect)
    database = connector.DatabaseConnector(dialect, pytest.fail, "a", tmp_path / "timeline")
    for _ in range(600):
        dialect.now += 0.1
        with pytest.raises(type(error), match=str(error)):
            await database.open()
    assert dialect.login_count in logins


@pytest.mark.parametrize("incident", [Incident.BLOCKED, Incident.UNREACHABLE])
async def test_tasks_that_reconnect_together_share_one_failed_login(tmp_path, incident):
    class Dialect:
        server_count = 2

        async def connect(self, server, _node_id):
            logins.append(server)
            for _ in range(10):  # until the other tasks wait too
                await asyncio.sleep(0)
            raise DatabaseUnreachable("no session", incident)

    logins = []
    database = connector.DatabaseConnector(Dialect(), pytest.fail, "a", tmp_path / "timeline")
    errors = await asyncio.gather(*(database.open() for _ in range(3)), return_exceptions=True)
    assert [error.incident for error in errors] == [incident] * 3
    assert logins == [0, 1]


async def test_node_starts_while_a_proxy_keeps_the_connections_of_its_dead_process(harness, database_server, tmp_path):
    if not harness.is_mysql and not await harness.sql("SELECT FROM pg_settings WHERE name = 'idle_session_timeout'"):
        pytest.skip("not applicable: PostgreSQL 13 has no idle timeout")

    class LingeringProxy(Relay):
        async def _pass(self, reader, writer):
            await super()._pass(reader, writer)
            await self.passes.wait()

    async with LingeringProxy(database_server.port) as proxy:
        url = harness.url.replace(database_server.address, proxy.address)
        dead = DatabaseHarness(tmp_path / "dead", url, harness.table)
        try:
            await dead.start("a")
            await (await dead.leader()).log.read_index()
            proxy.passes.clear()
            await harness.start("a")
            assert await (await harness.leader()).log.propose(write("k", b"v"))
        finally:
            await proxy.close()
            await dead.close()


async def test_full_database_is_named_by_its_leader_and_by_a_candidate(harness, account):
    leader = await harness.start("a")
    await harness.leader()
    standby = await harness.start("b")
    with account.full_disk(f"{harness.table}_log"):
        with pytest.raises(ProposalDiskFull):
            await leader.log.propose(write("k", b"v"))
        assert Incident.DISK_FULL in leader.incidents.list_current()
        await harness.stop("a")
        await wait_until(lambda: standby.log.outage_cause is Incident.DISK_FULL)
    await wait_until(lambda: standby.log.is_active and standby.log.outage_cause is None)
    assert not standby.incidents.list_current()


async def test_reads_get_their_own_session_once_logins_succeed_again(harness, account, monkeypatch):
    monkeypatch.setattr(log, "_SEPARATION_RETRY_SECONDS", 0)
    store = await harness.start("a", campaigns=False)
    shared_session = store.log._follower.session
    account.set_password("another-password")
    store.log.start_campaigning()
    await (await harness.leader()).log.read_index()
    account.set_password(PASSWORD)
    await wait_until(lambda: store.log._follower.session is not shared_session)
    assert shared_session.is_open


async def test_dropped_connections_to_the_same_server_wait_for_no_peer(harness, account, monkeypatch):
    monkeypatch.setattr(verifier_state, "LEASE_SECONDS", 3600)
    leader = await harness.start("a")
    await (await harness.leader()).log.read_index()
    term = leader.log.active_term
    leader.log.verifier.query_peers = None
    account.cut_sessions()
    await leader.log.propose(write("k", b"v"))
    assert (leader.log.active_term, harness.failures) == (term, [])


async def test_node_restarts_and_writes_while_its_former_compaction_waits_for_a_table(harness, account, monkeypatch):
    is_counting = asyncio.Event()
    harness.wrap_operation(monkeypatch, "count_missing_rows", lambda _session, count: is_counting.set() or count())
    store = await harness.start("a", campaigns=False)
    async with account.lock_table(f"{harness.table}_state"):
        store.log.start_campaigning()
        await is_counting.wait()
        await asyncio.sleep(ABANDONED_SECONDS)
        await harness.stop("a")
        await harness.start("a")
        assert await (await harness.leader()).log.propose(write("k", b"v"))
        await harness.stop("a")
        await wait_until(lambda: account.count_connections() == 0)
