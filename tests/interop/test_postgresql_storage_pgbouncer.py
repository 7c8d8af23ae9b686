"""The PostgreSQL storage behind a real PgBouncer."""

# ruff: noqa: F401 -- pytest collects the imported tests again, with this module's fixtures

import asyncio
from collections.abc import Iterator

import asyncpg
import pytest
from cluster.database.conftest import DatabaseHarness, harness
from cluster.database.test_appends import *  # noqa: F403
from cluster.database.test_format import *  # noqa: F403
from cluster.database.test_restore import *  # noqa: F403
from cluster.database.test_snapshots import *  # noqa: F403
from cluster.database.test_store import *  # noqa: F403
from cluster.postgresql.conftest import database_server
from cluster.postgresql.test_database import (
    test_queries_never_call_a_function_or_operator_that_shadows_pg_catalog,
    test_query_that_returns_a_warning_raises_database_unreachable,
)
from node.storages.test_database import test_three_nodes_on_one_database_replicate_back_up_and_fail_over
from support.servers.databases.pgbouncer import PgBouncer, running_pgbouncer
from support.servers.databases.postgres import Postgres, running_postgres

from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def server() -> Iterator[Postgres]:
    with running_postgres(18) as running:
        yield running


@pytest.fixture(scope="module")
def postgres(server: Postgres) -> Iterator[PgBouncer]:
    """Give the imported tests a pooler in session mode in place of their server."""
    with running_pgbouncer(server, ignore_startup_parameters="client_min_messages") as pooler:
        yield pooler


@pytest.mark.parametrize("mode", ["transaction", "statement"])
@pytest.mark.parametrize("round_robin", ["0", "1"])
@pytest.mark.parametrize("backends", [1, 2, 3])
async def test_pgbouncer_without_session_pooling_is_rejected_and_its_connections_keep_their_search_path(
    tmp_path, server, mode, round_robin, backends
):
    with running_pgbouncer(server, mode, server_round_robin=round_robin) as pooler:
        async with asyncpg.create_pool(
            pooler.url, min_size=backends, max_size=backends, statement_cache_size=0
        ) as pool:
            await asyncio.gather(*(pool.execute("SELECT pg_sleep(0.1)") for _ in range(backends)))
            nodes = DatabaseHarness(tmp_path, pooler.url)
            nodes.settings["connect_retries_max"] = 0
            with pytest.raises(StorageError, match="session mode"):
                await nodes.start("a")
            assert {await pool.fetchval("SHOW search_path") for _ in range(backends)} == {'"$user", public'}
