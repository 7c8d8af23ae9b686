"""A MongoDB connection, its roles and its leases survive a takeover, with a real server."""

from types import SimpleNamespace

import pytest
from support.servers.databases.mongodb import running_mongodb
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]


@estate(products=("vault",))
def mongo(source):
    database = source.enter(running_mongodb())
    database.create_user("report", ("read", "shop"))
    connection = database.create_connection("manager")
    source.post("sys/mounts/mongo", type="database")
    source.post("mongo/config/main", **connection, write_concern='{"wmode": "majority", "wtimeout": 5000}')
    source.post("mongo/config/tuned", **connection, socket_timeout=5_000_000_000)
    source.post("mongo/rotate-root/main")
    source.post(
        "mongo/roles/app",
        db_name="main",
        creation_statements='{"db": "shop", "roles": [{"role": "read"}]}',
        revocation_statements='{"db": "shop"}',
    )
    source.post("mongo/static-roles/report", db_name="main", username="report", rotation_period="24h")
    reads = {path: source.get(path) for path in ("mongo/config/main", "mongo/roles/app")}
    return SimpleNamespace(database=database, reads=reads, lease=source.call("GET", "mongo/creds/app"))


def test_dynamic_and_static_roles_work_with_the_root_password_that_vault_rotated(server, mongo):
    assert_same_reads(server, mongo.reads)
    assert server.list_omitted("mongo/") == {}
    account = server.get("mongo/creds/app")
    assert mongo.database.can_read(account["username"], account["password"], "shop")
    assert account["username"].count("-") == mongo.lease["data"]["username"].count("-")
    password = server.get("mongo/static-creds/report")["password"]
    assert mongo.database.can_read("report", password)
    server.post("mongo/rotate-role/report")
    assert not mongo.database.can_read("report", password)


def test_revocation_drops_the_user(server, mongo):
    user_id = f"shop.{mongo.lease['data']['username']}"
    assert user_id in mongo.database.list_users()
    server.post("sys/leases/revoke", lease_id=mongo.lease["lease_id"], sync=True)
    assert user_id not in mongo.database.list_users()
