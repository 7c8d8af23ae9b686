"""Subscribers on real nodes see every event once and in order when the leader is killed."""

import asyncio

import pytest
from support.harness.clients.subscriber import subscribe
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.suites.event_suite import check_events

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(400)]


async def test_subscribers_resume_after_a_failover_at_500_writes_per_second(tmp_path):
    with running_cluster(tmp_path, environment={"VAULT_WORKERS": "1"}) as cluster:
        achieved_rate = await check_events(cluster, rate=550, writes=5000)
    if achieved_rate < 500:  # depends on the machine, so it is not a failure
        pytest.skip(f"no event was lost, but this machine reached only {achieved_rate:.0f} writes per second")


async def test_subscribers_resume_through_workers_after_a_failover(tmp_path):
    with running_cluster(tmp_path, binary=write_workers_only_command(tmp_path)) as cluster:
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        await check_events(cluster, rate=100, writes=200)


async def test_subscriber_with_tls_is_notified_when_its_node_stops(tmp_path):
    with running_tls_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        cluster.root(standby, "PUT", "sys/mounts/events", {"type": "kv"})
        async with subscribe(f"https://127.0.0.1:{standby.tls_port}", cluster.token, ssl=False) as client:
            cluster.root(standby, "PUT", "events/a", {"a": "b"})
            assert await client.receive_path() == "events/a"
            stopped = asyncio.create_task(asyncio.to_thread(cluster.stop, standby))
            assert await client.expect_close() in {1001, 1013}
        assert await stopped == 0
