"""On hold after a takeover, no path, task or revocation of this engine changes the database."""

import secrets

import pytest
from support.harness.hold import activate, try_everything_on_hold, try_own_credential

from strongroom_node.sdk.errors import NotFound

pytestmark = pytest.mark.integration


async def test_database_is_not_modified_during_the_takeover_hold(node, run_sql):
    user = f"held_{secrets.token_hex(4)}"
    run_sql(f"CREATE ROLE {user} LOGIN; CREATE ROLE {user}_new LOGIN")
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    lease = await node.request("read", "database/creds/readonly")
    names = (user, f"{user}_new", lease.data["username"])
    query = f"SELECT rolname, rolpassword, rolvaliduntil FROM pg_authid WHERE rolname IN {names} ORDER BY 1"
    before = run_sql(query)
    bodies = {
        "static-roles/new": {"db_name": "pg", "username": f"{user}_new", "rotation_period": "1h"},
        "static-roles/app": {"rotation_period": "2h"},
        "config/pg": {},
        "reset/pg": {},
        "rotate-root/pg": {},
    }
    rejected = {path for path, _ in await try_everything_on_hold(node, "database/", [lease], bodies)}
    own_user = (await try_own_credential(node, "read", "database/creds/readonly")).data["username"]
    assert not run_sql(f"SELECT 1 FROM pg_roles WHERE rolname = '{own_user}'")
    assert run_sql(query) == before
    assert rejected & {*bodies, "static-creds/app"} == {"static-roles/new", "rotate-root/pg"}
    assert isinstance(await node.expect_error("read", "database/static-roles/new"), NotFound)
    await activate(node)
    rotated, untouched = run_sql(query)
    assert (rotated != before[0], untouched) == (True, before[1])
    run_sql(f"DROP ROLE {user}, {user}_new")
