"""An idle node skips ticks, but never one in which a timeout or a heartbeat could be due."""

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.raft import clock
from strongroom_cluster.raft.log import can_pause_until, can_skip_next_tick, is_settled
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.raft.timeouts import RaftTimings

pytestmark = pytest.mark.integration


async def start_cluster(cluster):
    for name in list(cluster.addresses):
        await cluster.start(name)
    await cluster.leader()


async def wait_for_paused_follower(cluster):
    def list_paused():
        return [store.log for store in cluster.stores.values() if store.log._is_paused]

    while not list_paused():
        await wait_until(list_paused)
    return list_paused()[0]


async def test_single_node_pauses_its_ticks_until_an_entry_is_proposed(tmp_path):
    store = open_raft_store(tmp_path / "n0", RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1", RaftTimings()))
    store.bootstrap()
    await store.start_raft(None)
    await wait_until(lambda: store.log._is_paused)
    await store.barrier.keyring.initialize(bytes(32))
    await wait_until(lambda: store.log._is_paused)
    store.log.core.change_members(store.log.members, lambda _index: None)
    assert not store.log._is_paused
    assert not is_settled(store.log.core)
    await store.close()


async def test_idle_follower_pauses_only_until_its_election_deadline_or_a_disconnect(cluster):
    await start_cluster(cluster)
    follower = await wait_for_paused_follower(cluster)
    assert not follower.core.raft.is_leader
    assert not can_pause_until(follower.core, follower.core.raft.election_deadline)
    paused_tick = follower._tick_handle
    follower.on_disconnected(follower.leader)
    assert paused_tick.cancelled()
    assert not can_pause_until(follower.core, clock.now())


async def test_pause_does_not_count_as_a_stall_but_a_stall_during_it_does(cluster, monkeypatch):
    await start_cluster(cluster)
    stalls = (await wait_for_paused_follower(cluster)).core.stalls
    started_at = clock.now()
    stall_seconds = stalls.own_stall_seconds
    with monkeypatch.context() as patch:
        for elapsed_seconds, expected_seconds in ((0.2, 0.0), (3.0, 2.8)):
            patch.setattr(clock, "source", lambda: started_at)
            stalls.expect_pause(0.2)
            patch.setattr(clock, "source", lambda elapsed_seconds=elapsed_seconds: started_at + elapsed_seconds)
            stalls.compensate_for_own_stall()
            assert stalls.own_stall_seconds - stall_seconds == pytest.approx(expected_seconds, abs=1e-6)


async def test_leader_skips_a_tick_only_after_a_round_and_while_its_followers_respond(cluster, monkeypatch):
    await start_cluster(cluster)
    core = (await cluster.leader()).log.core
    timings = RaftTimings()
    sent_at = clock.now() + 10
    with monkeypatch.context() as patch:
        patch.setattr(clock, "source", lambda: sent_at)
        core.leader_replication.send_round()
        assert not can_skip_next_tick(core, timings, sent_at)
        for name in core.configuration.progress:
            core.raft.record_response(name)
        assert can_skip_next_tick(core, timings, sent_at)
        assert not can_skip_next_tick(core, timings, sent_at + timings.tick_interval_seconds)
