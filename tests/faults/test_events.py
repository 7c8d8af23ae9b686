"""Subscribers on real nodes see every event once and in order when the leader is killed."""

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.workers import only_workers, workers
from support.suites.event_suite import check_events

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(400)]


async def test_subscribers_resume_under_500_writes_per_second(tmp_path):
    with running_cluster(tmp_path, extra="workers = 1") as cluster:
        await check_events(cluster, rate=500, writes=5000)


async def test_subscribers_resume_through_workers(tmp_path):
    with running_cluster(tmp_path, binary=only_workers(tmp_path)) as cluster:
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        await check_events(cluster, rate=100, writes=200)
