import asyncio
from urllib.parse import urlsplit

import pytest
from cluster.database.conftest import DatabaseHarness, write
from structlog.testing import capture_logs
from support.harness.clusters.any_node import handle_any_node_update
from support.harness.polling import wait_until

from strongroom_cluster.database import connector, follower
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StorageError, StoreCorrupt


async def test_write_is_immediately_readable_on_every_node(harness: DatabaseHarness):
    for name in "abc":
        await harness.start(name)
    leader = await harness.leader()
    others = [store for store in harness.stores.values() if store is not leader]
    for number in range(20):
        index = await leader.log.propose(write("k", b"%d" % number))
        for other in others:
            assert await other.log.read_index() >= index
            assert other.backend.get(b"k")[9:] == b"%d" % number
            assert other.log.leader == leader.settings.node_id
    with pytest.raises(ProposalRejected):
        await others[0].log.propose(write("k", b"x"))


async def test_proposal_results_are_correct_when_sessions_are_terminated_under_load(
    harness: DatabaseHarness, database_server
):
    for name in "ab":
        await harness.start(name)
    acknowledged, rejected = {}, set()

    async def run_client(number: int) -> None:
        for attempt in range(12):
            key = f"{number}/{attempt}"
            try:
                acknowledged[key] = await (await harness.leader()).log.propose(write(key, b"v"))
            except ProposalRejected:
                rejected.add(key)

    clients = asyncio.gather(*(run_client(number) for number in range(6)))
    while not clients.done():
        await harness.cut_leader_session(database_server)
        await asyncio.sleep(0.15)
    await clients
    rows = await harness.sql("SELECT index, data FROM {log} ORDER BY index")
    assert [index for index, _ in rows] == list(range(1, len(rows) + 1))
    logged_indexes = {
        key: index for index, data in rows for key in [*acknowledged, *rejected] if key.encode() + b"\xc4" in data
    }
    assert {key: logged_indexes.get(key) for key in acknowledged} == acknowledged
    assert not rejected & logged_indexes.keys()
    assert not harness.failures
    assert len(acknowledged) > 50


async def test_deposed_leader_cannot_append_after_a_pause(harness: DatabaseHarness):
    old = await harness.start("a")
    await harness.leader()
    term = old.log.active_term
    new = await harness.start("b")
    # Another node takes over, as after three seconds without renewal. The old leader may renew its lease first.
    async with asyncio.timeout(20):
        while not new.log.is_active:
            await harness.sql("UPDATE {lead} SET renewed = renewed - interval '1' minute WHERE holder = 'a'")
    confirmed = old.log.confirm_leadership(term)
    with pytest.raises(ProposalRejected):
        await old.log.propose(write("late", b"v"))
    assert await confirmed is None
    await new.log.read_index()
    assert new.backend.get(b"late") is None


async def test_deposed_leader_responds_to_an_encryption_only_from_the_current_state(
    harness: DatabaseHarness, monkeypatch
):
    old = await harness.start("a")
    await harness.leader()
    new = await harness.start("b")
    values = []

    def read_new_key():
        values.append(old.backend.get(b"k"))
        monkeypatch.undo()
        old.set_isolated(is_isolated=False)
        return values[-1]

    term, get_active_term = old.log.active_term, type(old.log).active_term.fget
    old.set_isolated(is_isolated=True)
    while not new.log.is_active:
        await harness.sql("UPDATE {lead} SET renewed = renewed - interval '1' minute WHERE holder = 'a'")
    await new.log.propose(write("k", b"v"))
    # As if paused: the old leader has not noticed that its lease has expired.
    monkeypatch.setattr(
        type(old.log), "active_term", property(lambda log: term if log is old.log else get_active_term(log))
    )
    assert await handle_any_node_update(old, read_new_key) is not None
    assert values[0] is None


async def test_active_node_does_not_encrypt_with_an_older_state_than_a_standby(harness: DatabaseHarness, monkeypatch):
    active = await harness.start("a")
    await harness.leader()
    standby = await harness.start("b")
    is_committed, may_acknowledge = asyncio.Event(), asyncio.Event()

    async def delay_acknowledgment(_session, operation):
        result = await operation()
        is_committed.set()
        await may_acknowledge.wait()
        return result

    harness.wrap_operation(monkeypatch, "append", delay_acknowledgment)
    proposal = active.log.propose(write("k", b"v"))
    await is_committed.wait()
    assert await handle_any_node_update(standby, lambda: standby.backend.get(b"k")) is not None
    asyncio.get_running_loop().call_soon(may_acknowledge.set)
    assert await handle_any_node_update(active, lambda: active.backend.get(b"k")) is not None
    await proposal


async def test_leadership_confirmation_fails_if_the_term_changes_during_the_query(
    harness: DatabaseHarness, monkeypatch
):
    node = await harness.start("a")
    await harness.leader()
    term = node.log.active_term
    query_started, may_finish = asyncio.Event(), asyncio.Event()

    async def delay_query(_session, operation):
        query_started.set()
        await may_finish.wait()
        return await operation()

    harness.wrap_operation(monkeypatch, "read_leader_row", delay_query)
    first = node.log.confirm_leadership(term)
    await query_started.wait()
    second = node.log.confirm_leadership(term)
    await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b'")
    with pytest.raises(ProposalRejected):
        await node.log.propose(write("k", b"v"))
    may_finish.set()
    assert [await first, await second] == [None, None]


async def test_append_outcome_is_unknown_if_the_log_was_compacted(harness: DatabaseHarness, monkeypatch):
    leader = await harness.start("a")
    await harness.leader()

    async def disconnect_after_commit(session, operation):
        await operation()
        monkeypatch.undo()
        # Before this node reconnects, another node takes over, writes a snapshot and compacts the log.
        await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b'")
        await harness.sql("INSERT INTO {states} SELECT 1, max(index), max(term), 1 FROM {log}")
        await harness.sql("DELETE FROM {log}")
        session.terminate()
        raise DatabaseUnreachable("the connection was cut")

    harness.wrap_operation(monkeypatch, "append", disconnect_after_commit)
    with pytest.raises(ProposalTimedOut):
        await leader.log.propose(write("k", b"v"))


async def test_read_index_does_not_wait_for_later_writes(harness: DatabaseHarness, monkeypatch):
    await harness.start("a")
    leader = await harness.leader()
    standby = await harness.start("b", campaigns=False)

    async def write_before_fetch(_session, operation):
        await leader.log.propose(write("k", b"v"))  # every poll of the standby finds a new entry
        return await operation()

    harness.wrap_operation(monkeypatch, "fetch_entries", write_before_fetch)
    before = leader.applied_index
    async with asyncio.timeout(5):
        assert await standby.log.read_index() >= before


async def test_leadership_transfer_activates_the_standby(harness: DatabaseHarness):
    first = await harness.start("a")
    await harness.leader()
    second = await harness.start("b")
    assert await first.log.transfer_leadership()
    await wait_until(lambda: second.log.is_active)
    assert not first.log.is_active


async def test_sealed_node_follows_but_never_leads(harness: DatabaseHarness):
    sealed = await harness.start("a", campaigns=False)
    await asyncio.sleep(0.3)
    assert not sealed.log.is_active
    leader = await harness.start("b")
    await wait_until(lambda: leader.log.is_active)
    index = await leader.log.propose(write("k", b"v"))
    assert await sealed.log.wait_until_applied(index, 10)


async def test_node_rebuilds_its_deleted_data_directory_from_the_database(harness: DatabaseHarness, tmp_path):
    store = await harness.start("a")
    await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    for file in sorted((tmp_path / "a").rglob("*"), reverse=True):
        file.unlink() if file.is_file() else file.rmdir()
    store = await harness.start("a")
    assert store.backend.get(b"k")[9:] == b"v"


async def test_startup_fails_with_recovery_instructions_if_the_database_lost_applied_entries(
    harness: DatabaseHarness, tmp_path
):
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    await harness.sql(f"DELETE FROM {{log}} WHERE index = {index}")
    with pytest.raises(
        StoreCorrupt,
        match=rf"applied entry {index}, but the last index in the database is {index - 1}.*move {tmp_path}.* aside.*migrate",
    ):
        await harness.start("a")


async def test_missing_database_is_reported_without_the_password(harness: DatabaseHarness, tmp_path):
    harness.url = harness.url.replace("/app?", "/nowhere?").replace("/vault?", "/nowhere?")
    with pytest.raises(StorageError, match=r'database "nowhere" does not exist|denied to user .vault') as raised:
        await harness.start("a")
    assert urlsplit(harness.url).password not in str(raised.value)


async def test_node_with_a_duplicate_node_id_does_not_start(harness: DatabaseHarness, tmp_path, monkeypatch):
    monkeypatch.setattr(connector, "DUPLICATE_NODE_WAIT_SECONDS", 0.2)
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    duplicates = DatabaseHarness(tmp_path / "other", harness.url, harness.table)
    duplicates.folder.mkdir()
    for name in "ab":
        with pytest.raises(
            StorageError, match=f'node_id "{name}" is in use by a node at 127.0.0.1, .* is at 127.0.0.1:1'
        ):
            await duplicates.start(name)
    assert leader.log.is_active
    other_cluster = DatabaseHarness(duplicates.folder, harness.url)
    await other_cluster.start("a")  # the same ID in another cluster is allowed
    await other_cluster.close()
    await harness.stop("a")
    await harness.start("a")


async def test_leader_tracks_the_log_size(harness: DatabaseHarness):
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    other = next(store for store in harness.stores.values() if store is not leader)
    await leader.log.propose(write("k", bytes(100_000)))
    await wait_until(lambda: leader.log.log_bytes > 100_000)
    assert leader.log.append_latency_seconds.count == 1
    assert other.log.log_bytes == 0


async def test_local_copy_without_its_state_file_is_reloaded(harness: DatabaseHarness):
    """This happens when an operator copies only a part of the data directory."""
    store = await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    (store.directory / "state").unlink()
    copy = LMDBBackend(store.directory / "store")
    copy.apply([(b"k", None)])
    copy.close()
    store = await harness.start("a", campaigns=False)
    assert store.applied_index >= index
    assert store.backend.get(b"k")[9:] == b"v"


async def test_partitioned_leader_loses_its_lease_and_becomes_a_follower(harness: DatabaseHarness):
    old = await harness.start("a")
    await harness.leader()
    new = await harness.start("b")
    old.set_isolated(is_isolated=True)
    try:
        delayed = old.log.propose(write("delayed", b"v"))
        await wait_until(lambda: new.log.is_active)
        index = await new.log.propose(write("k", b"v"))
        assert not delayed.done()
    finally:
        old.set_isolated(is_isolated=False)
    with pytest.raises(ProposalRejected):
        await delayed
    await wait_until(lambda: old.applied_index >= index)
    assert old.backend.get(b"delayed") is None


async def test_nodes_that_start_concurrently_create_the_tables_once(harness: DatabaseHarness):
    harness.table = "o'dd \"na`me\\ {x}%s"
    await asyncio.gather(*(harness.start(name) for name in "abc"))
    leader = await harness.leader()
    assert leader.log.active_term > 0


async def test_an_outage_is_logged_once_for_each_cause(harness: DatabaseHarness, monkeypatch):
    standby = await harness.start("a", campaigns=False)
    causes = ["connection lost", "access denied", "access denied", "connection lost"]

    async def fail(_session, read):
        if causes:
            raise DatabaseRejected(causes.pop(0))
        return await read()

    monkeypatch.setattr(follower, "POLL_INTERVAL_SECONDS", 0.001)
    with capture_logs() as logs:
        harness.wrap_operation(monkeypatch, "read_leader_row", fail)
        await wait_until(lambda: not causes)
        await standby.log.read_index()
    assert [(line["log_level"], line.get("reason")) for line in logs] == [
        ("warning", "connection lost"),
        ("warning", "access denied"),
        ("info", None),
    ]


async def test_missing_leader_row_is_reported(harness: DatabaseHarness):
    await harness.start("a")
    await harness.leader()
    await harness.stop("a")
    await harness.sql("DELETE FROM {lead}")
    with pytest.raises(StorageError, match="restore all tables from one backup"):
        await harness.start("a")
