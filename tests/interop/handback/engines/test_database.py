"""Database connections, roles, static roles and leases return, and the target manages our PostgreSQL users."""

from types import SimpleNamespace

import pytest
from support.handback.estates import estate
from support.servers.databases.postgres import running_postgres
from support.takeover.postgres_clients import ALTER, CREATE, can_log_in, list_users, query
from support.takeover.reads import assert_same_reads, record_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]

UNVERIFIED = {"verify_connection": False, "username": "u", "password": "p", "allowed_roles": "*"}
MYSQL = {"connection_url": "{{username}}:{{password}}@tcp(127.0.0.1:1)/"}
OTHER_CONNECTIONS = {
    **dict.fromkeys(("mysql", "mysql-aurora", "mysql-rds", "mysql-legacy"), MYSQL),
    "redis": {"host": "127.0.0.1", "port": 1},
    "mongodb": {"connection_url": "mongodb://{{username}}:{{password}}@127.0.0.1:1/admin"},
}


@estate
def database(source):
    postgres = source.enter(running_postgres())
    query(
        postgres,
        "CREATE ROLE manager LOGIN CREATEROLE PASSWORD 'first'; CREATE ROLE owner SUPERUSER LOGIN PASSWORD 'o'",
    )
    query(postgres, "CREATE ROLE daily LOGIN; CREATE ROLE weekly LOGIN", user="manager", password="first")
    source.post("sys/mounts/db", type="database")
    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable",
        "allowed_roles": "*",
    }
    settings = {"max_open_connections": 3, "max_connection_lifetime": "1m0s", "root_rotation_statements": [ALTER]}
    source.post("db/config/pg", username="manager", password="first", **connection, **settings)
    for name, fields in OTHER_CONNECTIONS.items():
        source.post(f"db/config/{name}", plugin_name=f"{name}-database-plugin", **fields, **UNVERIFIED)
    role = {"creation_statements": [CREATE], "default_ttl": "1h", "max_ttl": "9h"}
    source.post("db/roles/app", db_name="pg", revocation_statements=['DROP ROLE "{{name}}"'], **role)
    source.post("db/static-roles/daily", db_name="pg", username="daily", rotation_period="24h")
    estate = SimpleNamespace(postgres=postgres, leases={"old": source.call("GET", "db/creds/app")})

    def change(source):
        source.post("db/rotate-root/pg")
        source.post("db/config/deleted", username="owner", password="o", **connection)
        schedule = {"rotation_schedule": "0 3 * * SUN", "rotation_window": "2h"}
        source.post("db/static-roles/weekly", db_name="pg", username="weekly", rotation_statements=[ALTER], **schedule)
        for name in ("gone", "moved"):
            source.post(f"db/roles/{name}", db_name="deleted", **role)
        estate.leases |= {name: source.call("GET", f"db/creds/{name}") for name in ("app", "gone", "moved")}
        source.post("db/roles/moved", db_name="mysql")
        source.delete("db/roles/gone")
        source.delete("db/config/deleted")
        paths = [f"config/{name}" for name in ("pg", *OTHER_CONNECTIONS)]
        paths += ["roles/app", "static-roles/daily", "static-creds/daily"]
        estate.reads = record_reads(source, "db", paths)
        estate.weekly = source.get("db/static-creds/weekly")

    source.before_handback.append(change)
    return estate


def test_database_reads_are_unchanged(server, database):
    omitted = {"db/config/mongodb"} if server.product == "openbao" else set()
    assert server.list_omitted("db/").keys() == omitted
    reads = {path: data for path, data in database.reads.items() if path not in omitted}
    assert_same_reads(server, reads, ignored={"ttl", *["verify_connection"] * (server.product == "openbao")})


def test_target_renews_and_revokes_our_users(server, database):
    lease = database.leases["app"]
    expiry = list_users(database.postgres)[lease["data"]["username"]][1]
    server.post("sys/leases/renew", lease_id=lease["lease_id"], increment="5h")
    assert list_users(database.postgres)[lease["data"]["username"]][1] > expiry
    for lease in (*database.leases.values(), server.call("GET", "db/creds/app")):
        assert can_log_in(database.postgres, lease["data"])
        server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
        assert lease["data"]["username"] not in list_users(database.postgres)


def test_static_role_keeps_its_password_and_rotation_time(server, database):
    assert 0 <= database.reads["db/static-creds/daily"]["ttl"] - server.get("db/static-creds/daily")["ttl"] < 3600
    before = server.get("db/static-creds/weekly")
    assert before["password"] == database.weekly["password"]
    assert can_log_in(database.postgres, before)
    server.post("db/rotate-role/weekly")
    after = server.get("db/static-creds/weekly")
    assert can_log_in(database.postgres, after)
    assert not can_log_in(database.postgres, before)
    if server.product == "vault":  # the next time now comes from the parsed schedule
        assert 0 <= database.weekly["ttl"] - after["ttl"] < 3600
    else:
        assert after["rotation_period"] == 7 * 86400
