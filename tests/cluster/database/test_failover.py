"""A real primary and replica behind a proxy: a failover that loses commits, and a replica that stops confirming."""

import asyncio
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until
from support.servers.databases.administration import MariaDBPair, MySQLPair, PostgresPair, create_account
from support.servers.relay import Relay

from strongroom_cluster.database.port import QUERY_TIMEOUT_SECONDS, TERM_STEP_MAX
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.network.identity import IdentityReport, LogPosition

pytestmark = pytest.mark.integration

ALL_ENTRIES = "SELECT index, term, data FROM {log} ORDER BY index"


@pytest.fixture(params=[PostgresPair, MariaDBPair, pytest.param(MySQLPair, marks=pytest.mark.interop)])
async def site(request, tmp_path):
    with ExitStack() as closing:
        pair = request.param(closing)
        account = create_account(pair.primary)
        async with Relay(pair.primary.port) as proxy:
            nodes = DatabaseHarness(tmp_path, account.url.replace(pair.primary.address, proxy.address))
            yield SimpleNamespace(pair=pair, account=account, proxy=proxy, nodes=nodes)
            await nodes.close()


async def test_entries_that_a_promoted_replica_lacks_are_appended_again_unchanged(site):
    nodes = site.nodes
    first = await nodes.start("a")
    await nodes.leader()
    second = await nodes.start("b")
    behind = await nodes.start("c", campaigns=False)
    nodes.connect_peers()
    await behind.log.read_index()
    behind.set_isolated(is_isolated=True)
    behind.log.start_campaigning()
    await asyncio.to_thread(site.pair.stop_replication)
    site.pair.make_asynchronous()
    await (await nodes.leader()).log.propose(write("k", b"first term"))
    await first.log.stop_campaigning()
    index = await (await nodes.leader()).log.propose(write("k", b"second term"))
    await nodes.stop("a")
    entries = await nodes.sql(ALL_ENTRIES)

    second.set_isolated(is_isolated=True)  # it responds to its peers, but finds the new primary late
    await asyncio.to_thread(site.pair.fail_over)
    site.proxy.target_port = site.pair.replica.port
    await nodes.sql(f"UPDATE {{lead}} SET format = {LATEST_FORMAT - 1}")  # the replica also lacks an upgrade
    behind.set_isolated(is_isolated=False)
    await wait_until(lambda: behind.log.outage_cause is Incident.DIVERGED)
    with pytest.raises(ProposalRejected):
        await behind.log.read_index()
    assert len(await nodes.sql(ALL_ENTRIES)) <= len(entries) - 3

    second.set_isolated(is_isolated=False)
    await wait_until(lambda: behind.applied_index > index)  # a new term has started
    *restored, next_entry = (await nodes.sql(ALL_ENTRIES))[: len(entries) + 1]
    assert restored == entries
    assert next_entry[1] > entries[-1][1]
    assert (await nodes.sql("SELECT format FROM {lead}"))[0][0] == LATEST_FORMAT
    assert Incident.ENTRIES_RESTORED in second.incidents.list_current()
    for name in ("a", "empty"):
        assert (await nodes.start(name)).backend.get(b"k")[9:] == b"second term"
    assert not nodes.failures


async def test_session_continues_the_leadership_beyond_a_step(harness):
    session = await harness.build_dialect().connect(0, "a")
    try:
        await session.create_tables(LATEST_FORMAT)
        await session.register(LATEST_FORMAT)
        term = await session.take_leadership(0, "a:1")
        assert 0 < await session.advance_term(term, 1 << 40) - term - (1 << 40) <= TERM_STEP_MAX
        assert (await session.read_leader_row(verify_primary=False)).has_leader
    finally:
        session.terminate()


async def test_node_adds_no_connections_while_the_synchronous_replica_is_down(site):
    store = await site.nodes.start("a")
    await site.nodes.leader()
    await asyncio.to_thread(site.pair.stop_replication)
    await wait_until(lambda: store.log.outage_cause is Incident.BLOCKED)
    accepted_count = site.proxy.accepted
    for _ in range(3):  # each timeout used to leave two more
        await asyncio.sleep(QUERY_TIMEOUT_SECONDS)
        assert site.account.count_connections() <= 5
    assert site.proxy.accepted > accepted_count
    await wait_until(lambda: not store.log.is_active)
    await asyncio.to_thread(site.pair.start_replication)
    assert await (await site.nodes.leader()).log.propose(write("k", b"v"))


async def test_candidate_waits_for_a_leader_on_another_server_and_then_exceeds_its_term(harness):
    async def query_peers():
        position = LogPosition(store.log.report_position().history_id, 0, 0, lost_term, leading_term)
        return {"b": IdentityReport(position=position)}

    leading_term = lost_term = 10 * TERM_STEP_MAX
    store = await harness.start("a", campaigns=False)
    store.log.verifier.query_peers = query_peers
    harness.connect_peers()
    store.log.start_campaigning()
    with pytest.raises(ProposalRejected):
        await store.log.read_index()
    assert not await harness.sql(ALL_ENTRIES)
    leading_term = 0
    assert (await harness.leader()).log.active_term > lost_term
