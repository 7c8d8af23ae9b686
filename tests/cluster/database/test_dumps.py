"""Dumps that are restored under running nodes, into a new database, or as a copy; and what a dump still holds."""

import asyncio
import shutil

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until
from support.servers.databases.administration import create_account
from support.servers.server import free_port

from strongroom_cluster.database import compaction, log, verifier_state
from strongroom_cluster.database.port import DatabaseRejected, StoredSnapshot
from strongroom_cluster.database.transfer import open_local_copy_state
from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardRejected
from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.health.incidents import Incident
from strongroom_storage.errors import StorageError, StoreCorrupt

ALL_ENTRIES = "SELECT index, term FROM {log} ORDER BY index"


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(log, "STARTUP_REPAIR_SECONDS", 0)
    monkeypatch.setattr(verifier_state, "PEER_REPAIR_SECONDS", 0)
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)


def is_diverged(store):
    return Condition.DATABASE_DIVERGED in store.conditions.read()


async def wait_for_rows(harness, query, rows):
    async with asyncio.timeout(30):
        while [tuple(row) for row in await harness.sql(query)] != rows:
            await asyncio.sleep(0.02)


@pytest.mark.parametrize("are_nodes_paused", [False, True])
async def test_restore_under_running_nodes_is_neither_written_to_nor_undone(harness, account, are_nodes_paused):
    leader = await harness.start("a")
    await harness.leader()
    standby = await harness.start("b")
    entries = await harness.sql(ALL_ENTRIES)
    dump = await asyncio.to_thread(account.dump)
    await leader.log.propose(write("k", b"v"))
    await standby.log.read_index()
    complete_dump = await asyncio.to_thread(account.dump)
    if are_nodes_paused:
        account.run_script(dump)
    else:
        await asyncio.to_thread(account.run_script, dump)
    with pytest.raises((ProposalRejected, ProposalOutcomeUnknown)):
        await leader.log.propose(write("k", b"w"))
    await wait_until(lambda: is_diverged(leader) and is_diverged(standby))
    for store in (leader, standby):
        with pytest.raises(ProposalRejected):
            await store.log.read_index()
    assert await harness.sql(ALL_ENTRIES) == entries

    account.run_script(complete_dump)
    await wait_until(lambda: not is_diverged(leader) and not is_diverged(standby))
    await (await harness.leader()).log.propose(write("k", b"x"))
    assert not harness.failures


async def test_standby_that_is_behind_too_neither_reads_nor_takes_over(harness, account):
    leader = await harness.start("a")
    await harness.leader()
    standby = await harness.start("b")
    harness.connect_peers()
    for store in (leader, standby):  # as just after a join
        store.refresh_addresses = harness.connect_peers
        store.stored_addresses = {}
    await standby.log.read_index()
    standby.set_isolated(is_isolated=True)
    entries = await harness.sql(ALL_ENTRIES)
    dump = await asyncio.to_thread(account.dump)
    await leader.log.propose(write("k", b"v"))
    account.run_script(dump)
    standby.set_isolated(is_isolated=False)
    await wait_until(lambda: is_diverged(standby))
    await harness.stop("a")
    with pytest.raises(ProposalRejected):
        await standby.log.read_index()
    assert await harness.sql(ALL_ENTRIES) == entries


async def test_forked_copy_gets_no_entry_and_no_snapshot_of_the_other_branch(harness, account):
    leader = await harness.start("a")
    await harness.leader()
    dump = await asyncio.to_thread(account.dump)
    index = await leader.log.propose(write("lost", b"v"))
    forked = await harness.start("b", campaigns=False)
    forked.set_isolated(is_isolated=True)  # its session survives
    await harness.stop("a")
    account.run_script(dump)
    await harness.start("c")
    await (await harness.leader()).log.propose(write("k", b"v"))
    forked.set_isolated(is_isolated=False)
    await wait_until(lambda: is_diverged(forked))
    assert forked.applied_index == index
    await harness.stop("b")
    last_index = await (await harness.leader()).log.propose(write("core/seal-config", b"v"))
    await wait_for_rows(harness, "SELECT min(index) FROM {log}", [(last_index,)])
    with pytest.raises(StoreCorrupt, match=r"differs.*keep the database.* aside.*keep the node's copy"):
        await harness.start("b")
    shutil.move(forked.directory, forked.directory.with_name("kept"))
    assert (await harness.start("b")).applied_index >= last_index


async def test_no_statement_of_the_leader_changes_a_log_that_went_back(harness):
    session = await harness.build_dialect().connect(0, "a")
    try:
        await session.create_tables(LATEST_FORMAT)
        await session.register(LATEST_FORMAT)
        term = await session.take_leadership(0, "a:1")
        assert await session.append(term, 1, [b"entry"] * 3)
        row = await session.read_leader_row(verify_primary=False)
        await harness.sql("DELETE FROM {log} WHERE index = 3")
        assert not await session.renew(term, 3)
        assert not await session.append(term, 4, [b"entry"])
        assert not await session.append(term, 4, [b"entry"] * 2)
        assert not await session.commit_snapshot(term, StoredSnapshot(1, 3, term, 0), 3)
        assert not await session.delete_entries(term, 2)
        assert not await session.repair_leader_row(row, term + 1, LATEST_FORMAT)
        assert await session.append(term, 3, [b"entry"])
    finally:
        session.terminate()


async def test_node_with_data_creates_no_tables_in_a_new_database(harness, account):
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    dump = account.dump()
    account.recreate()
    with pytest.raises(StorageError, match="no Strongroom tables found"):
        await harness.start("a")
    assert b"CREATE TABLE" not in account.dump()
    account.run_script(dump)
    assert (await harness.start("a", campaigns=False)).applied_index == index


@pytest.mark.parametrize("rows", ["{log} WHERE index = 4", "{state}", "{states}"])
async def test_incomplete_log_is_reported_and_repaired_by_a_node_with_the_data(harness, monkeypatch, rows):
    leader = await harness.start("a")
    await (await harness.leader()).log.propose(write("core/seal-config", b"v"))
    await wait_for_rows(harness, "SELECT index FROM {log} ORDER BY index", [(2,), (3,)])
    for key in "kl":
        await leader.log.propose(write(key, b"v"))
    assert not leader.incidents.list_current()
    await harness.stop("a")
    await harness.sql(f"DELETE FROM {rows}")
    with pytest.raises(StoreCorrupt, match="keep the other nodes' directories"):
        await harness.start("b")

    async def reject(*_arguments):
        raise DatabaseRejected("no space", Incident.DISK_FULL)

    monkeypatch.setattr(compaction, "_RETRY_DELAY_SECONDS", 0.02)
    with monkeypatch.context() as patch:
        harness.wrap_operation(patch, "put_part", reject)
        incidents = (await harness.start("a")).incidents
        await wait_until(lambda: incidents.list_current().keys() == {Incident.LOG_INCOMPLETE, Incident.DISK_FULL})
    await wait_until(lambda: Incident.LOG_REPAIRED in incidents.list_current())
    assert Incident.LOG_INCOMPLETE not in incidents.list_current()
    assert (await harness.start("b")).backend.get(b"k")[9:] == b"v"


@pytest.mark.parametrize("key", ["core/hsm/barrier-unseal-keys", "core/recovery-key", "core/seal-config"])
async def test_dump_after_a_rekey_has_no_earlier_value_even_if_the_leader_changes(harness, account, key):
    retired = b"a retired key"
    leader = await harness.start("a")
    index = await (await harness.leader()).log.propose(write(key, retired))
    await wait_for_rows(harness, "SELECT index FROM {states}", [(index,)])
    assert retired.hex().encode() in account.dump().lower()
    (await harness.start("b")).history.retain(1 << 30)
    index = await leader.log.propose(write(key, b"the new key"))
    await harness.stop("a")
    await wait_for_rows(harness, "SELECT min(index) FROM {log}", [(index,)])
    assert retired.hex().encode() not in account.dump().lower()
    assert (await harness.start("c")).backend.get(key.encode())[9:] == b"the new key"


async def test_history_from_before_a_rekey_stays_until_the_log_archive_has_it(harness):
    queried = []
    leader = await harness.start("a")
    leader.history.is_archived = queried.append
    index = await (await harness.leader()).log.propose(write("core/seal-config", b"v"))
    await wait_until(lambda: len(queried) > 1)
    assert (queried[0], (await harness.sql(ALL_ENTRIES))[0][0]) == (index, 1)
    leader.history.is_archived = lambda _index: True
    await wait_for_rows(harness, "SELECT min(index) FROM {log}", [(index,)])


async def test_snapshot_of_a_quiet_cluster_does_not_hide_a_restored_log_table(harness):
    leader = await harness.start("a")
    index = await (await harness.leader()).log.propose(write("core/seal-config", b"v"))
    await wait_for_rows(harness, "SELECT min(index) FROM {log}", [(index,)])
    await harness.stop("a")
    await harness.sql("DELETE FROM {log}")
    with pytest.raises(StoreCorrupt, match="restored from a backup"):
        await harness.start("a")
    with open_local_copy_state(leader.directory) as state:
        assert (state.log_index, state.format) == (index + 1, LATEST_FORMAT)


async def test_snapshot_that_disappears_during_a_term_is_written_again(harness):
    leader = await harness.start("a")
    index = await (await harness.leader()).log.propose(write("core/seal-config", b"v"))
    await wait_for_rows(harness, "SELECT min(index) FROM {log}", [(index,)])
    await harness.sql("DELETE FROM {states}")
    await wait_until(lambda: Incident.LOG_REPAIRED in leader.incidents.list_current())
    assert (await harness.start("b")).applied_index > index


async def test_cluster_on_a_copy_of_the_database_is_separate(harness, account, database_server, tmp_path):
    async def respond(_request):
        return ForwardedResponse({}, b"served")

    def forward(sender, name):
        return sender.peer_connections.forward(name, addresses[name], {}, b"", 10)

    leader = await harness.start("a")
    await harness.leader()
    standby = await harness.start("b")
    harness.connect_peers()
    copy = create_account(database_server)
    await asyncio.to_thread(lambda: copy.run_script(account.dump()))
    await leader.log.propose(write("k", b"production"))
    staging = DatabaseHarness(tmp_path / "staging", copy.url, harness.table)
    staging.ca = harness.ca
    try:
        stranger = await staging.start("s", campaigns=False)
        staging.connect_peers()
        addresses = stranger.stored_addresses = {**leader.stored_addresses, **stranger.stored_addresses}
        leader.peer_connections._handler = stranger.peer_connections._handler = respond
        with pytest.MonkeyPatch.context() as patch:  # production cannot tell who uses its database
            for store in (leader, standby):
                patch.setattr(store.log, "is_node_connected", lambda _node_id: asyncio.sleep(0))
            await wait_until(lambda: is_diverged(stranger))
        stranger.log.start_campaigning()
        await (await staging.leader()).log.propose(write("k", b"staging"))  # although production is ahead
        assert (await forward(standby, "a")).payload == b"served"
        for sender, name in ((stranger, "a"), (leader, "s")):
            with pytest.raises(ForwardRejected):
                await forward(sender, name)
    finally:
        await staging.close()


async def test_copy_with_the_id_of_a_sealed_member_cannot_stop_the_cluster(harness, account, database_server, tmp_path):
    member = await harness.start("a")
    await harness.leader()
    await member.log.stop_campaigning()
    harness.connect_peers()
    await harness.start("sealed", campaigns=False)
    member.stored_addresses |= {"sealed": f"127.0.0.1:{free_port()}"}
    copy = create_account(database_server)
    copy.run_script(account.dump())
    staging = DatabaseHarness(tmp_path / "staging", copy.url, harness.table)
    staging.ca = harness.ca
    try:
        stranger = await staging.start("sealed")
        await staging.leader()  # its last entry now has the later term
        staging.connect_peers()
        stranger.stored_addresses = member.stored_addresses
        with pytest.raises(ForwardRejected):
            await stranger.peer_connections.forward("a", member.stored_addresses["a"], {}, b"", 10)
        assert "a" in await stranger.log.verifier.query_peers()
        assert await member.log.read_index()
    finally:
        await staging.close()
