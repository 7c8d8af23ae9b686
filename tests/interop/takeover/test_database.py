"""Database connections, roles, static roles and leases survive a takeover."""

import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from support.servers.databases.postgres import running_postgres
from support.takeover.estates import estate
from support.takeover.postgres_clients import ALTER, CREATE, can_log_in, list_users, query
from support.takeover.reads import assert_same_reads
from support.takeover.servers import retry

pytestmark = pytest.mark.interop

DUE_SECONDS = 5
"""The shortest rotation period."""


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


def test_database_reads_are_unchanged_by_the_takeover(server, database):
    assert_same_reads(server, database.reads, ignored={"ttl"})
    assert server.list_omitted("db/config") == {}


def test_static_roles_keep_their_passwords_and_schedules(server, database):
    for path in ("db/static-creds/static-daily", "db/static-creds/static-weekly"):
        credentials = server.get(path)
        assert 0 <= database.reads[path]["ttl"] - credentials["ttl"] < 3600
        assert can_log_in(database.postgres, credentials)


def test_users_are_created_with_the_root_password_that_vault_rotated(server, database):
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


@estate
def overdue(source):
    """A lease and a rotation that become due between the backup and the activation."""
    postgres = source.enter(running_postgres())
    query(postgres, "CREATE ROLE manager LOGIN CREATEROLE PASSWORD 'first'")
    query(postgres, "CREATE ROLE frequent LOGIN", user="manager", password="first")
    source.post("sys/mounts/held", type="database")
    url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable"
    login = {"username": "manager", "password": "first", "allowed_roles": "*"}
    source.post("held/config/pg", plugin_name="postgresql-database-plugin", connection_url=url, **login)
    source.post("held/rotate-root/pg")
    source.post("held/roles/app", db_name="pg", creation_statements=[CREATE], default_ttl="1h")
    state = SimpleNamespace(postgres=postgres)
    state.expired, state.revoked, state.valid = (source.call("GET", "held/creds/app") for _ in range(3))

    @contextmanager
    def make_due():
        source.post("held/static-roles/frequent", db_name="pg", username="frequent", rotation_period=DUE_SECONDS)
        source.post("sys/leases/renew", lease_id=state.expired["lease_id"], increment=DUE_SECONDS)
        state.due_at = time.time() + DUE_SECONDS
        postgres.stop()  # so that the old server cannot act, however long the backup takes
        yield
        postgres.start()
        state.users = list_users(postgres)

    def try_changes(server):
        retry(lambda: time.time() > state.due_at + 1)
        server.post("sys/leases/revoke", lease_id=state.revoked["lease_id"], sync=False)
        own = server.call("GET", "held/creds/app")
        assert can_log_in(postgres, own["data"])
        server.post("sys/leases/revoke", lease_id=own["lease_id"], sync=True)
        statuses = [
            server.status("POST", "held/rotate-root/pg"),
            server.status("POST", "held/rotate-role/frequent"),
            server.status("POST", "sys/leases/renew", lease_id=state.valid["lease_id"]),
            server.status("DELETE", "sys/mounts/held"),
        ]
        can_use_static = can_log_in(postgres, server.get("held/static-creds/frequent"))
        return SimpleNamespace(statuses=statuses, can_use_static=can_use_static, users=list_users(postgres))

    source.around_backup.append(make_due)
    state.on_hold = source.observe_on_hold(lambda server: None if server.is_reference else try_changes(server))
    return state


def test_no_user_or_password_changes_during_the_takeover_hold(server, overdue):
    if server.is_reference:
        pytest.skip("not applicable: Vault has no hold")
    on_hold = overdue.on_hold.result()
    assert on_hold.statuses == [503] * 4
    assert on_hold.users == overdue.users
    assert on_hold.can_use_static


def test_activation_drops_expired_users_and_runs_overdue_rotations(server, overdue):
    leases = [overdue.expired] if server.is_reference else [overdue.expired, overdue.revoked]
    usernames = {lease["data"]["username"] for lease in leases}
    assert retry(lambda: usernames.isdisjoint(list_users(overdue.postgres)))
    assert retry(lambda: list_users(overdue.postgres)["frequent"] != overdue.users["frequent"])
    assert retry(lambda: can_log_in(overdue.postgres, server.get("held/static-creds/frequent")))
    assert can_log_in(overdue.postgres, overdue.valid["data"])
