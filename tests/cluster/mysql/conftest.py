"""Run the harness of the database storage on MariaDB only. `tests/interop` runs these tests on MySQL too."""

import pytest
from cluster.database.conftest import harness  # noqa: F401
from support.servers.databases.mariadb import MariaDB, running_mariadb


@pytest.fixture
def database_server(mariadb: MariaDB) -> MariaDB:
    return mariadb


@pytest.fixture
def running_server():
    """Return the context manager that starts another server with the given options."""
    return running_mariadb
