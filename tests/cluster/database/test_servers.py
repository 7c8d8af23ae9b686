"""Which of several servers a node logs in to. No server runs."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from sim.rollbacks.database import ModelDatabase, ModelDialect
from support.harness.polling import wait_until

from strongroom_cluster.database import servers as servers_module
from strongroom_cluster.database.port import DatabaseSplit, DatabaseUnreachable, Timeline
from strongroom_cluster.database.servers import DatabaseServers
from strongroom_cluster.health.incidents import Incident, IncidentLog


class CountingDialect(ModelDialect):
    """Has a clock, which a login to a silent server advances."""

    def __init__(self, *servers):
        super().__init__(*servers)
        self.logins = []
        self.silent_servers = set()
        self.now = 0.0

    def monotonic(self):
        return self.now

    async def connect(self, server, node_id):
        self.logins.append(server)
        if server in self.silent_servers:
            self.now += 2
            raise DatabaseUnreachable("timed out")
        return await super().connect(server, node_id)


@pytest.fixture
async def site(tmp_path, monkeypatch):
    """Return a node that has verified the first of two servers. The second is a replica."""
    first, second = (ModelDatabase(rng=None, name=name) for name in ("first", "second"))
    first.delay = second.delay = lambda: asyncio.sleep(0)
    second.stop()
    dialect, incidents, file = CountingDialect(first, second), IncidentLog(), tmp_path / "timeline"
    monkeypatch.setattr(servers_module, "time", dialect)

    def restart():
        return DatabaseServers(dialect, "a", incidents, file)

    servers = restart()
    session = await servers.connect()
    servers.record_verified(session)
    session.terminate()
    dialect.logins.clear()
    return SimpleNamespace(
        first=first, second=second, dialect=dialect, incidents=incidents, file=file, servers=servers, session=session,
        restart=restart,
    )  # fmt: skip


async def fail_over(site):
    site.first.stop()
    site.second.timeline = 2
    site.second.start()
    site.servers.record_verified(await site.servers.connect())


@pytest.mark.parametrize(
    ("timeline", "expected"),
    [(Timeline("a", 1), True), (Timeline("a", 2), False), (Timeline("b", 1), False), (Timeline(), False)],
)
def test_only_a_lower_timeline_of_the_same_system_is_earlier(timeline, expected):
    assert timeline.precedes(Timeline("a", 2)) == expected


async def test_sessions_return_to_the_verified_server_without_trying_another(site):
    site.second.start()
    assert (await site.servers.connect()).database is site.first
    assert site.dialect.logins == [0]


async def test_failed_login_leads_to_no_other_server_while_the_verified_session_is_open(site):
    site.servers.record_verified(await site.servers.connect())
    site.second.start()
    site.dialect.silent_servers.add(0)
    with pytest.raises(DatabaseUnreachable, match="timed out"):
        await site.servers.connect()
    assert not any(session.is_open for session in site.second.sessions)


async def test_sessions_return_to_the_verified_server_after_one_failed_login(site):
    site.second.start()
    site.dialect.unreachable_servers.add(site.first)
    stray_session = await site.servers.connect()
    stray_session.terminate()
    site.dialect.unreachable_servers.clear()
    with pytest.raises(DatabaseSplit):
        await site.servers.require_only_server(site.session)
    assert (await site.servers.connect()).database is site.first
    assert not any(session.is_open for session in site.second.sessions)


@pytest.mark.parametrize(
    "content", [None, b"", b'{"number": "2"}', b'{"system_id": "\xff"}'], ids=["kept", "empty", "corrupt", "not UTF-8"]
)
async def test_restarted_node_excludes_the_former_primary_only_with_its_timeline_file(site, content):
    await fail_over(site)
    site.first.start()
    if content is not None:
        site.file.write_bytes(content)
    with nullcontext() if content is None else pytest.raises(DatabaseSplit, match="first and second accept writes"):
        assert (await site.restart().connect()).database is site.second
    assert not any(session.is_open for session in site.first.sessions)


async def test_former_primary_is_not_used_even_if_the_timeline_cannot_be_stored(site):
    site.file.unlink()
    site.file.mkdir()
    await fail_over(site)
    site.first.start()
    site.second.stop()
    with pytest.raises(DatabaseUnreachable, match=r"first is a former primary.*; second: connection refused") as raised:
        await site.servers.connect()
    assert raised.value.incident is Incident.FORMER_PRIMARY


async def test_session_from_before_a_failover_does_not_lower_the_timeline(site):
    await fail_over(site)
    site.servers.record_verified(site.session)
    site.first.start()
    assert (await site.restart().connect()).database is site.second


async def test_later_timeline_does_not_select_a_server(site):
    site.second.timeline = 2
    site.second.start()
    with pytest.raises(DatabaseSplit):
        await site.restart().connect()


async def test_failover_waits_only_once_for_a_silent_host(site):
    site.dialect.silent_servers.add(0)
    site.second.start()
    await site.servers.connect()
    session = await site.servers.connect()
    site.servers.record_verified(session)
    await site.servers.require_only_server(session)
    assert site.dialect.logins == [0, 1, 1]
    site.dialect.silent_servers.clear()
    site.dialect.now += 2
    with pytest.raises(DatabaseSplit):
        await site.servers.require_only_server(session)


async def test_host_that_was_silent_is_tried_at_once_if_no_other_can_commit(site):
    site.first.stop()
    site.dialect.silent_servers.add(1)
    with pytest.raises(DatabaseUnreachable):
        await site.servers.connect()
    site.dialect.silent_servers.clear()
    site.second.start()
    assert (await site.servers.connect()).database is site.second


async def test_task_does_not_wait_for_another_tasks_login_to_a_blocked_server(site, monkeypatch):
    async def connect(server, _node_id):
        site.dialect.logins.append(server)
        if site.dialect.now:
            await asyncio.Future()
        raise DatabaseUnreachable("waits for a standby", Incident.BLOCKED)

    monkeypatch.setattr(site.dialect, "connect", connect)
    with pytest.raises(DatabaseUnreachable):
        await site.servers.connect()
    site.dialect.now += 1
    site.dialect.server_count = 1
    blocked = asyncio.create_task(site.servers.connect())
    await wait_until(lambda: len(site.dialect.logins) == 3)
    with pytest.raises(DatabaseUnreachable, match="waits for a standby"):
        await asyncio.wait_for(site.servers.connect(), 10)
    blocked.cancel()
    await asyncio.wait([blocked])


async def test_new_server_is_not_compared_with_the_others_twice(site):
    site.first.stop()
    site.second.start()
    await site.servers.require_only_server(await site.servers.connect())
    assert site.dialect.logins == [0, 1]


@pytest.mark.parametrize("second_server", ["copy", "former primary"])
async def test_second_server_is_reported_only_while_both_can_commit(site, monkeypatch, second_server):
    used, other = site.first, site.second
    if second_server == "former primary":
        await fail_over(site)
        used, other = other, used
    monkeypatch.setattr(servers_module, "WATCH_INTERVAL_SECONDS", 0)
    site.dialect.logins.clear()
    watch = asyncio.create_task(site.servers.watch_unused_servers())
    try:
        await wait_until(lambda: len(site.dialect.logins) > 2)
        assert len(set(site.dialect.logins)) == 1
        other.start()
        await wait_until(lambda: Incident.SECOND_SERVER in site.incidents.list_current())
        assert site.incidents.list_current()[Incident.SECOND_SERVER] == f"first and second; this node uses {used.name}"
        used.stop()
        await wait_until(lambda: Incident.SECOND_SERVER not in site.incidents.list_current())
    finally:
        watch.cancel()
        await asyncio.wait([watch])
    assert not any(session.is_open for session in other.sessions)
