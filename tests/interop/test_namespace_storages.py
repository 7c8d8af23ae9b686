"""Namespaces on each database storage: through standbys and workers, across a restore and a failover."""

import pytest
from support.harness.clusters.database_cluster import DATABASES, running_database, running_database_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.suites.namespace_suite import check_namespaces

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]


@pytest.mark.parametrize("name", DATABASES)
def test_namespace_suite_passes_on_database_storage(name, tmp_path):
    with (
        running_database(name) as database,
        running_database_cluster(tmp_path, database.url, binary=write_workers_only_command(tmp_path)) as cluster,
    ):
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        check_namespaces(cluster)
