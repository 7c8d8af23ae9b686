"""The database engine behind a real PgBouncer."""

# ruff: noqa: F401, F811 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator

import pytest
from node.engines.database.conftest import connect, fetch_rows, running_harness
from node.engines.database.test_credentials import (
    test_failed_creation_leaves_no_user_and_no_lease,
    test_statements_are_tokenised_as_the_server_does,
    test_unleased_users_can_be_listed_and_deleted,
    test_user_is_created_renewed_and_dropped_with_its_lease,
)
from node.engines.database.test_static_roles import (
    read_credentials,
    test_alternating_users_keep_the_previous_credentials_valid,
    test_password_is_rotated_on_creation_on_schedule_and_on_demand,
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
def run_sql(postgres: Postgres):
    return lambda statement, *account: fetch_rows(postgres, statement, *account)


async def test_static_role_rotation_succeeds_when_retried_after_an_outage(node, run_sql, user, postgres, pooler):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    first = await read_credentials(node)
    postgres.stop()
    try:
        assert isinstance(await node.expect_error("update", "database/rotate-role/app"), Unavailable)
    finally:
        postgres.start()
    pooler.stop()  # it would remember the outage for a while
    pooler.start()
    assert await node.request("update", "database/rotate-role/app") is None
    assert await read_credentials(node) != first
    assert fetch_rows(pooler, "SELECT 1", *await read_credentials(node)) == [(1,)]


async def test_wrong_password_is_reported_as_a_rejection_and_not_as_an_outage(node, pooler):
    await connect(node, pooler.address, password="wrong", verify_connection=False)
    assert isinstance(await node.expect_error("read", "database/creds/readonly"), SystemRejected)


async def test_session_state_does_not_reach_the_poolers_other_clients(node, pooler):
    creation = 'CREATE ROLE "{{name}}"; SET ROLE pg_monitor; SET search_path = nowhere'
    await node.request("update", "database/roles/leaky", db_name="pg", creation_statements=creation)
    lease = await node.request("read", "database/creds/leaky")
    assert fetch_rows(pooler, "SELECT current_user::text, current_schema()::text") == [("vaultadmin", "public")]
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
