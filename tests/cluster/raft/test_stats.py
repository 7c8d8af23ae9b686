"""Raft statistics are recorded on the node where each event happens."""

import asyncio

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.raft.stats import PeerTraffic, RaftStats

from .test_store import fill, is_caught_up, start_cluster

pytestmark = pytest.mark.integration


def test_new_stats_are_zero() -> None:
    stats = RaftStats()
    assert stats.proposed == stats.commit_seconds.count == 0
    assert stats.traffic == {}
    assert PeerTraffic() == PeerTraffic(0, 0, 0, 0, 0)


async def test_proposals_reads_elections_and_traffic_are_counted(cluster):
    leader = await start_cluster(cluster)
    name = next(key for key, store in cluster.stores.items() if store is leader)
    await fill(leader, 100)
    for _ in range(5):
        await leader.log.read_index()
    others = [store for store in cluster.stores.values() if store is not leader]
    for store in others:
        await store.log.read_index()
        with pytest.raises(ProposalRejected):
            await store.log.propose(b"x")
    await wait_until(lambda: all(store.applied_index == leader.applied_index for store in others))
    stats = leader.log.stats
    assert 0 < stats.proposed == stats.commit_seconds.count <= 102
    assert 0 < stats.commit_seconds.total < 60
    assert leader.group_commit.batch_sizes.count == stats.proposed
    assert leader.group_commit.batch_sizes.total >= 100
    assert leader.group_commit.queued_count == 0
    assert stats.elections_started >= stats.elections_won >= 1
    assert stats.read_duration_seconds.count == 5
    assert 0 < stats.read_rounds <= 9
    assert (stats.reads_rejected, stats.rejected, stats.unknown_outcomes, stats.quorums_lost) == (0, 0, 0, 0)
    for store in cluster.stores.values():
        node_stats = store.log.stats
        assert node_stats.applied == node_stats.entries_per_apply.total >= stats.proposed
        assert 0 < node_stats.apply_seconds.count <= node_stats.applied
        assert node_stats.entries_per_sync.total >= stats.proposed
        assert node_stats.sync_seconds.count == node_stats.entries_per_sync.count
    for store in others:
        assert (store.log.stats.rejected, store.log.stats.leaders_followed >= 1) == (1, True)
        assert store.log.stats.traffic.keys() == cluster.stores.keys() - {store.settings.node_id}
    sent = {peer: traffic.bytes_sent for peer, traffic in stats.traffic.items()}
    assert all(size > 1000 for size in sent.values())
    assert all(traffic.messages_received and not traffic.dropped for traffic in stats.traffic.values())
    assert await leader.log.transfer_leadership()
    assert stats.leadership_transfer_seconds.count == 1
    assert 0 < stats.leadership_transfer_seconds.total < 60
    await wait_until(lambda: any(store.log.is_active for store in others))
    successor = next(store for store in others if store.log.is_active)
    await wait_until(lambda: successor.log.stats.last_contact_seconds.count >= 2)
    await cluster.change_members(lambda members: members.without(name))
    await wait_until(lambda: name not in successor.log.stats.traffic)
    await asyncio.sleep(0)


async def test_snapshot_is_counted_by_sender_and_receiver(cluster, monkeypatch):
    from strongroom_cluster.raft.disk import journal

    monkeypatch.setattr(journal, "TRAILING_BYTES", 1 << 16)
    leader = await start_cluster(cluster)
    for start in range(0, 100, 10):
        await fill(leader, 10, start=start, size=4000)
    new = await cluster.start("n9", bootstrap=False)
    await cluster.change_members(lambda members: members.with_learner("n9", cluster.addresses["n9"]))
    await wait_until(lambda: is_caught_up(leader.log, "n9"))
    assert (leader.log.stats.snapshots_sent, new.log.stats.snapshots_received) == (1, 1)
    assert leader.log.stats.snapshot_send_seconds.total > 0
    assert new.log.stats.snapshot_receive_seconds.total > 0
