"""Real nodes: files, journals and mutual TLS, in one process."""

import asyncio
import contextlib
import shutil
from dataclasses import replace
from unittest.mock import Mock

import pytest
from support.harness.clusters.any_node import handle_any_node_update
from support.harness.faults.full_disk import FullDisk
from support.harness.polling import TIMEOUT_SECONDS, wait_until
from support.servers.server import free_port

from strongroom_cluster.errors import ProposalDiskFull, ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.group_commit import BATCH_WRITES_MAX
from strongroom_cluster.network.pipelining import InFlightLimit
from strongroom_cluster.port import LeadershipState
from strongroom_cluster.raft import clock
from strongroom_cluster.raft.disk.commit_index import load_commit_index, save_commit_index
from strongroom_cluster.raft.log import RaftLog
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.store import open_store
from strongroom_storage.errors import CommitUnknown, LogBusy, LogFull, NotActive, StoreCorrupt, StoreFull

pytestmark = pytest.mark.integration

ROOT_KEY = bytes(range(32))


def is_caught_up(log, node_id: str) -> bool:
    """Return whether the log's node leads and `node_id` has acknowledged all of its entries."""
    return log.is_active and any(
        peer.node_id == node_id and peer.last_index >= log.last_index for peer in log.list_peers()
    )


async def fill(store, count, start=0, size=10):
    barrier = store.barrier
    if not barrier.keyring.is_initialized:
        await barrier.keyring.initialize(ROOT_KEY)
    if barrier.is_sealed:
        barrier.unseal(ROOT_KEY)
    view = barrier.view("logical/x/")

    async def write_one(number):
        with view.transaction() as tx:
            tx.put(f"k{number}", bytes([number % 256]) * size)
        return await tx.commit()

    return await asyncio.gather(*(write_one(number) for number in range(start, start + count)))


def read(store, number):
    if store.barrier.is_sealed:
        store.barrier.unseal(ROOT_KEY)
    return store.barrier.view("logical/x/").get(f"k{number}")


async def start_cluster(cluster):
    for name in list(cluster.addresses):
        await cluster.start(name)
    return await cluster.leader()


async def change_members(cluster, change):
    """Change the members and return the leader that did. Retry, because a busy machine can cause an election."""
    while True:
        leader = await cluster.leader()
        with contextlib.suppress(ProposalRejected, ProposalOutcomeUnknown):
            await leader.log.change_members(change)
            return leader


async def wait_for_read_index(store) -> int:
    """Return a read index. Retry, because on a busy machine a read can time out while the node connects."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:
            with contextlib.suppress(ProposalRejected):
                return await store.log.read_index()
            await asyncio.sleep(0.01)


async def test_writes_are_replicated_and_survive_a_leader_crash(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 200)
    name = next(key for key, store in cluster.stores.items() if store is leader)
    for store in cluster.stores.values():
        index = await wait_for_read_index(store)
        assert store.log.applied_index >= index
        assert read(store, 199) is not None
    await cluster.kill(name)
    leader = await cluster.leader()
    await fill(leader, 50, start=200)
    restarted = await cluster.start(name)
    await wait_until(lambda: restarted.applied_index == leader.applied_index)
    assert all(read(restarted, number) for number in range(250))


@pytest.mark.guarantee(label="G8")
async def test_standby_rejects_writes_and_a_minority_serves_no_reads(cluster):
    leader = await start_cluster(cluster)
    standby = next(store for store in cluster.stores.values() if store is not leader)
    with pytest.raises(ProposalRejected):
        await standby.log.propose(b"x")
    names = list(cluster.stores)
    survivor = names[0]
    for name in names[1:]:
        await cluster.kill(name)
    await wait_until(lambda: cluster.stores[survivor].log.state is LeadershipState.STANDBY)
    read_task = asyncio.ensure_future(cluster.stores[survivor].log.read_index())
    done, _ = await asyncio.wait([read_task], timeout=0.3)
    assert not done
    read_task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await read_task


async def test_closing_the_leader_transfers_leadership(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 3)
    name = next(key for key, store in cluster.stores.items() if store is leader)
    term = leader.log.core.raft.term
    await cluster.stores.pop(name).close()
    successor = await cluster.leader()
    assert successor.log.core.raft.term == term + 1
    assert await fill(successor, 3, start=10)


async def test_learner_catches_up_by_snapshot_and_becomes_a_voter(cluster, monkeypatch):
    from strongroom_cluster.raft.disk import journal

    monkeypatch.setattr(journal, "TRAILING_BYTES", 1 << 16)
    leader = await start_cluster(cluster)
    for start in range(0, 300, 10):
        await fill(leader, 10, start=start, size=4000)
    assert leader.log.core.journal.base_index > 5
    new = await cluster.start("n9", bootstrap=False)
    await change_members(cluster, lambda members: members.with_learner("n9", cluster.addresses["n9"]))
    await wait_until(lambda: any(is_caught_up(store.log, "n9") for store in cluster.stores.values()))
    assert read(new, 299) is not None
    assert new.log.core.journal.base_index > 5
    assert not new.log.core.configuration.is_voter
    await change_members(cluster, lambda members: members if "n9" in members.voters else members.with_voter("n9"))
    await wait_until(lambda: new.log.core.configuration.is_voter)
    assert new.barrier.get_plain("core/seal-config") is None
    await cluster.stores.pop("n9").close()
    restarted = await cluster.start("n9", bootstrap=False)
    await wait_until(lambda: restarted.applied_index >= leader.applied_index)
    assert restarted.log.core.configuration.is_voter
    assert read(restarted, 0) is not None
    leader = await change_members(cluster, lambda members: members.without("n9") if "n9" in members else members)
    assert "n9" not in leader.log.members
    assert not cluster.failures


async def test_former_leader_releases_the_snapshot_that_it_was_sending(cluster, monkeypatch):
    """Its read view would keep the store from reusing pages, for as long as the receiver stays connected."""
    from strongroom_cluster.raft.disk import journal

    monkeypatch.setattr(journal, "TRAILING_BYTES", 1 << 16)
    leader = await start_cluster(cluster)
    for start in range(0, 300, 10):
        await fill(leader, 10, start=start, size=4000)
    new = await cluster.start("n9", bootstrap=False)
    monkeypatch.setattr(new.log.core.catchup, "on_chunk", lambda _peer, _chunk: None)
    await change_members(cluster, lambda members: members.with_learner("n9", cluster.addresses["n9"]))

    def find_sender():
        cores = (store.log.core for store in cluster.stores.values() if store.log.is_active)
        return next((core for core in cores if getattr(core.configuration.progress.get("n9"), "snapshot", None)), None)

    await wait_until(find_sender)
    sender = find_sender()
    progress = sender.configuration.progress["n9"]
    reader = progress.snapshot.reader
    monkeypatch.setattr(reader, "close", Mock(wraps=reader.close))
    sender.elections.step_down("a test")
    reader.close.assert_called_once()
    assert progress.snapshot is None


def open_single_node(directory, timings=RaftTimings()):
    return open_raft_store(directory / "n0", RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1", timings))


async def test_single_node_bootstraps_without_opening_the_cluster_port(tmp_path):
    store = open_single_node(tmp_path)
    with pytest.raises(NotActive):
        await store.barrier.keyring.initialize(ROOT_KEY)
    store.bootstrap()
    with pytest.raises(ProposalRejected):
        store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 3)
    assert await store.log.read_index() == store.applied_index
    assert not store.peer_connections.is_open
    await store.close()
    await store.close()


async def test_node_below_its_disk_reserve_rejects_writes_and_serves_reads(tmp_path):
    settings = RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1")
    store = open_raft_store(tmp_path / "n0", settings)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 3)
    await store.close()
    store = open_raft_store(tmp_path / "n0", replace(settings, reserve_bytes=1 << 62))
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    assert store.log.is_full
    with pytest.raises(LogFull):
        await fill(store, 1)
    with pytest.raises(ProposalDiskFull):
        await store.log.propose(b"x")
    with pytest.raises(ProposalDiskFull):
        await store.log.change_members(lambda members: members.with_learner("n1", "h:1"))
    assert await store.log.read_index() == store.applied_index
    assert read(store, 2) is not None
    store.log.core.space.reserve_bytes = 0
    await wait_until(lambda: not store.log.is_full)
    await fill(store, 1, start=3)
    await store.close()


async def test_store_does_not_open_on_a_full_disk(tmp_path, monkeypatch):
    disk = FullDisk(monkeypatch)
    disk.folders = [tmp_path]
    with pytest.raises(StoreFull, match="free disk space"):
        open_single_node(tmp_path)
    disk.folders = []
    await open_single_node(tmp_path).close()


NO_TICKS = RaftTimings(
    election_timeout_seconds_min=9e3, election_timeout_seconds_max=1e4, heartbeat_interval_seconds=1e3, quorum_timeout_seconds=9e3,
    tick_interval_seconds=1e3,
    commit_timeout_seconds=1e4, read_timeout_seconds=1e4,
)  # fmt: skip


async def test_requests_that_arrive_during_an_fsync_are_handled_before_its_entry_is_applied(tmp_path, monkeypatch):
    store = open_single_node(tmp_path, NO_TICKS)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 1)
    loop, journal, events = asyncio.get_running_loop(), store.log.core.journal, []
    write = journal.write

    async def respond():
        events.append("responded")

    def arrive():
        events.append("arrived")
        loop.create_task(respond())

    def sync(work):
        write(work)
        loop.call_soon_threadsafe(arrive)

    monkeypatch.setattr(journal, "write", sync)
    store.log.after_apply(lambda _index: events.append("applied"))
    for number in range(1, 9):  # the first sync runs on a thread, and most others on the loop
        await fill(store, 1, start=number)
    assert events == ["arrived", "responded", "applied"] * 8
    await store.close()


async def test_sole_voter_runs_one_raft_step_per_write(tmp_path, monkeypatch):
    store = open_single_node(tmp_path, NO_TICKS)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 1)
    run_iteration, passes = store.log.core.run_iteration, []
    monkeypatch.setattr(store.log.core, "run_iteration", lambda: passes.append(run_iteration()))
    for number in range(1, 9):
        await fill(store, 1, start=number)
    assert len(passes) == 8
    await store.close()


@pytest.mark.parametrize("is_leader_slow", [False, True])
async def test_write_commits_without_a_tick_whichever_node_syncs_last(cluster, monkeypatch, is_leader_slow):
    leader = await start_cluster(cluster)
    await fill(leader, 1)
    await wait_until(lambda: all(is_caught_up(leader.log, name) for name in cluster.stores))
    stopped_at = clock.now()
    monkeypatch.setattr(clock, "source", lambda: stopped_at)
    for store in cluster.stores.values():
        store.log._tick_handle.cancel()
    core, writer = leader.log.core, leader.log._writer
    write = writer.write
    if is_leader_slow:
        monkeypatch.setattr(writer, "write", lambda: None)
    written = asyncio.create_task(fill(leader, 1, start=1))
    if is_leader_slow:
        await wait_until(
            lambda: all(peer.match_index > core.raft.commit_index for peer in core.configuration.progress.values())
        )
        assert not written.done()
        write()
    await wait_until(written.done)
    assert written.result() == [leader.applied_index]
    monkeypatch.undo()
    for store in cluster.stores.values():
        store.log._tick()


async def test_queued_writes_are_rejected_immediately_when_the_disk_fills_up(tmp_path, monkeypatch):
    store = open_single_node(tmp_path, RaftTimings(commit_timeout_seconds=3600))  # so that no write fails by timeout
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 1)
    disk = FullDisk(monkeypatch)
    disk.folders, disk.tears = [tmp_path / "n0" / "journal"], 0
    view = store.barrier.view("logical/x/")
    commits = []
    for number in range(1000):
        with view.transaction() as tx:
            tx.put(f"w{number}", bytes(2000))
        commits.append(asyncio.ensure_future(tx.commit()))
    rejected = await asyncio.wait_for(asyncio.gather(*commits[BATCH_WRITES_MAX:], return_exceptions=True), 60)
    assert {type(result) for result in rejected} == {LogFull}
    # Writes that are already in the log may still commit, but their callers need not wait for free space.
    undecided = await asyncio.wait_for(asyncio.gather(*commits[:BATCH_WRITES_MAX], return_exceptions=True), 60)
    assert {type(result) for result in undecided} == {CommitUnknown}
    disk.folders = []
    await wait_until(lambda: not store.log.is_full)
    await wait_until(lambda: view.get("w0") is not None)  # it is applied a moment after its sync
    await fill(store, 5, start=1)
    assert not view.get("w999")
    await store.close()
    restarted = open_single_node(tmp_path)
    assert read(restarted, 5) is not None
    await restarted.close()


async def test_node_leaves_the_cluster_and_rejoins(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 5)
    name = next(key for key, store in cluster.stores.items() if store is leader)
    others = [key for key in cluster.stores if key != name]
    await leader.leave()
    assert not leader.peer_connections.is_open
    assert not leader.group_commit.is_active
    assert read(leader, 4) is not None  # it can still be read
    with pytest.raises(ProposalRejected):
        await leader.log.read_index()
    successor = await cluster.leader(others)
    await fill(successor, 5, start=5)
    assert read(leader, 9) is None
    await leader.start_raft(cluster.credentials(name))
    await wait_until(lambda: leader.applied_index >= successor.applied_index)
    await wait_for_read_index(leader)
    assert read(leader, 9) is not None
    assert not cluster.failures


async def test_a_rewrapped_root_key_survives_a_power_cut(tmp_path):
    store = open_single_node(tmp_path)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 3)
    await store.barrier.put_plain({"core/hsm/barrier-unseal-keys": b"under the new seal"})
    await store.close()
    shutil.rmtree(tmp_path / "n0" / "store")
    (tmp_path / "n0" / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    restarted = open_single_node(tmp_path)
    wrapped_key = restarted.barrier.get_plain("core/hsm/barrier-unseal-keys")
    await restarted.close()
    assert wrapped_key == b"under the new seal"


async def test_sealed_node_has_its_latest_keys_after_a_power_cut(tmp_path):
    store = open_single_node(tmp_path)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 3)
    await store.barrier.keyring.rekey(ROOT_KEY[::-1], {"core/seal-config": b"new"})
    await fill(store, 3, start=3)
    commit_index = load_commit_index(tmp_path / "n0")
    assert 0 < commit_index < store.applied_index
    await store.close()
    shutil.rmtree(tmp_path / "n0" / "store")
    (tmp_path / "n0" / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    restarted = open_single_node(tmp_path)
    assert restarted.applied_index == commit_index
    assert restarted.barrier.get_plain("core/seal-config") == b"new"
    restarted.barrier.unseal(ROOT_KEY[::-1])
    await restarted.start_raft(None)
    await wait_until(lambda: restarted.log.is_active)
    assert read(restarted, 5) is not None
    await restarted.close()


def test_unreadable_commit_index_file_loads_as_zero(tmp_path):
    assert load_commit_index(tmp_path) == 0
    save_commit_index(tmp_path, 77)
    assert load_commit_index(tmp_path) == 77
    content = (tmp_path / "committed").read_bytes()
    for offset in range(len(content)):
        (tmp_path / "committed").write_bytes(content[:offset] + bytes([content[offset] ^ 0x10]) + content[offset + 1 :])
        assert load_commit_index(tmp_path) == 0
        (tmp_path / "committed").write_bytes(content[:offset])
        assert load_commit_index(tmp_path) == 0


async def test_file_storage_directory_is_rejected_by_raft(tmp_path):
    store = open_store(tmp_path / "n0")
    await store.start()
    await store.barrier.keyring.initialize(ROOT_KEY)
    await store.close()
    with pytest.raises(StoreCorrupt, match="standalone node"):
        open_single_node(tmp_path)


async def test_partitioned_leader_is_replaced_and_catches_up(cluster):
    old = await start_cluster(cluster)
    await fill(old, 5)
    old.set_isolated(is_isolated=True)
    others = [store for store in cluster.stores.values() if store is not old]
    await wait_until(lambda: not old.log.is_active and any(store.log.is_active for store in others))
    await fill(await cluster.leader(), 5, start=5)
    assert read(old, 9) is None
    old.set_isolated(is_isolated=False)
    await wait_until(lambda: read(old, 9) is not None)


async def test_deposed_leader_responds_to_an_encryption_only_from_the_current_state(cluster, monkeypatch):
    old = await start_cluster(cluster)
    await fill(old, 1)
    values = []

    def read_new_key():
        values.append(read(old, 1))
        old.set_isolated(is_isolated=False)
        monkeypatch.undo()
        return values[-1]

    monkeypatch.setattr(old.log, "_run_iteration", lambda: None)  # as if paused: it notices no lost quorum
    old.set_isolated(is_isolated=True)
    await fill(await cluster.leader([name for name, store in cluster.stores.items() if store is not old]), 1, start=1)
    assert await handle_any_node_update(old, read_new_key) is not None
    assert values[0] is None


async def test_pipelined_increments_are_each_applied_once_across_a_leadership_transfer(cluster, monkeypatch):
    monkeypatch.setattr(RaftLog, "in_flight_limit", InFlightLimit(8))
    await fill(await start_cluster(cluster), 1)
    acknowledged = []

    async def increment(count):
        for _ in range(count):
            leader = await cluster.leader()
            leader.barrier.unseal(ROOT_KEY)
            with contextlib.suppress(NotActive, LogBusy):
                with leader.barrier.view("logical/x/").transaction() as tx:
                    value = int(tx.get("k1") or 0) + 1
                    tx.put("k1", b"%d" % value)
                await tx.commit()
                acknowledged.append(value)

    async with asyncio.TaskGroup() as clients:
        for _ in range(12):
            clients.create_task(increment(5))
            await asyncio.sleep(0)
        await (await cluster.leader()).log.transfer_leadership()
    assert sorted(acknowledged) == list(range(1, len(acknowledged) + 1))
    for store in cluster.stores.values():
        await wait_for_read_index(store)
        assert int(read(store, 1)) == len(acknowledged)


async def test_membership_change_succeeds_once_the_previous_one_is_committed(cluster):
    await start_cluster(cluster)
    await asyncio.gather(
        cluster.change_members(lambda members: members.with_learner("n8", f"127.0.0.1:{free_port()}")),
        cluster.change_members(lambda members: members.with_learner("n9", f"127.0.0.1:{free_port()}")),
    )
    assert (await cluster.leader()).log.members.learners.keys() == {"n8", "n9"}
