"""The suites of the PostgreSQL storage, on the oldest and the newest PostgreSQL."""

# ruff: noqa: F403 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator
from unittest.mock import patch

import pytest
from cluster.database.conftest import account, harness  # noqa: F401
from cluster.database.test_appends import *
from cluster.database.test_dumps import *
from cluster.database.test_format import *
from cluster.database.test_logins import *
from cluster.database.test_restore import *
from cluster.database.test_snapshots import *
from cluster.database.test_store import *
from cluster.postgresql.conftest import database_server  # noqa: F401
from cluster.postgresql.test_database import *
from deploy.test_postgresql import test_server_runs_with_only_the_granted_privileges  # noqa: F401
from node.storages.test_database import test_three_nodes_on_one_database_replicate_back_up_and_fail_over  # noqa: F401
from support.servers.databases.postgres import Postgres, running_postgres

pytestmark = [pytest.mark.interop, pytest.mark.sweep]


@pytest.fixture(scope="module", params=[13, 18], ids="postgresql-{}".format)
def postgres(request: pytest.FixtureRequest) -> Iterator[Postgres]:
    """Run the shared server, and give tests that start their own the same version."""
    with (
        running_postgres(request.param) as server,
        patch("support.servers.databases.postgres.package", lambda _name: server._server),
    ):
        yield server


@pytest.fixture(autouse=True)
def _each_version(postgres: Postgres) -> None:
    """Run every test once for each version."""
