"""A node whose journal lost acknowledged entries detects the loss, abstains from elections, and recovers by itself."""

import asyncio
import json
import shutil
from pathlib import Path

import msgpack
import pytest
from cluster.raft.test_store import fill, read, start_cluster, wait_for_read_index
from sim.disk import SimMark
from sim.fault_free import build_fault_free_world, wait_for_leader
from sim.paused import PausedCluster
from support.harness.faults.torn_journal import cut
from support.harness.polling import wait_until

from strongroom_cluster.journal import FileJournal
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.disk.vote_store import FileVoteStore
from strongroom_cluster.raft.disk.watermark import (
    EMPTY_LOG_END,
    UNKNOWN_INDEX,
    WATERMARK_FILE,
    AckWatermark,
    FileWatermark,
    LogEnd,
    MemoryWatermark,
)
from strongroom_cluster.raft.store import RaftSettings, RaftStore, open_raft_store
from strongroom_storage.errors import CommitUnknown, NotActive, StoreCorrupt

COMMAND = msgpack.packb(("r", 1))


def commit_writes(world, core, count: int) -> list[int]:
    results: list[int | None] = []
    for _ in range(count):
        core.propose(COMMAND, results.append)
    assert world.run_for(2, lambda: len(results) == count)
    assert None not in results
    return results


def serves_reads(world, core) -> bool:
    results: list[int | None] = []
    core.request_read_index(results.append)
    core.send_read_requests()
    world.run_for(0.3)
    return bool(results) and results[0] is not None


def isolate(world, name: str) -> None:
    world._cut = {(a, b) for a in world.nodes for b in world.nodes if (a == name) != (b == name)}


@pytest.mark.parametrize("is_power_cut", [False, True])
@pytest.mark.parametrize("count", [1, 7, 1000])
def test_follower_recovers_lost_entries_from_the_same_leader(count: int, is_power_cut: bool) -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    commit_writes(world, leader, 30)
    world.run_for(0.2)
    victim = next(node for node in world.nodes.values() if node.core is not leader)
    victim.crash(is_power_cut=is_power_cut)
    victim.disk.lose_end(min(count, len(victim.disk.entries)))
    victim.start()
    assert victim.core.journal.ack_watermark.has_missing_entries is is_power_cut  # otherwise its store has applied them
    assert world.run_for(1, lambda: not victim.core.journal.ack_watermark.has_missing_entries)
    world.run_for(0.2)
    assert victim.core.journal.end == leader.journal.end
    assert serves_reads(world, victim.core)
    assert leader.raft.is_established_leader
    world.check()


def test_follower_that_lost_acknowledged_entries_does_not_vote_for_a_node_without_them() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    victim, behind = (node for node in world.nodes.values() if node.core is not leader)
    isolate(world, behind.name)
    commit_writes(world, leader, 5)  # only the leader and the victim have them
    victim.crash(is_power_cut=True)
    victim.disk.lose_end(5)
    world.nodes[leader.name].crash(is_power_cut=False)
    world._cut.clear()
    victim.start()
    assert not world.run_for(5, lambda: victim.core.raft.is_leader or behind.core.raft.is_leader)
    assert not serves_reads(world, victim.core)
    world.nodes[leader.name].start()
    assert wait_for_leader(world).name == leader.name
    assert world.run_for(2, lambda: not victim.core.journal.ack_watermark.has_missing_entries)
    world.check()


def test_lost_entries_count_toward_a_quorum_only_after_they_are_replicated_again() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    commit_writes(world, leader, 10)
    victim = next(node for node in world.nodes.values() if node.core is not leader)
    victim.crash(is_power_cut=True)
    victim.disk.lose_end(5)
    remaining_index = victim.disk.last_index
    victim.start()
    match_indexes = []
    assert world.run_for(
        1,
        lambda: (
            match_indexes.append(leader.raft.get_match_index(victim.name))
            or not victim.core.journal.ack_watermark.has_missing_entries
        ),
    )
    assert (
        leader.configuration.progress[victim.name].match_index
        == leader.raft.get_match_index(victim.name)
        == leader.journal.last_index
        > remaining_index
    )


def test_lost_uncommitted_entries_are_superseded_by_a_new_leader() -> None:
    """The first entry of the new leader shows that the lost entries were never committed."""
    world = build_fault_free_world()
    old_leader = wait_for_leader(world)
    commit_writes(world, old_leader, 3)
    victim, other = (node for node in world.nodes.values() if node.core is not old_leader)
    world._cut = {(victim.name, old_leader.name), (other.name, old_leader.name), (old_leader.name, other.name)}
    for _ in range(4):
        old_leader.propose(COMMAND, lambda _index: None)
    world.run_for(0.05)  # the victim stores the entries, but its acknowledgements are dropped
    victim.crash(is_power_cut=False)
    assert victim.disk.mark.end.last_index == old_leader.journal.last_index
    victim.disk.lose_end(4)
    world.nodes[old_leader.name].crash(is_power_cut=False)
    world.nodes[old_leader.name].disk.lose_end(4)
    world.nodes[old_leader.name].disk.mark.end = LogEnd(1, 1)  # as if it had never had them
    world._cut.clear()
    world.nodes[old_leader.name].start()
    wait_for_leader(world)
    victim.start()
    assert victim.core.journal.ack_watermark.has_missing_entries
    assert world.run_for(2, lambda: not victim.core.journal.ack_watermark.has_missing_entries)
    assert serves_reads(world, victim.core)


def test_killing_all_nodes_simultaneously_loses_no_acknowledged_entry() -> None:
    world = build_fault_free_world()
    commit_writes(world, wait_for_leader(world), 20)
    for node in world.nodes.values():
        node.crash(is_power_cut=False)
    for node in world.nodes.values():
        node.start()
        assert not node.core.journal.ack_watermark.has_missing_entries
    wait_for_leader(world)


def open_journal(directory: Path) -> RaftJournal:
    mark = FileWatermark(directory / "acknowledged")
    return RaftJournal(FileJournal(directory / "journal"), FileVoteStore(directory / "ballot"), watermark_storage=mark)


def sync(journal: RaftJournal) -> None:
    journal.write(journal.take_unwritten())
    journal.mark_written()


def test_watermark_is_updated_after_sync_truncation_and_restart_at_a_snapshot(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    assert journal.ack_watermark.watermark == EMPTY_LOG_END
    for index in range(1, 11):
        journal.add(b"\x00x", index, 1)
    assert FileWatermark(tmp_path / "acknowledged").load() == (EMPTY_LOG_END, 0)
    sync(journal)
    assert FileWatermark(tmp_path / "acknowledged").load()[0] == LogEnd(1, 10)
    journal.deleteEntriesFrom(6)  # uncommitted entries, overwritten by a newer leader
    journal.add(b"\x00y", 6, 2)
    sync(journal)
    assert FileWatermark(tmp_path / "acknowledged").load()[0] == LogEnd(2, 6)
    journal.setCurrentTerm(3, "n1")
    journal.reset_after_snapshot(20, 3)
    journal.close()
    assert FileWatermark(tmp_path / "acknowledged").load() == (LogEnd(3, 20), 3)


@pytest.mark.integration
def test_interrupted_truncation_leaves_no_watermark_beyond_the_journal(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    for index in range(1, 11):
        journal.add(b"\x00x", index, 1)
    sync(journal)
    journal.deleteEntriesFrom(6)
    journal.add(b"\x00y", 6, 2)
    work = journal.take_unwritten()
    journal.write(work._replace(steps=work.steps[:1]))
    journal.close()
    assert not open_journal(tmp_path).ack_watermark.has_missing_entries


@pytest.mark.integration
def test_loss_of_the_newest_segment_is_detected(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    for index in range(1, 40):
        journal.add(b"\x00" + bytes(1 << 20), index, 1)  # more than two files
    sync(journal)
    journal.close()
    max((tmp_path / "journal").glob("*.log")).unlink()
    reopened = open_journal(tmp_path)
    assert reopened.last_index < 39
    assert reopened.ack_watermark.has_missing_entries
    for index in range(reopened.last_index + 1, 40):
        assert reopened.ack_watermark.has_missing_entries
        reopened.add(b"\x00x", index, 1)
        sync(reopened)
    assert not reopened.ack_watermark.has_missing_entries


@pytest.mark.integration
def test_stale_vote_file_does_not_allow_a_second_vote(tmp_path: Path) -> None:
    journal = open_journal(tmp_path)
    journal.setCurrentTerm(4, "n1")
    old = (tmp_path / "ballot").read_bytes()
    journal.setCurrentTerm(5, "n2")
    journal.add(b"\x00x", 1, 5)
    sync(journal)
    journal.setCurrentTerm(7, "n1")
    journal.close()
    (tmp_path / "ballot").write_bytes(old)
    reopened = open_journal(tmp_path)
    assert reopened.getCurrentTerm() == 7
    assert reopened.getVotedForNodeId() not in {None, "n1", "n2"}
    reopened.close()
    (tmp_path / "ballot").unlink()
    (tmp_path / "acknowledged").unlink()
    reopened = open_journal(tmp_path)
    assert (reopened.getCurrentTerm(), reopened.getVotedForNodeId()) == (5, "?")  # the term of its last entry


@pytest.mark.parametrize("content", [b"", b"x", bytes(1024), b"\x00" * 5 + b"torn" + bytes(1015)])
def test_unreadable_watermark_is_treated_as_empty(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "acknowledged").write_bytes(content)
    mark = FileWatermark(tmp_path / "acknowledged")
    assert mark.load() == MemoryWatermark().load() == (EMPTY_LOG_END, 0)
    mark.save_term(3)
    mark.save_end(LogEnd(2, 9), should_sync=True)
    mark.close()
    mark.close()
    assert FileWatermark(tmp_path / "acknowledged").load() == (LogEnd(2, 9), 3)


def remove_newest_segment(directory: Path) -> None:
    max((directory / "journal").glob("*.log")).unlink()


LOSSES = {
    "1 byte": lambda directory: cut(directory / "journal", 1),
    "37 bytes": lambda directory: cut(directory / "journal", 37),
    "10,000 bytes": lambda directory: cut(directory / "journal", 10_000),
    "a file": remove_newest_segment,
    "the folder": lambda directory: shutil.rmtree(directory / "journal"),
}


async def fill_through_leader(cluster, count: int, start: int = 0) -> RaftStore:
    """Write through the current leader, which can change on a busy machine, and return that leader."""
    async with asyncio.timeout(30):
        while True:
            leader = await cluster.leader()
            try:
                await fill(leader, count, start, size=300)
            except NotActive, CommitUnknown:
                continue
            return leader


@pytest.mark.integration
@pytest.mark.parametrize("is_store_lost", [False, True])
@pytest.mark.parametrize("loss", LOSSES)
async def test_follower_with_a_real_store_recovers_from_journal_loss(cluster, loss: str, is_store_lost: bool) -> None:
    await start_cluster(cluster)
    leader = await fill_through_leader(cluster, 60)
    name, third = (name for name, store in cluster.stores.items() if store is not leader)
    last_index = leader.log.last_index
    await wait_until(lambda: cluster.stores[name].applied_index >= last_index)
    await cluster.kill(name)
    directory = cluster.folder / name
    LOSSES[loss](directory)
    if is_store_lost:  # as after a restart of the machine
        (directory / "store" / "data.mdb").write_bytes(b"torn")
        (directory / "state").write_text(json.dumps({"boot": "another", "is_clean": False, "format": 1}))
        if loss in {"a file", "the folder"}:
            with pytest.raises(StoreCorrupt, match="there is no journal"):
                await cluster.start(name)
            return
    restarted = await cluster.start(name, bootstrap=False)
    await wait_until(lambda: not restarted.log.lacks_acknowledged_entries and restarted.applied_index >= last_index)
    assert await wait_for_read_index(restarted) >= last_index
    assert read(restarted, 59) is not None
    await cluster.kill(third)
    await fill_through_leader(cluster, 5, start=60)  # the quorum now needs this node


@pytest.mark.integration
async def test_single_node_does_not_start_without_its_acknowledged_entries(tmp_path) -> None:
    settings = RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1")
    store = open_raft_store(tmp_path, settings)
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log.is_active)
    await fill(store, 20)
    await store.close()
    (tmp_path / "state").write_text(json.dumps({"boot": "another", "is_clean": False, "format": 1}))
    (tmp_path / "store" / "data.mdb").write_bytes(b"torn")
    cut(tmp_path / "journal", 37)
    with pytest.raises(StoreCorrupt, match=r"no other node has the missing entries.*peers\.json"):
        open_raft_store(tmp_path, settings)
    (tmp_path / "peers.json").write_text(json.dumps([{"id": "n0", "address": "127.0.0.1:1"}]))
    for _ in range(2):  # the operator's recovery persists across restarts
        store = open_raft_store(tmp_path, settings)
        await store.start_raft(None)
        await wait_until(lambda store=store: store.log.is_active)
        await store.close()


@pytest.mark.integration
async def test_store_of_a_release_without_watermarks_opens(cluster) -> None:
    await start_cluster(cluster)
    leader = await fill_through_leader(cluster, 10)
    acknowledged_index = leader.applied_index
    name = next(name for name, store in cluster.stores.items() if store is not leader)
    # Without new entries after the restart, only opening the journal can write the watermark.
    await wait_until(lambda: cluster.stores[name].applied_index >= acknowledged_index)
    await cluster.kill(name)
    (cluster.folder / name / WATERMARK_FILE).unlink()
    restarted = await cluster.start(name, bootstrap=False)
    assert await wait_for_read_index(restarted) >= acknowledged_index
    journal = restarted.log.core.journal
    await wait_until(lambda: journal.durable_index == journal.last_index)  # an election appends an entry
    assert FileWatermark(cluster.folder / name / WATERMARK_FILE).load()[0] == journal.end


def test_ack_watermark_is_not_lowered_while_acknowledged_entries_are_missing(tmp_path: Path) -> None:
    mark = FileWatermark(tmp_path / WATERMARK_FILE)
    mark.save_end(LogEnd(2, 10))
    watermark = AckWatermark(mark, LogEnd(2, 9))
    watermark.truncate_after(5)
    for end in (LogEnd(2, 9), LogEnd(1, 99)):
        watermark.advance(end)
        watermark.reset_after_snapshot(end)
        assert watermark.has_missing_entries
        assert mark.load()[0] == LogEnd(2, 10)
    watermark.reset_after_snapshot(LogEnd(2, 10))
    watermark.close()
    assert not watermark.has_missing_entries


def test_node_that_lacks_acknowledged_entries_grants_no_vote_and_does_not_campaign() -> None:
    paused = PausedCluster()
    node, candidate = paused.followers
    node.journal.ack_watermark.has_missing_entries = True
    node.receive(paused.leader.name, wire.TimeoutNow(paused.term))
    node.run_iteration()
    assert node.raft.term == paused.term
    node.on_disconnected(paused.leader.name)
    node.receive(candidate.name, wire.PreVoteRequest(paused.term + 1, paused.index, paused.term))
    node.receive(candidate.name, wire.VoteRequest(paused.term + 1, paused.index, paused.term, True))
    assert paused.take_sent(wire.Message) == [wire.PreVote(paused.term + 1, paused.term, False)]


def lose_tail_and_watermark(node, count: int) -> None:
    """Leave a crashed node as a start does that finds the journal cut off after a power failure."""
    node.disk.lose_end(count)
    node.disk.mark.end = LogEnd(node.disk.mark.term, UNKNOWN_INDEX)


def test_follower_with_an_unknown_watermark_recovers_from_the_same_idle_leader() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    commit_writes(world, leader, 10)
    victim = next(node for node in world.nodes.values() if node.core is not leader)
    victim.crash(is_power_cut=True)
    lose_tail_and_watermark(victim, 5)
    victim.start()
    assert world.run_for(1, lambda: not victim.core.journal.ack_watermark.has_missing_entries)
    assert victim.disk.mark.end == victim.core.journal.end == leader.journal.end
    world.check()


def test_unknown_watermark_is_resolved_by_a_heartbeat_after_a_read_has_advanced_the_commit_index() -> None:
    paused = PausedCluster()
    node = paused.followers[0]
    storage = SimMark()
    storage.end = LogEnd(paused.term, UNKNOWN_INDEX)
    node.journal.ack_watermark = AckWatermark(storage, node.journal.end)
    node.receive(paused.leader.name, wire.AppendEntries(paused.term, paused.index, paused.index, paused.term, (), 1))
    node.run_iteration()
    assert not node.journal.ack_watermark.has_missing_entries


@pytest.mark.parametrize("seed", range(1, 4))
@pytest.mark.parametrize("is_watermark_lost", [False, True])
def test_nodes_that_lost_entries_elect_only_the_best_log_of_all_voters(seed: int, is_watermark_lost: bool) -> None:
    world = build_fault_free_world(seed=seed)
    best = world.nodes[wait_for_leader(world).name]
    commit_writes(world, best.core, 10)
    world.run_for(0.2)
    others = [node for node in world.nodes.values() if node is not best]
    for node in world.nodes.values():
        node.crash(is_power_cut=True)
    for node in others:
        if is_watermark_lost:
            lose_tail_and_watermark(node, 5)
        else:
            node.disk.lose_end(5)
        node.start()
    assert not world.run_for(3, lambda: any(node.core.raft.is_leader for node in others))
    lose_tail_and_watermark(best, 0)
    best.start()
    assert wait_for_leader(world) is best.core
    commit_writes(world, best.core, 1)
    world.run_for(0.2)
    assert not any(node.core.journal.ack_watermark.has_missing_entries for node in world.nodes.values())
    world.check()


@pytest.mark.parametrize(
    ("watermark", "voter_ends", "is_allowed"),
    [
        (LogEnd(2, 10), [LogEnd(2, 10), LogEnd(2, 9)], True),
        (LogEnd(2, 11), [LogEnd(2, 10), LogEnd(2, 9)], False),
        (LogEnd(2, 10), [LogEnd(2, 10), None], False),
        (LogEnd(2, 10), [LogEnd(2, 10), LogEnd(2, 11)], False),
        (LogEnd(2, UNKNOWN_INDEX), [LogEnd(2, 10), LogEnd(2, 9)], True),
    ],
)
def test_candidate_must_reach_the_watermark_and_every_voter(watermark, voter_ends, is_allowed: bool) -> None:
    storage = SimMark()
    storage.end = watermark
    assert AckWatermark(storage, LogEnd(2, 5)).may_elect(LogEnd(2, 10), voter_ends) is is_allowed
