"""What real PostgreSQL servers show of a promotion, and what a node does where they show nothing."""

import asyncio
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until
from support.servers.databases.administration import PostgresPair, create_account, run_program
from support.servers.databases.standby import run_statements
from support.servers.relay import Relay

from strongroom_cluster.database.port import DatabaseUnreachable
from strongroom_cluster.database.servers import TIMELINE_FILE
from strongroom_cluster.health.incidents import Incident
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration


@pytest.fixture
async def site(tmp_path):
    with ExitStack() as closing:
        pair = PostgresPair(closing)
        account = create_account(pair.primary)
        both_hosts = f"{pair.primary.address},{pair.replica.address}"
        nodes = DatabaseHarness(tmp_path, account.url.replace(pair.primary.address, both_hosts))
        yield SimpleNamespace(pair=pair, account=account, nodes=nodes)
        await nodes.close()


async def write_in_new_term(store, former_term):
    await wait_until(lambda: store.log._leader_lease.term > former_term and store.log.is_active)
    await store.log.propose(write("k", b"new"))
    await store.log.read_index()


async def fail_over(site):
    """Start a node, crash the primary and promote the replica. Return the node and its term from before."""
    store = await site.nodes.start("a")
    await write_in_new_term(store, 0)
    term = store.log._leader_lease.term
    await asyncio.to_thread(site.pair.primary.crash)
    await asyncio.to_thread(site.pair.replica.promote)
    return store, term


@pytest.mark.parametrize("function", ["pg_current_wal_lsn", "pg_walfile_name", "pg_control_system"])
async def test_user_who_is_denied_a_wal_function_fails_over_but_cannot_exclude_the_former_primary(site, function):
    primary, nodes = site.pair.primary, site.nodes
    administrator_url = primary.url.replace("/app?", f"/{site.account.name}?")
    run_program(primary, "psql", "-Xc", f"REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC", administrator_url)
    await write_in_new_term(*await fail_over(site))
    assert f"permission denied for function {function}" in site.pair.replica.log
    await nodes.stop("a")
    await asyncio.to_thread(primary.start)
    await asyncio.to_thread(site.pair.make_asynchronous)
    with pytest.raises(StorageError, match="accept writes"):
        await nodes.start("a")
    await asyncio.to_thread(primary.stop)
    assert (await nodes.start("a")).backend.get(b"k") is not None


async def test_proxy_that_prefers_the_former_primary_gets_no_entry_until_the_timeline_is_deleted(site):
    pair, nodes = site.pair, site.nodes
    async with Relay(pair.primary.port) as proxy:
        nodes.url = site.account.url.replace(pair.primary.address, proxy.address)
        store, term = await fail_over(site)
        proxy.target_port = pair.replica.port
        await write_in_new_term(store, term)
        await asyncio.to_thread(pair.primary.start)
        await asyncio.to_thread(pair.make_asynchronous)
        proxy.target_port = pair.primary.port
        await asyncio.to_thread(pair.replica.stop)
        await wait_until(lambda: store.log.outage_cause is Incident.FORMER_PRIMARY)
        await nodes.stop("a")
        with pytest.raises(StorageError, match=f"{proxy.address} is a former primary: it has timeline 1"):
            await nodes.start("a")
        (store.directory / TIMELINE_FILE).unlink()
        with pytest.raises(StorageError, match="this node has applied entry"):
            await nodes.start("a")


async def test_nodes_repair_a_former_primary_once_it_is_promoted_as_the_runbook_says(site):
    former = site.pair.primary
    store, term = await fail_over(site)
    await write_in_new_term(store, term)
    index, term = store.log.applied_index, store.log._leader_lease.term
    await asyncio.to_thread(site.pair.replica.crash)
    (former.home / "data" / "standby.signal").touch()
    await asyncio.to_thread(former.start)
    await asyncio.to_thread(site.pair.make_asynchronous)
    await asyncio.to_thread(run_statements, former, "SELECT pg_promote()")
    await write_in_new_term(store, term)
    assert Incident.ENTRIES_RESTORED in store.incidents.list_current()
    assert (await site.nodes.start("empty")).log.applied_index > index


async def test_former_primary_without_its_synchronous_standby_stops_no_empty_node(site):
    await write_in_new_term(await site.nodes.start("a"), 0)
    await site.nodes.stop("a")
    await asyncio.to_thread(site.pair.replica.promote)
    assert (await site.nodes.start("empty")).backend.get(b"k") is not None


async def test_two_addresses_of_one_server_stop_no_node(site):
    async with Relay(site.pair.primary.port) as proxy:
        site.nodes.url = site.nodes.url.replace(site.pair.replica.address, proxy.address)
        store = await site.nodes.start("a")
        await write_in_new_term(store, 0)
        assert proxy.accepted
        await site.nodes.stop("a")


@pytest.mark.parametrize("restriction", ["CONNECTION LIMIT 0", "PASSWORD 'rotated'"], ids=["full", "password"])
async def test_node_stays_on_a_running_primary_that_rejects_new_sessions_beside_a_copy(site, restriction):
    pair, nodes = site.pair, site.nodes
    store = await nodes.start("a")
    await write_in_new_term(store, 0)
    await wait_until(lambda: not store.log._leader_lease.uses(store.log._follower.session))
    server_id, term = store.log._follower.session.server_id, store.log._leader_lease.term
    await asyncio.to_thread(pair.make_asynchronous)
    await asyncio.to_thread(pair.replica.promote)
    await asyncio.to_thread(run_statements, pair.primary, f'ALTER ROLE "{site.account.name}" {restriction}')
    store.log._leader_lease._session.terminate()
    await write_in_new_term(store, term)
    assert store.log._leader_lease._session.server_id == server_id


async def test_leader_excludes_the_former_primary_after_a_write_that_precedes_its_first_read(site, monkeypatch):
    async def reject_login():
        raise DatabaseUnreachable("the follower has not reconnected yet")

    pair, nodes = site.pair, site.nodes
    store = await nodes.start("a")
    await write_in_new_term(store, 0)
    term = store.log._leader_lease.term
    monkeypatch.setattr(store.log._follower, "open_session", reject_login)
    await asyncio.to_thread(pair.primary.crash)
    await asyncio.to_thread(pair.replica.promote)
    await wait_until(lambda: store.log._leader_lease.term > term)
    await store.log.propose(write("k", b"newer"))
    await nodes.stop("a")
    await asyncio.to_thread(pair.primary.start)
    await asyncio.to_thread(pair.make_asynchronous)
    assert (await nodes.start("a")).backend.get(b"k").endswith(b"newer")
