"""The converter of the database engine."""

from datetime import datetime, timedelta, timezone

import pytest
from support.harness.node import START
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import format_time, put_lease

from strongroom_node.engines.database.records import CONFIGS, STATIC_ROLES

pytestmark = pytest.mark.integration

HOUR = 3600 * 10**9
URL = "postgresql://{{username}}:{{password}}@127.0.0.1:1/app"


def build_connection(plugin_name="postgresql-database-plugin", **details):
    details = {"connection_url": URL, "username": "manager", "password": "current"} | details
    return {"plugin_name": plugin_name, "connection_details": details, "allowed_roles": ["*"]}


def build_static_role(db_name="pg", **account):
    defaults = {"username": "app", "password": "a", "last_vault_rotation": format_time(-600), "rotation_period": HOUR}
    return {"db_name": db_name, "static_account": defaults | account}


async def test_unsupported_connections_and_roles_are_omitted_and_legacy_fields_are_read(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("db/", "database")
    mount.put("config/pg", build_connection(backend="db", max_open_connections="7", self_managed="false"))
    redis = {"connection_url": "", "host": "127.0.0.1", "port": "1", "tls": "true"}
    mount.put("config/redis", build_connection("redis-database-plugin", **redis))
    mount.put("config/mssql", build_connection("mssql-database-plugin"))
    mount.put("config/iam", build_connection(auth_type="gcp_iam"))
    mount.put("config/file", build_connection(connection_url=URL + "?sslrootcert=/ca.pem"))
    mount.put("config/unknown", build_connection() | {"only_on": "monday"})
    mount.put("config/external", build_connection() | {"plugin_version": "v1.0.0"})
    mount.put("role/of-mssql", {"db_name": "mssql"})
    mount.put("static-role/of-mssql-too", build_static_role("mssql"))
    for db_name in ("mssql", "mssql", "pg"):
        put_lease(
            storage,
            "db/creds/app",
            {"secret_type": "creds", "username": f"of-{db_name}", "db_name": db_name, "role": "app"},
        )
    put_lease(storage, "db/creds/legacy", {"secret_type": "creds", "username": "old", "role": "legacy"})
    mount.put("role/legacy", {"db_name": "pg", "statements": {"creation_statments": "SELECT 1"}})
    mount.put("role/rsa", {"db_name": "pg", "credential_type": 1})
    mount.put("role/unclosed", {"db_name": "pg", "statements": {"revocation": ["DROP ROLE 'x"]}})
    mount.put("static-role/own", build_static_role(self_managed_password="x"))
    mount.put("static-role/zone", build_static_role(rotation_schedule="CRON_TZ=Asia/Tokyo 0 3 * * *"))
    async with taken_over(storage, tmp_path, hold=True) as node:
        reasons = list_reasons(node.report)
        leases = reasons.pop("sys/leases/lookup/db/")
        assert leases == "the connection mssql is omitted (leases that will not be revoked: 2)"
        assert sorted(node.core.components.router.find("db/").engine.view.list_page("user/pg/")) == ["of-pg", "old"]
        assert reasons.keys() == {
            *(f"db/config/{name}" for name in ("mssql", "iam", "file", "unknown", "external")),
            *("db/roles/rsa", "db/roles/unclosed", "db/static-roles/own"),
        }
        assert "mssql-database-plugin" in reasons["db/config/mssql"]
        assert (await node.request("read", "db/static-roles/zone")).data["rotation_schedule"] == "0 3 * * *"
        assert "time zone" in list_reasons(node.report, "changed")["db/static-roles/zone"]
        assert reasons["db/config/iam"].endswith("vault write db/config/iam auth_type=VALUE")
        assert reasons["db/config/file"].endswith("vault write db/config/file connection_url=VALUE")
        assert reasons["db/roles/unclosed"].endswith("vault write db/roles/unclosed revocation_statements=VALUE")
        assert (await node.request("list", "db/roles")).data["keys"] == ["legacy"]
        assert list((await node.request("read", "db/roles/legacy")).data["creation_statements"]) == ["SELECT 1"]
        assert (await node.request("read", "db/config/pg")).data["connection_details"]["max_open_connections"] == 7
        assert (await node.request("read", "db/config/redis")).data["connection_details"]["tls"] is True


async def test_connection_with_stray_or_unusable_fields_is_carried_with_its_roles_and_leases(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("db/", "database")
    stray = {"default_ttl": "s3cret", "port": "none", "tls_skip_verify": True, "Max_Open_Connections": 3}
    mount.put("config/pg", build_connection(**stray))
    mount.put("config/long", build_connection(username_template="{{random 100}}"))
    mount.put("config/rotate", build_connection() | {"root_credentials_rotate_statements": ["ALTER 'x"]})
    mount.put("role/app", {"db_name": "pg", "statements": {"renewal": ["ALTER 'x"]}})
    lease = {"secret_type": "creds", "username": "a", "db_name": "pg", "role": "gone", "revocation_statements": ["'"]}
    put_lease(storage, "db/creds/gone", lease)
    async with taken_over(storage, tmp_path, hold=True) as node:
        assert (list_reasons(node.report), node.report["items"]["leases"]) == ({}, 1)
        details = (await node.request("read", "db/config/pg")).data["connection_details"]
        assert details == {"connection_url": URL, "username": "manager", "max_open_connections": 3}
        assert (await node.request("read", "db/roles/app")).data["db_name"] == "pg"
    changed = list_reasons(node.report, "changed")
    assert changed["db/config/pg"].endswith("dropped: default_ttl, port, tls_skip_verify")
    assert changed["db/config/long"].endswith("vault write db/config/long username_template=VALUE")
    assert changed["db/config/rotate"].endswith("root_rotation_statements=VALUE")
    assert changed["db/roles/app"].endswith("renew_statements=VALUE")
    assert "write the role again" in changed["db/roles/gone"]
    assert "s3cret" not in str(node.report)


async def test_rotations_keep_their_due_time_and_their_pending_password(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("db/", "database")
    mount.put("config/pg", build_connection())
    mount.put("config/done", build_connection())
    mount.put("static-role/period", build_static_role())
    mount.put("static-role/planned", build_static_role(next_vault_rotation=format_time(100)))
    mount.put("static-role/skipped", build_static_role(last_vault_rotation="0001-01-01T00:00:00Z"))
    mount.put("static-role/pending", build_static_role())
    in_tokyo = datetime.fromtimestamp(START + 86400, timezone(timedelta(hours=9))).replace(hour=3, minute=0, second=0)
    schedule = {"rotation_schedule": "0 3 * * *", "next_vault_rotation": in_tokyo.isoformat()}
    mount.put("static-role/tokyo", build_static_role(**schedule))
    for number, (role, offset) in enumerate([("pending", -600), ("pending", -600), ("period", -601), ("gone", 0)]):
        data = {"role_name": role, "username": "app", "last_vault_rotation": format_time(offset)}
        data["new_password"] = f"new{number}"
        mount.put(f"wal/{9 - number}", {"type": "staticRotationKey", "created_at": number, "data": data})
    for name, old, new in (("pg", "current", "next"), ("done", "previous", "current")):
        data = {"ConnectionName": name, "OldPassword": old, "NewPassword": new}
        mount.put(f"wal/{name}", {"type": "rotateRootWALKey", "data": data})
    async with taken_over(storage, tmp_path, hold=True) as node:
        assert list_reasons(node.report) == {}
        changed = list_reasons(node.report, "changed")
        assert changed.keys() == {"db/config/pg", "db/static-roles/pending", "db/static-roles/tokyo"}
        assert datetime.fromisoformat(node.report["due"]["next_rotation"]).timestamp() == int(START)
        for name, ttl in {"period": 3000, "planned": 100, "skipped": 3600}.items():
            credentials = (await node.request("read", f"db/static-creds/{name}")).data
            assert (credentials["password"], credentials["ttl"]) == ("a", ttl)
        view = node.core.components.router.find("db/").engine.view
        pending = {
            name: role.passwords.pending_password
            for name, role in STATIC_ROLES.all(view).items()
            if role.passwords.pending_password
        }
        assert pending == {"pending": "new1"}
        assert {name: config.root.pending_password for name, config in CONFIGS.all(view).items()} == {
            "pg": "next",
            "done": "",
        }
