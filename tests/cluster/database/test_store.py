import asyncio
from urllib.parse import urlsplit

import pytest
from cluster.database.conftest import DatabaseHarness, until, write
from structlog.testing import capture_logs

from strongroom_cluster.database import connector, follower
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StorageError, StoreCorrupt


async def test_what_one_node_writes_is_read_through_the_others_at_once(harness: DatabaseHarness):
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


async def test_every_verdict_is_right_when_sessions_are_cut_under_load(harness: DatabaseHarness, database_server):
    for name in "ab":
        await harness.start(name)
    acknowledged, refused = {}, set()

    async def client(number: int) -> None:
        for turn in range(12):
            key = f"{number}/{turn}"
            try:
                acknowledged[key] = await (await harness.leader()).log.propose(write(key, b"v"))
            except ProposalRejected:
                refused.add(key)

    clients = asyncio.gather(*(client(number) for number in range(6)))
    while not clients.done():
        await harness.cut_leader_session(database_server)
        await asyncio.sleep(0.15)
    await clients
    rows = await harness.sql("SELECT index, data FROM {log} ORDER BY index")
    assert [index for index, _ in rows] == list(range(1, len(rows) + 1))
    found = {key: index for index, data in rows for key in [*acknowledged, *refused] if key.encode() + b"\xc4" in data}
    assert {key: found.get(key) for key in acknowledged} == acknowledged
    assert not refused & found.keys()
    assert not harness.failures
    assert len(acknowledged) > 50


async def test_a_node_that_is_paused_appends_nothing_when_it_wakes(harness: DatabaseHarness):
    old = await harness.start("a")
    await harness.leader()
    since = old.log.active_term
    new = await harness.start("b")
    # Another node takes over as it would after three silent seconds. The old one may renew its lease first.
    async with asyncio.timeout(20):
        while not new.log.is_active:
            await harness.sql("UPDATE {lead} SET renewed = renewed - interval '1' minute WHERE holder = 'a'")
    confirmed = old.log.confirm_leadership(since)
    with pytest.raises(ProposalRejected):
        await old.log.propose(write("late", b"v"))
    assert await confirmed is None
    await new.log.read_index()
    assert new.backend.get(b"late") is None


async def test_what_an_old_leader_has_read_is_not_proved_by_what_it_learns_later(harness: DatabaseHarness, monkeypatch):
    node = await harness.start("a")
    await harness.leader()
    since = node.log.active_term
    has_asked, is_over = asyncio.Event(), asyncio.Event()

    async def late(_session, operation):
        has_asked.set()
        await is_over.wait()
        return await operation()

    harness.wrap_operation(monkeypatch, "read_leader_row", late)
    first = node.log.confirm_leadership(since)
    await has_asked.wait()
    second = node.log.confirm_leadership(since)
    await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b'")
    with pytest.raises(ProposalRejected):
        await node.log.propose(write("k", b"v"))
    is_over.set()
    assert [await first, await second] == [None, None]


async def test_an_append_is_undecided_if_the_log_that_would_say_is_gone(harness: DatabaseHarness, monkeypatch):
    leader = await harness.start("a")
    await harness.leader()

    async def cut(session, operation):
        await operation()
        monkeypatch.undo()
        # Another node takes over, writes a state and deletes what it covers, all before this one is back.
        await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b'")
        await harness.sql("INSERT INTO {states} SELECT 1, max(index), max(term), 1 FROM {log}")
        await harness.sql("DELETE FROM {log}")
        session.terminate()
        raise DatabaseUnreachable("the connection was cut")

    harness.wrap_operation(monkeypatch, "append", cut)
    with pytest.raises(ProposalTimedOut):
        await leader.log.propose(write("k", b"v"))


async def test_a_reader_does_not_wait_for_what_is_written_after_it_asked(harness: DatabaseHarness, monkeypatch):
    await harness.start("a")
    leader = await harness.leader()
    standby = await harness.start("b", enters=False)

    async def busy(_session, operation):
        await leader.log.propose(write("k", b"v"))  # there is something new whenever the standby looks
        return await operation()

    harness.wrap_operation(monkeypatch, "fetch_entries", busy)
    before = leader.applied_index
    async with asyncio.timeout(5):
        assert await standby.log.read_index() >= before


async def test_a_lead_that_is_given_up_is_taken_at_once(harness: DatabaseHarness):
    first = await harness.start("a")
    await harness.leader()
    second = await harness.start("b")
    assert await first.log.transfer_leadership()
    await until(lambda: second.log.is_active)
    assert not first.log.is_active


async def test_a_sealed_node_follows_and_never_leads(harness: DatabaseHarness):
    sealed = await harness.start("a", enters=False)
    await asyncio.sleep(0.3)
    assert not sealed.log.is_active
    leader = await harness.start("b")
    await until(lambda: leader.log.is_active)
    index = await leader.log.propose(write("k", b"v"))
    assert await sealed.log.wait_until_applied(index, 10)


async def test_a_copy_that_is_gone_is_made_again(harness: DatabaseHarness, tmp_path):
    store = await harness.start("a")
    await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    for file in sorted((tmp_path / "a").rglob("*"), reverse=True):
        file.unlink() if file.is_file() else file.rmdir()
    store = await harness.start("a")
    assert store.backend.get(b"k")[9:] == b"v"


async def test_a_database_that_lost_entries_is_refused_with_words(harness: DatabaseHarness, tmp_path):
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    await harness.sql(f"DELETE FROM {{log}} WHERE index = {index}")
    with pytest.raises(
        StoreCorrupt, match=rf"applied entry {index}, and the database ends at {index - 1}.*empty {tmp_path}"
    ):
        await harness.start("a")


async def test_a_database_that_is_away_is_named_without_its_password(harness: DatabaseHarness, tmp_path):
    harness.url = harness.url.replace("/app?", "/nowhere?").replace("/vault?", "/nowhere?")
    with pytest.raises(StorageError, match=r'database "nowhere" does not exist|denied to user .vault') as refused:
        await harness.start("a")
    assert urlsplit(harness.url).password not in str(refused.value)


async def test_a_node_whose_id_another_one_has_does_not_start(harness: DatabaseHarness, tmp_path, monkeypatch):
    monkeypatch.setattr(connector, "DUPLICATE_NODE_WAIT_SECONDS", 0.2)
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    twins = DatabaseHarness(tmp_path / "other", harness.url, harness.table)
    twins.folder.mkdir()
    for name in "ab":
        with pytest.raises(
            StorageError, match=f'node_id "{name}" is taken: a node at 127.0.0.1 runs .* is 127.0.0.1:1'
        ):
            await twins.start(name)
    assert leader.log.is_active
    elsewhere = DatabaseHarness(twins.folder, harness.url)
    await elsewhere.start("a")  # of another cluster
    await elsewhere.close()
    await harness.stop("a")
    await harness.start("a")


async def test_the_size_of_the_log_is_known(harness: DatabaseHarness):
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    other = next(store for store in harness.stores.values() if store is not leader)
    await leader.log.propose(write("k", bytes(100_000)))
    await until(lambda: leader.log.log_bytes > 100_000)
    assert leader.log.append_seconds.count == 1
    assert other.log.log_bytes == 0


async def test_a_copy_of_which_nothing_is_known_is_loaded_anew(harness: DatabaseHarness):
    """As when somebody has copied a part of the folder."""
    store = await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.stop("a")
    (store.folder / "state").unlink()
    copy = LMDBBackend(store.folder / "store")
    copy.apply([(b"k", None)])
    copy.close()
    store = await harness.start("a", enters=False)
    assert store.applied_index >= index
    assert store.backend.get(b"k")[9:] == b"v"


async def test_a_silent_leader_loses_its_lease_and_follows_afterwards(harness: DatabaseHarness):
    old = await harness.start("a")
    await harness.leader()
    new = await harness.start("b")
    old.set_silent(is_silent=True)
    try:
        delayed = old.log.propose(write("delayed", b"v"))
        await until(lambda: new.log.is_active)
        index = await new.log.propose(write("k", b"v"))
        assert not delayed.done()
    finally:
        old.set_silent(is_silent=False)
    with pytest.raises(ProposalRejected):
        await delayed
    await until(lambda: old.applied_index >= index)
    assert old.backend.get(b"delayed") is None


async def test_tables_are_made_once_by_nodes_that_start_together(harness: DatabaseHarness):
    harness.table = "o'dd \"na`me\\ {x}%s"
    await asyncio.gather(*(harness.start(name) for name in "abc"))
    leader = await harness.leader()
    assert leader.log.active_term > 0


async def test_an_outage_is_logged_once_for_each_cause(harness: DatabaseHarness, monkeypatch):
    standby = await harness.start("a", enters=False)
    causes = ["connection lost", "access denied", "access denied", "connection lost"]

    async def fail(_session, read):
        if causes:
            raise DatabaseRejected(causes.pop(0))
        return await read()

    monkeypatch.setattr(follower, "POLL_INTERVAL_SECONDS", 0.001)
    with capture_logs() as logs:
        harness.wrap_operation(monkeypatch, "read_leader_row", fail)
        await until(lambda: not causes)
        await standby.log.read_index()
    assert [(line["log_level"], line.get("reason")) for line in logs] == [
        ("warning", "connection lost"),
        ("warning", "access denied"),
        ("info", None),
    ]


async def test_a_missing_leader_row_is_named(harness: DatabaseHarness):
    await harness.start("a")
    await harness.leader()
    await harness.stop("a")
    await harness.sql("DELETE FROM {lead}")
    with pytest.raises(StorageError, match="restore all tables from one backup"):
        await harness.start("a")
