"""Database connections, roles, static roles and leases survive a takeover."""

import asyncio
from types import SimpleNamespace

import asyncpg
import pytest
from support.servers.databases.postgres import running_postgres
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = pytest.mark.interop

CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
ALTER = "ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"


def query(postgres, text, **login):
    async def run():
        connection = await asyncpg.connect(postgres.url, **login)
        try:
            return await (connection.fetch(text) if text.startswith("SELECT") else connection.execute(text))
        finally:
            await connection.close()

    return asyncio.run(run())


def can_log_in(postgres, credentials):
    try:
        return bool(query(postgres, "SELECT 1", user=credentials["username"], password=credentials["password"]))
    except asyncpg.InvalidAuthorizationSpecificationError:
        return False


def list_users(postgres):
    rows = query(postgres, "SELECT rolname, rolpassword, rolvaliduntil FROM pg_authid WHERE rolcanlogin")
    return {name: (password, valid_until) for name, password, valid_until in rows}


@estate
def database(source):
    postgres = source.enter(running_postgres())
    query(postgres, "CREATE ROLE manager LOGIN CREATEROLE PASSWORD 'first'")
    manager = {"user": "manager", "password": "first"}
    query(postgres, "CREATE ROLE daily LOGIN; CREATE ROLE weekly LOGIN", **manager)
    source.post("sys/policies/password/db", policy='length = 24\nrule "charset" { charset = "abcdef012345" }')
    source.post("sys/mounts/db", type="database")
    source.post(
        "db/config/pg",
        plugin_name="postgresql-database-plugin",
        connection_url=f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable",
        username="manager",
        password="first",
        allowed_roles="app,gone,static-*",
        root_rotation_statements=[ALTER],
        password_authentication="scram-sha-256",
        username_template="old-{{.RoleName}}-{{random 8}}",
        disable_escaping=True,
        max_open_connections=3,
        max_idle_connections=2,
        max_connection_lifetime="1m0s",
    )
    source.post("db/rotate-root/pg")
    unverified = {"verify_connection": False, "username": "u", "password": "p", "allowed_roles": "*"}
    url = "{{username}}:{{password}}@tcp(127.0.0.1:1)/"
    source.post(
        "db/config/my", plugin_name="mysql-database-plugin", connection_url=url, password_policy="db", **unverified
    )
    for name in ("app", "gone"):
        source.post(
            f"db/roles/{name}",
            db_name="pg",
            creation_statements=[CREATE],
            revocation_statements=['DROP ROLE IF EXISTS "{{name}}"'],
            rollback_statements=['DROP ROLE IF EXISTS "{{name}}"'],
            renew_statements=["ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}'"],
            default_ttl="1h",
            max_ttl="9h",
        )
    static = {"db_name": "pg", "rotation_statements": [ALTER]}
    source.post("db/static-roles/static-daily", username="daily", rotation_period="24h", **static)
    schedule = {"rotation_schedule": "0 3 29 2 *", "rotation_window": "2h"}
    times = schedule if source.product == "vault" else {"rotation_period": "168h"}
    source.post("db/static-roles/static-weekly", username="weekly", **times, **static)
    leases = {name: source.call("GET", f"db/creds/{name}") for name in ("app", "gone")}
    source.delete("db/roles/gone")
    source.post("db/roles/other", db_name="my", credential_config={"password_policy": "db"})
    paths = ["db/config/pg", "db/roles/other", "db/config/my", "db/roles/app"]
    paths += [f"db/static-{kind}/static-{name}" for kind in ("roles", "creds") for name in ("daily", "weekly")]
    return SimpleNamespace(postgres=postgres, leases=leases, reads={path: source.get(path) for path in paths})


def test_reads_return_what_they_did_before(server, database):
    assert_same_reads(server, database.reads, ignored={"ttl"})
    assert server.list_omitted("db/config") == {}


def test_static_roles_keep_their_passwords_and_schedules(server, database):
    for path in ("db/static-creds/static-daily", "db/static-creds/static-weekly"):
        credentials = server.get(path)
        assert 0 <= database.reads[path]["ttl"] - credentials["ttl"] < 3600
        assert can_log_in(database.postgres, credentials)


def test_users_are_created_with_the_root_password_that_only_vault_knew(server, database):
    assert not can_log_in(database.postgres, {"username": "manager", "password": "first"})
    credentials = server.get("db/creds/app")
    assert credentials["username"].startswith("old-app-")
    assert can_log_in(database.postgres, credentials)


@pytest.mark.parametrize("role", ["app", "gone"])
def test_lease_renews_while_its_role_exists_and_its_revocation_drops_the_user(server, database, role):
    lease_id, credentials = database.leases[role]["lease_id"], database.leases[role]["data"]
    valid_until = list_users(database.postgres)[credentials["username"]][1]
    if role == "app":
        assert server.post("sys/leases/renew", lease_id=lease_id, increment="3h")["lease_duration"] == 3 * 3600
        assert (list_users(database.postgres)[credentials["username"]][1] - valid_until).total_seconds() >= 2 * 3600
    else:
        assert server.status("POST", "sys/leases/renew", lease_id=lease_id) >= 400
    assert can_log_in(database.postgres, credentials)
    server.post("sys/leases/revoke", lease_id=lease_id, sync=True)
    assert credentials["username"] not in list_users(database.postgres)
