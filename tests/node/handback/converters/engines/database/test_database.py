"""Database mounts in a handback."""

import json

import pytest
from support.handback.result import hand_back_node
from support.handback.views import open_mount_view

from strongroom_node.engines.database.records import CONFIGS, ROLES, STATIC_ROLES, Config, Role, StaticRole
from strongroom_node.handback.converters.rotation import encode_cron_schedule
from strongroom_node.lease_index.lease import Lease, encode_lease
from strongroom_node.sdk.rotation.passwords import Account, Passwords

ROOT = Passwords.for_account(Account(username="root", password="old"))
POSTGRESQL = {"plugin_name": "postgresql-database-plugin", "connection_url": "postgresql://db:5432/app", "root": ROOT}


async def store(node, *entries):
    await node.request("update", "sys/mounts/db", type="database")
    with open_mount_view(node, "db/").transaction() as tx:
        for records, name, value in entries:
            records.put(tx, name, None, value)
    await tx.commit()


def read_records(returned):
    return {key: json.loads(value) for key, value in returned.list_records("db/").items()}


@pytest.mark.parametrize("target", ["vault", "openbao"])
async def test_connection_keeps_its_tls_files_or_is_omitted_with_its_roles(node, tmp_path, target):
    files = {"tls_ca": "CA", "tls_certificate": "CERTIFICATE", "private_key": "KEY"}
    await store(
        node,
        (CONFIGS, "pg", Config(**POSTGRESQL, **files, end_sessions=True, rotation_period=3600)),
        (CONFIGS, "my", Config(plugin_name="mysql-database-plugin", root=ROOT, **files)),
        (CONFIGS, "valkey", Config(plugin_name="valkey-database-plugin", host="db", tls_ca="CA")),
        (ROLES, "app", Role(db_name="pg")),
    )
    returned = await hand_back_node(node, tmp_path, target)
    records = read_records(returned)
    assert records["config/my"]["connection_details"]["tls_certificate_key"] == "CERTIFICATE\nKEY"
    assert records["config/valkey"]["connection_details"]["ca_cert"] == "CA"
    if target == "openbao":
        assert returned.omitted.keys() == {"db/config/pg", "db/roles/app"}
        assert "tls_ca" in returned.omitted["db/config/pg"]
    else:
        assert records["config/pg"]["connection_details"].items() >= (files | {"password": "old"}).items()
        assert records["config/valkey"]["plugin_name"] == "redis-database-plugin"
        assert returned.omitted.keys() == {"db/config/pg/end_sessions"}
        assert "rotation_period" in returned.changed["db/config/pg"]


async def test_interrupted_rotations_lose_no_password(node, tmp_path):
    pending = Passwords.for_account(Account(username="a", password="old"), pending_password="new", changed_at=1000)
    pair = Passwords.for_account(Account(username="b", password="two"), inactive_account=Account(username="a"))
    await store(
        node,
        (CONFIGS, "pg", Config(**POSTGRESQL | {"root": ROOT.with_pending_password("next")})),
        (STATIC_ROLES, "one", StaticRole(db_name="pg", username="a", rotation_period=60, passwords=pending)),
        (STATIC_ROLES, "two", StaticRole(db_name="pg", username="a", rotation_schedule="0 3 L * *", passwords=pair)),
    )
    returned = await hand_back_node(node, tmp_path)
    records = read_records(returned)
    wal = {entry["type"]: entry["data"] for key, entry in records.items() if key.startswith("wal/")}
    assert (wal["rotateRootWALKey"]["OldPassword"], wal["rotateRootWALKey"]["NewPassword"]) == ("old", "next")
    assert wal["staticRotationKey"]["new_password"] == "new"
    assert wal["staticRotationKey"]["last_vault_rotation"] == "1970-01-01T00:16:40Z"
    account = records["static-role/two"]["static_account"]
    assert (account["username"], account["password"]) == ("b", "two")
    assert 28 <= account["rotation_period"] / 86400e9 <= 30
    assert "second_username" in returned.changed["db/static-roles/two"]
    assert "rotation_schedule" in returned.changed["db/static-roles/two"]


async def test_lease_returns_only_if_the_target_would_revoke_its_own_user(node, tmp_path):
    await store(
        node,
        (CONFIGS, "pg", Config(**POSTGRESQL)),
        (CONFIGS, "omitted", Config(**POSTGRESQL, tls_server_name="db")),
        (ROLES, "app", Role(db_name="pg")),
        (ROLES, "moved", Role(db_name="other", revocation_statements=("new",))),
    )
    accessor = (await node.request("read", "sys/mounts/db")).data["accessor"]
    users = {
        "plain": {"hosts": ["db:5432"]},
        "elsewhere": {"hosts": ["old:5432"]},
        "unfinished": {"mark": "m"},
        "reused": {"lease": "db/creds/app/reused"},
        "mongo": {"database": "shop"},
        "unnamed": {"username": ""},
        "stranded": {"db_name": "omitted"},
        "moved": {"role": "moved", "revocation_statements": ["old"]},
        "gone": {"role": "gone", "revocation_statements": ["old"]},
    }
    with node.core.store.barrier.root_view.transaction() as tx:
        for name, fields in users.items():
            internal = {"username": name, "role": "app", "db_name": "pg", "revocation_statements": [], **fields}
            lease = Lease(id=f"db/creds/app/{name}", path="p", kind="creds", mount_accessor=accessor, internal=internal)
            tx.put(f"lease/id/{lease.id}", encode_lease(lease))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    prefix = "sys/expire/id/db/creds/app/"
    leases = {
        key.removeprefix(prefix): json.loads(value)["secret"]["internal_data"]
        for key, value in returned.records.items()
        if key.startswith(prefix)
    }
    assert {name: (user["role"], user["revocation_statements"]) for name, user in leases.items()} == {
        "plain": ("app", None),
        "moved": ("moved:pg", ["old"]),
        "gone": ("gone", ["old"]),
        "mongo": ("app:pg", ['{"db":"shop"}']),
    }
    assert "sys/leases/lookup/db/" in returned.omitted


def test_cron_schedule_matches_either_day_field_unless_one_is_a_star():
    assert encode_cron_schedule("5 3 1 2 7") == {
        "Second": 1,
        "Minute": 1 << 5,
        "Hour": 1 << 3,
        "Dom": 1 << 1,
        "Month": 1 << 2,
        "Dow": 1,
        "Location": {},
    }
    assert encode_cron_schedule("5 3 ? * MON")["Dom"] >> 63 == 1
    assert encode_cron_schedule("5 3 * * MON#2") is None
