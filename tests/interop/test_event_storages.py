"""Events on each database storage, through a failover."""

import pytest
from support.harness.clusters.database_cluster import DATABASES, running_database, running_database_cluster
from support.suites.event_suite import check_events

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.mark.parametrize("name", DATABASES)
async def test_subscribers_resume_after_a_failover_on_database_storage(name, tmp_path):
    with running_database(name) as database, running_database_cluster(tmp_path, database.url) as cluster:
        await check_events(cluster, rate=100, writes=200)
