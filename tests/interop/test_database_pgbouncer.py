"""The database engine behind a real PgBouncer."""

# ruff: noqa: F401, F811 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator

import pytest
from node.engines.database.conftest import connect, rows, running_harness
from node.engines.database.test_credentials import (
    test_a_user_lasts_as_long_as_its_lease,
    test_statements_are_tokenised_as_the_server_does,
    test_users_without_a_lease_are_listed_and_removed,
    test_what_the_database_refuses_leaves_nothing,
)
from node.engines.database.test_static_roles import (
    given,
    test_the_password_changes_at_once_and_in_time,
    test_two_users_take_turns,
    user,
)
from support.servers.databases.pgbouncer import PgBouncer, running_pgbouncer
from support.servers.databases.postgres import Postgres, running_postgres

from strongroom_node.sdk.errors import SystemRejected, Unavailable

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def postgres() -> Iterator[Postgres]:
    with running_postgres() as server:
        yield server


@pytest.fixture(params=["session", "transaction"])
def pooler(request: pytest.FixtureRequest, postgres: Postgres) -> Iterator[PgBouncer]:
    with running_pgbouncer(postgres, request.param, query_wait_timeout="3") as running:
        yield running


@pytest.fixture
async def node(pooler: PgBouncer):
    async with running_harness() as harness:
        await connect(harness, pooler.address)
        yield harness


@pytest.fixture
def ask(postgres: Postgres):
    return lambda statement, *account: rows(postgres, statement, *account)


async def test_a_rotation_that_an_outage_interrupted_completes(node, ask, user, postgres, pooler):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    first = await given(node)
    postgres.stop()
    try:
        assert isinstance(await node.expect_error("update", "database/rotate-role/app"), Unavailable)
    finally:
        postgres.start()
    pooler.stop()  # it would remember the outage for a while
    pooler.start()
    assert await node.request("update", "database/rotate-role/app") is None
    assert await given(node) != first
    assert rows(pooler, "SELECT 1", *await given(node)) == [(1,)]


async def test_a_wrong_password_is_not_an_outage(node, pooler):
    await connect(node, pooler.address, password="wrong", verify_connection=False)
    assert isinstance(await node.expect_error("read", "database/creds/readonly"), SystemRejected)


async def test_session_state_does_not_reach_the_poolers_other_clients(node, pooler):
    creation = 'CREATE ROLE "{{name}}"; SET ROLE pg_monitor; SET search_path = nowhere'
    await node.request("update", "database/roles/leaky", db_name="pg", creation_statements=creation)
    lease = await node.request("read", "database/creds/leaky")
    assert rows(pooler, "SELECT current_user::text, current_schema()::text") == [("vaultadmin", "public")]
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
