"""A narrow link makes replication slow, and causes no election, no repeated transfer and no stale read."""

from collections.abc import Callable

import msgpack
import pytest
from sim.connection import LinkShape
from sim.fault_free import build_fault_free_world, leader, wait_for_leader
from sim.world import TIMINGS, World

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.disk import journal
from strongroom_cluster.raft.progress import OutgoingSnapshot

FAST = LinkShape(1e9, round_trip_seconds=0.002)
NARROW = LinkShape(625_000, round_trip_seconds=0.03, loss=0.05)  # 5 Mbit/s
ENTRY_BYTES = 900_000
STATE_BYTES = 3_000_000  # more than a window
STAGE_ID = bytes(16)


def start_cluster(link: LinkShape, nodes: int = 3, **overrides: object) -> tuple[World, RaftCore, list[str]]:
    world = build_fault_free_world(nodes, link=link, chunk_bytes_max=1 << 20, **overrides)
    core = wait_for_leader(world)
    world.run_for(0.2)
    return world, core, sorted(core.configuration.progress)


def write(core: RaftCore, size: int, register: str = "large") -> list[int | None]:
    results: list[int | None] = []
    core.propose(msgpack.packb((register, bytes(size))), results.append)
    return results


def restore(world: World, core: RaftCore) -> list[int | None]:
    results: list[int | None] = []
    world.nodes[core.name].disk.stages[STAGE_ID] = msgpack.packb({"large": bytes(STATE_BYTES)})
    core.restore_coordinator.begin(STAGE_ID, results.append, lambda _index: None, pytest.fail)
    return results


def read(core: RaftCore) -> list[int | None]:
    results: list[int | None] = []
    core.request_read_index(results.append)
    core.send_read_requests()
    return results


def write_until(world: World, condition: Callable[[], object], seconds: float, interval: float = 0.1) -> bool:
    for _ in range(round(seconds / interval)):
        world.write()
        if world.run_for(interval, lambda: bool(condition())):
            return True
    return False


def start_snapshot(link: LinkShape) -> tuple[World, RaftCore, RaftCore]:
    """Restart a follower behind `link`, after the leader has evicted the entries that it lacks."""
    world, core, (name, _) = start_cluster(FAST, trailing=5)
    world.nodes[name].crash(is_power_cut=False)
    write(core, STATE_BYTES)
    write_until(world, lambda: False, 0.3, interval=0.01)
    world.link_shapes[name] = link
    world.bytes_sent.clear()
    world.nodes[name].start()
    return world, core, world.nodes[name].core


@pytest.mark.parametrize("nodes", [2, 3, 5])
@pytest.mark.parametrize("record_bytes", [16 << 10, 80 << 10], ids=["partial chunks", "complete chunks"])
@pytest.mark.parametrize("payload", ["entry", "restore"])
def test_large_payload_causes_no_election(payload: str, record_bytes: int, nodes: int) -> None:
    world, core, followers = start_cluster(LinkShape(625_000, 0.03, loss=0.05, record_bytes=record_bytes), nodes)
    cores = [node.core for node in world.nodes.values()]
    pre_votes = sum(other.stats.heartbeats_missed for other in cores)
    results = write(core, ENTRY_BYTES) if payload == "entry" else restore(world, core)
    assert world.run_for(6, lambda: any(results))
    assert core.stats.quorums_lost == 0
    assert sum(other.stats.heartbeats_missed for other in cores) == pre_votes
    assert world.bytes_sent[followers[0]] < 1.02 * (ENTRY_BYTES if payload == "entry" else STATE_BYTES)


def test_restarted_follower_preserves_the_quorum_while_its_first_message_arrives() -> None:
    world, core, (name,) = start_cluster(NARROW, nodes=2)
    world.nodes[name].crash(is_power_cut=False)
    results = write(core, ENTRY_BYTES)
    world.nodes[name].start()
    assert world.run_for(2, lambda: any(results))
    assert core.stats.quorums_lost == 0


def test_receipts_confirm_no_entry_and_no_read() -> None:
    world, core, _ = start_cluster(NARROW)
    write_results = write(core, ENTRY_BYTES)
    world.run_for(0.1)
    read_results = read(core)
    assert not world.run_for(1, lambda: bool(write_results or read_results))
    assert world.run_for(1, lambda: any(write_results) and any(read_results))


@pytest.mark.parametrize(("term_offset", "receipt_count"), [(-1, 0), (0, 1), (1, 0)])
def test_only_data_of_the_current_term_gets_a_receipt_once_per_heartbeat(term_offset: int, receipt_count: int) -> None:
    world, core, (name, _) = start_cluster(FAST)
    follower = world.nodes[name].core
    deadline = follower.raft.election_deadline
    sent: list[wire.Message] = []
    world.post = lambda _source, _target, message: sent.append(message)
    for _ in range(3):
        follower.on_partial_message(core.name, core.raft.term + term_offset)
    assert sent == [wire.SnapshotAck(core.raft.term, 0, 0, 0)] * receipt_count
    assert (follower.raft.election_deadline != deadline) == bool(receipt_count)
    assert follower.raft.term == core.raft.term


def test_leader_ignores_a_partial_message() -> None:
    _, core, (name, _) = start_cluster(FAST)
    core.on_partial_message(name, core.raft.term)
    assert core.raft.is_leader


@pytest.mark.parametrize("fault", ["crash", "partition"])
def test_incomplete_message_does_not_delay_a_failover(fault: str) -> None:
    world, core, followers = start_cluster(NARROW)
    write(core, STATE_BYTES)
    world.run_for(1)
    if fault == "crash":
        world.nodes[core.name].crash(is_power_cut=False)
    else:
        world._cut = {(core.name, name) for name in followers}
    detection_seconds = (
        TIMINGS.compute_lost_leader_delay(1) if fault == "crash" else TIMINGS.election_timeout_seconds_max
    )
    assert world.run_for(detection_seconds + 6 * NARROW.round_trip_seconds, lambda: bool(leader(world, followers)))
    assert fault == "crash" or not core.raft.is_leader


def test_leader_confirms_reads_with_the_follower_that_has_no_backlog() -> None:
    world, core, (name, _) = start_cluster(FAST)
    world.link_shapes[name] = NARROW
    write(core, ENTRY_BYTES)
    for _ in range(20):
        world.run_for(0.04)
        results = read(core)
        world.run_for(2 * FAST.round_trip_seconds)
        assert any(results)


def test_follower_serves_reads_while_every_reply_is_slower_than_its_retry() -> None:
    world, core, (name, _) = start_cluster(FAST)
    world.link_shapes[name] = NARROW
    write(core, 400_000)
    results = read(world.nodes[name].core)
    for _ in range(15):  # as much as the link carries, so that the backlog stays
        write(core, 62_500)
        world.run_for(0.1)
    assert any(results)


@pytest.mark.parametrize("bytes_per_second", [625_000, pytest.param(40_000, marks=pytest.mark.integration)])
def test_snapshot_is_sent_once_while_writes_continue(bytes_per_second: int) -> None:
    world, core, follower = start_snapshot(LinkShape(bytes_per_second))
    seconds = 1.1 * STATE_BYTES / bytes_per_second
    assert write_until(world, lambda: follower.raft.applied_index >= core.raft.applied_index - 2, seconds)
    assert world.bytes_sent[follower.name] < 1.05 * STATE_BYTES
    assert follower.stats.snapshots_received == 1
    world.run_for(0.2)  # the follower acknowledges the last entries
    world.nodes[follower.name].stall(5, is_paused=True)
    write_until(world, lambda: False, 2)
    assert len(core.journal) <= 10, "entries are still pinned"


def test_backlog_of_entries_after_a_snapshot_causes_no_second_snapshot() -> None:
    world, core, follower = start_snapshot(LinkShape(2_000_000))
    for _ in range(1000):  # 40 % of the bandwidth, in enough messages to fill the window behind the backlog
        write(core, 2400, "small")
        world.run_for(0.003)
    assert world.run_for(4, lambda: follower.raft.applied_index == core.journal.last_index)
    assert follower.stats.snapshots_received == 1


@pytest.mark.parametrize("cause", ["disconnect", "size limit", "full disk", "step-down"])
def test_entries_after_a_snapshot_are_not_retained_forever(cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world, core, follower = start_snapshot(NARROW)
    write_until(world, lambda: False, 2)
    assert len(core.journal) > 10
    if cause == "disconnect":
        world.nodes[follower.name].crash(is_power_cut=False)
    elif cause == "size limit":
        monkeypatch.setattr(journal, "TRAILING_BYTES", 20)
    elif cause == "full disk":
        follower.catchup._disk_full_until = float("inf")
    else:
        core.elections.step_down("test")
    world.run_for(0.1)
    assert len(core.journal) <= 10


def test_acks_of_entries_queued_ahead_of_a_snapshot_do_not_restart_it() -> None:
    world, core, (name, _) = start_cluster(FAST, trailing=5)
    world.link_shapes[name] = NARROW
    for number in range(150):  # more messages than the window holds
        write(core, 5000, f"large{number}")
        world.run_for(0.0005)
    follower = world.nodes[name].core
    assert world.run_for(4, lambda: follower.raft.applied_index == core.journal.last_index)
    assert follower.stats.snapshots_received == 1
    assert world.bytes_sent[name] < 2 * 150 * 5000


@pytest.mark.parametrize("sends_receipts", [True, False], ids=["current follower", "older follower"])
def test_restore_on_a_busy_cluster_waits_for_a_follower_on_a_narrow_link(sends_receipts: bool) -> None:
    world, core, (name, _) = start_cluster(FAST)
    if not sends_receipts:
        world.nodes[name].core.follower_replication.on_leader_data = lambda *_: None
    world.link_shapes[name] = NARROW if sends_receipts else LinkShape(300_000)  # a window then takes over a second
    results = restore(world, core)
    assert not write_until(world, lambda: results, 0.5, interval=0.003)
    assert world.run_for(6 if sends_receipts else 12, lambda: world.nodes[name].machine.store_generation == 1)
    assert world.bytes_sent[name] < 1.02 * STATE_BYTES


def test_simulator_detects_that_only_complete_messages_count_as_contact(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RaftCore, "on_partial_message", lambda *_: None)
    world, core, _ = start_cluster(NARROW)
    write(core, ENTRY_BYTES)
    assert world.run_for(1, lambda: core.stats.quorums_lost > 0)


def test_simulator_detects_a_resend_timeout_that_is_counted_in_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    idle_rounds: dict[int, int] = {}  # by offset

    def rewind_after_six_rounds(outgoing: OutgoingSnapshot, *_: float) -> None:
        rounds = idle_rounds[outgoing.acked_bytes] = idle_rounds.get(outgoing.acked_bytes, 0) + 1
        if rounds % 7 == 0:
            outgoing.sent_bytes = outgoing.acked_bytes
            outgoing.is_all_sent = False

    monkeypatch.setattr(OutgoingSnapshot, "rewind_if_lost", rewind_after_six_rounds)
    world, _, follower = start_snapshot(NARROW)
    assert write_until(world, lambda: world.bytes_sent[follower.name] > 2 * STATE_BYTES, 5)
