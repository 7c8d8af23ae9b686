"""The suites of the database engine, on the oldest and the newest PostgreSQL."""

# ruff: noqa: F401, F403 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator
from unittest.mock import patch

import pytest
from node.engines.database.conftest import creation_waits, fetch_rows, node
from node.engines.database.test_credentials import *
from node.engines.database.test_revocation import *
from node.engines.database.test_root import *
from node.engines.database.test_static_roles import *
from support.servers.databases.postgres import Postgres, running_postgres

pytestmark = [pytest.mark.interop, pytest.mark.sweep]


@pytest.fixture(scope="module", params=[13, 18], ids="postgresql-{}".format, autouse=True)
def postgres(request: pytest.FixtureRequest) -> Iterator[Postgres]:
    """Run the shared server, and give tests that start their own the same version."""
    with (
        running_postgres(request.param) as server,
        patch("support.servers.databases.postgres.package", lambda _name: server._server),
    ):
        yield server


@pytest.fixture
def run_sql(postgres: Postgres):
    return lambda statement, *account: fetch_rows(postgres, statement, *account)
