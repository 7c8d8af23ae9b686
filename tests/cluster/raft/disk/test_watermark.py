"""A node whose journal ends before what it has acknowledged: it knows, it has no say, and it gets well by itself."""

import asyncio
import json
import shutil
from pathlib import Path

import msgpack
import pytest
from cluster.raft.test_store import fill, read, started
from sim.calm import calm, elected
from support.harness.faults.torn_journal import cut
from support.harness.simulated import get_match_index

from strongroom_cluster.journal import FileJournal
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.disk.vote_store import FileVoteStore
from strongroom_cluster.raft.disk.watermark import EMPTY_LOG_END, WATERMARK_FILE, FileWatermark, LogEnd, MemoryWatermark
from strongroom_cluster.raft.store import RaftSettings, RaftStore, open_raft_store
from strongroom_storage.errors import CommitUnknown, NotActive, StoreCorrupt

COMMAND = msgpack.packb(("r", 1))


def written(world, core, count: int) -> list[int]:
    fates: list[int | None] = []
    for _ in range(count):
        core.propose(COMMAND, fates.append)
    assert world.run_for(2, lambda: len(fates) == count)
    assert None not in fates
    return fates


def answers(world, core) -> bool:
    answered: list[int | None] = []
    core.request_read_index(answered.append)
    core.send_read_requests()
    world.run_for(0.3)
    return bool(answered) and answered[0] is not None


def cut_off(world, name: str) -> None:
    world._cut = {(a, b) for a in world.nodes for b in world.nodes if (a == name) != (b == name)}


@pytest.mark.parametrize("is_power_cut", [False, True])
@pytest.mark.parametrize("count", [1, 7, 1000])
def test_a_standby_gets_back_what_its_disk_lost_from_the_same_leader(count: int, is_power_cut: bool) -> None:
    world = calm()
    first = elected(world)
    written(world, first, 30)
    world.run_for(0.2)
    victim = next(node for node in world.nodes.values() if node.core is not first)
    victim.crash(is_power_cut=is_power_cut)
    victim.disk.lose_end(min(count, len(victim.disk.entries)))
    victim.start()
    assert victim.core.journal.acknowledged.is_missing is is_power_cut  # else its store has applied it all
    assert world.run_for(1, lambda: not victim.core.journal.acknowledged.is_missing)
    world.run_for(0.2)
    assert victim.core.journal.end == first.journal.end
    assert answers(world, victim.core)
    assert first.raft.is_established_leader
    world.check()


def test_a_standby_that_lost_acknowledged_writes_elects_nobody_without_them() -> None:
    world = calm()
    first = elected(world)
    victim, behind = (node for node in world.nodes.values() if node.core is not first)
    cut_off(world, behind.name)
    written(world, first, 5)  # only the leader and the victim have them
    victim.crash(is_power_cut=True)
    victim.disk.lose_end(5)
    world.nodes[first.name].crash(is_power_cut=False)
    world._cut.clear()
    victim.start()
    assert not world.run_for(5, lambda: victim.core.raft.is_leader or behind.core.raft.is_leader)
    assert not answers(world, victim.core)
    world.nodes[first.name].start()
    assert elected(world).name == first.name
    assert world.run_for(2, lambda: not victim.core.journal.acknowledged.is_missing)
    world.check()


def test_what_a_standby_lost_does_not_count_for_a_majority_until_it_has_it_again() -> None:
    world = calm()
    first = elected(world)
    written(world, first, 10)
    victim = next(node for node in world.nodes.values() if node.core is not first)
    victim.crash(is_power_cut=True)
    victim.disk.lose_end(5)
    had = victim.disk.last_index
    victim.start()
    seen = []
    assert world.run_for(
        1,
        lambda: (
            seen.append(get_match_index(first.raft, victim.name)) or not victim.core.journal.acknowledged.is_missing
        ),
    )
    assert (
        first.configuration.progress[victim.name].acked
        == get_match_index(first.raft, victim.name)
        == first.journal.last_index
        > had
    )


def test_what_was_acknowledged_and_never_committed_may_give_way_to_another_leader() -> None:
    """The lost entries are nobody's any more: the first entry of the new leader says so."""
    world = calm()
    first = elected(world)
    written(world, first, 3)
    victim, other = (node for node in world.nodes.values() if node.core is not first)
    world._cut = {(victim.name, first.name), (other.name, first.name), (first.name, other.name)}
    for _ in range(4):
        first.propose(COMMAND, lambda _index: None)
    world.run_for(0.05)  # the victim has them on its disk, and no answer of it arrives
    victim.crash(is_power_cut=False)
    assert victim.disk.mark.end.last_index == first.journal.last_index
    victim.disk.lose_end(4)
    world.nodes[first.name].crash(is_power_cut=False)
    world.nodes[first.name].disk.lose_end(4)
    world.nodes[first.name].disk.mark.end = LogEnd(1, 1)  # as if it had never had them
    world._cut.clear()
    world.nodes[first.name].start()
    elected(world)
    victim.start()
    assert victim.core.journal.acknowledged.is_missing
    assert world.run_for(2, lambda: not victim.core.journal.acknowledged.is_missing)
    assert answers(world, victim.core)


def test_all_nodes_killed_at_once_miss_nothing() -> None:
    world = calm()
    written(world, elected(world), 20)
    for node in world.nodes.values():
        node.crash(is_power_cut=False)
    for node in world.nodes.values():
        node.start()
        assert not node.core.journal.acknowledged.is_missing
    elected(world)


def opened(folder: Path) -> RaftJournal:
    mark = FileWatermark(folder / "acknowledged")
    return RaftJournal(FileJournal(folder / "journal"), FileVoteStore(folder / "ballot"), mark=mark)


def sync(journal: RaftJournal) -> None:
    journal.write(journal.take_unwritten())
    journal.mark_written()


def test_the_mark_follows_the_journal(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    assert journal.acknowledged.newest == EMPTY_LOG_END
    for index in range(1, 11):
        journal.add(b"\x00x", index, 1)
    assert FileWatermark(tmp_path / "acknowledged").load() == (EMPTY_LOG_END, 0)
    sync(journal)
    assert FileWatermark(tmp_path / "acknowledged").load()[0] == LogEnd(1, 10)
    journal.deleteEntriesFrom(6)  # never committed: a newer leader has others
    journal.add(b"\x00y", 6, 2)
    sync(journal)
    assert FileWatermark(tmp_path / "acknowledged").load()[0] == LogEnd(2, 6)
    journal.setCurrentTerm(3, "n1")
    journal.restart_at(20, 3)
    journal.close()
    assert FileWatermark(tmp_path / "acknowledged").load() == (LogEnd(3, 20), 3)


@pytest.mark.integration
def test_a_truncation_that_is_interrupted_leaves_no_mark_without_its_entry(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    for index in range(1, 11):
        journal.add(b"\x00x", index, 1)
    sync(journal)
    journal.deleteEntriesFrom(6)
    journal.add(b"\x00y", 6, 2)
    work = journal.take_unwritten()
    journal.write(work._replace(steps=work.steps[:1]))
    journal.close()
    assert not opened(tmp_path).acknowledged.is_missing


@pytest.mark.integration
def test_a_journal_that_lost_its_newest_file_knows_it(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    for index in range(1, 40):
        journal.add(b"\x00" + bytes(1 << 20), index, 1)  # more than two files
    sync(journal)
    journal.close()
    max((tmp_path / "journal").glob("*.log")).unlink()
    again = opened(tmp_path)
    assert again.last_index < 39
    assert again.acknowledged.is_missing
    for index in range(again.last_index + 1, 40):
        assert again.acknowledged.is_missing
        again.add(b"\x00x", index, 1)
        sync(again)
    assert not again.acknowledged.is_missing


@pytest.mark.integration
def test_a_vote_older_than_the_journal_is_not_given_twice(tmp_path: Path) -> None:
    journal = opened(tmp_path)
    journal.setCurrentTerm(4, "n1")
    old = (tmp_path / "ballot").read_bytes()
    journal.setCurrentTerm(5, "n2")
    journal.add(b"\x00x", 1, 5)
    sync(journal)
    journal.setCurrentTerm(7, "n1")
    journal.close()
    (tmp_path / "ballot").write_bytes(old)
    again = opened(tmp_path)
    assert again.getCurrentTerm() == 7
    assert again.getVotedForNodeId() not in {None, "n1", "n2"}
    again.close()
    (tmp_path / "ballot").unlink()
    (tmp_path / "acknowledged").unlink()
    again = opened(tmp_path)
    assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (5, "?")  # by its newest entry


@pytest.mark.parametrize("content", [b"", b"x", bytes(1024), b"\x00" * 5 + b"torn" + bytes(1015)])
def test_a_mark_that_cannot_be_read_says_nothing(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "acknowledged").write_bytes(content)
    mark = FileWatermark(tmp_path / "acknowledged")
    assert mark.load() == MemoryWatermark().load() == (EMPTY_LOG_END, 0)
    mark.save_term(3)
    mark.save_end(LogEnd(2, 9), is_synced=True)
    mark.close()
    mark.close()
    assert FileWatermark(tmp_path / "acknowledged").load() == (LogEnd(2, 9), 3)


def remove_newest(folder: Path) -> None:
    max((folder / "journal").glob("*.log")).unlink()


LOSSES = {
    "1 byte": lambda folder: cut(folder / "journal", 1),
    "37 bytes": lambda folder: cut(folder / "journal", 37),
    "10,000 bytes": lambda folder: cut(folder / "journal", 10_000),
    "a file": remove_newest,
    "the folder": lambda folder: shutil.rmtree(folder / "journal"),
}


async def filled(cluster, count: int, start: int = 0) -> RaftStore:
    """Write through whoever leads, which may change while the machine is busy; who it was."""
    async with asyncio.timeout(30):
        while True:
            leader = await cluster.leader()
            try:
                await fill(leader, count, start, size=300)
            except (NotActive, CommitUnknown):
                continue
            return leader


@pytest.mark.integration
@pytest.mark.parametrize("is_store_lost", [False, True])
@pytest.mark.parametrize("loss", LOSSES)
async def test_a_real_standby_gets_well_by_itself(cluster, until, loss: str, is_store_lost: bool) -> None:
    await started(cluster, until)
    leader = await filled(cluster, 60)
    name, third = (name for name, store in cluster.stores.items() if store is not leader)
    newest = leader.log.last_index
    await until(lambda: cluster.stores[name].applied_index >= newest)
    await cluster.kill(name)
    folder = cluster.folder / name
    LOSSES[loss](folder)
    if is_store_lost:  # as after a restart of the machine
        (folder / "state").write_text(json.dumps({"boot": "another", "is_clean": False, "format": 1}))
        if loss in {"a file", "the folder"}:
            with pytest.raises(StoreCorrupt, match="there is no journal"):
                await cluster.start(name)
            return
    back = await cluster.start(name, bootstrap=False)
    await until(lambda: not back.log.lacks_acknowledged and back.applied_index >= newest)
    assert await back.log.read_index() >= newest
    assert read(back, 59) is not None
    await cluster.kill(third)
    await filled(cluster, 5, start=60)  # with this node a majority


@pytest.mark.integration
async def test_a_node_alone_does_not_start_without_what_it_acknowledged(tmp_path, until) -> None:
    settings = RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1")
    store = open_raft_store(tmp_path, settings)
    store.bootstrap()
    await store.enter(None)
    await until(lambda: store.log.is_active)
    await fill(store, 20)
    await store.close()
    (tmp_path / "state").write_text(json.dumps({"boot": "another", "is_clean": False, "format": 1}))
    cut(tmp_path / "journal", 37)
    with pytest.raises(StoreCorrupt, match=r"no other node has the rest.*peers\.json"):
        open_raft_store(tmp_path, settings)
    (tmp_path / "peers.json").write_text(json.dumps([{"id": "n0", "address": "127.0.0.1:1"}]))
    for _ in range(2):  # what an operator decided stays decided
        store = open_raft_store(tmp_path, settings)
        await store.enter(None)
        await until(lambda store=store: store.log.is_active)
        await store.close()


@pytest.mark.integration
async def test_a_store_of_a_version_without_marks_opens(cluster, until) -> None:
    await started(cluster, until)
    leader = await filled(cluster, 10)
    name = next(name for name, store in cluster.stores.items() if store is not leader)
    await cluster.kill(name)
    (cluster.folder / name / WATERMARK_FILE).unlink()
    back = await cluster.start(name, bootstrap=False)
    assert await back.log.read_index() >= leader.applied_index
    assert FileWatermark(cluster.folder / name / WATERMARK_FILE).load()[0] == back.log.core.journal.end
