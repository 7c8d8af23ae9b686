"""The suites of the database storage on the oldest and the newest MySQL. `make integration` runs them on MariaDB."""

# ruff: noqa: F401, F403 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator
from functools import partial

import pytest
from cluster.database.conftest import account, harness
from cluster.database.test_appends import *
from cluster.database.test_dumps import *
from cluster.database.test_format import *
from cluster.database.test_logins import *
from cluster.database.test_restore import *
from cluster.database.test_snapshots import *
from cluster.database.test_store import *
from cluster.mysql.conftest import database_server
from cluster.mysql.test_connection import *
from cluster.mysql.test_session import *
from node.server.test_migration import test_data_is_unchanged_by_migration_through_every_storage
from node.storages.test_database import (
    test_a_raft_snapshot_can_be_restored_on_a_cluster_with_database_storage,
    test_three_nodes_on_one_database_replicate_back_up_and_fail_over,
)
from node.storages.test_mysql import (
    test_diagnose_reports_unsafe_settings_and_an_unreachable_server,
    test_vaults_stanza_works_unchanged_and_vaults_table_is_untouched,
)
from support.servers.databases.mysql import MySQL, running_mysql

pytestmark = [pytest.mark.interop, pytest.mark.sweep]


@pytest.fixture(scope="module", params=["mysql-8", "mysql"])
def running_server(request: pytest.FixtureRequest):
    return partial(running_mysql, environment=request.param)


@pytest.fixture(scope="module")
def mariadb(running_server) -> Iterator[MySQL]:
    """Give the imported tests MySQL in place of their server."""
    with running_server() as server:
        yield server
