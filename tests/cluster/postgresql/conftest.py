"""Run the harness of the database storage on PostgreSQL only."""

import pytest
from cluster.database.conftest import harness  # noqa: F401
from support.servers.databases.postgres import Postgres


@pytest.fixture
def database_server(postgres: Postgres) -> Postgres:
    return postgres
