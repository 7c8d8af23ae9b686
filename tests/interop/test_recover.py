"""`operator recover` from each cloud's object store, into each database, and with a real external system."""

import asyncio
from contextlib import closing
from functools import partial
from uuid import uuid4

import psycopg2
import pytest
from support.fakes.gcp.storage import running_gcs
from support.harness.clusters.database_cluster import format_stanza
from support.harness.polling import wait_until
from support.servers.buckets.azurite import running_azurite
from support.servers.buckets.seaweedfs import running_s3
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD
from support.takeover.recovery import SECRET, create_rig, get_secret, put_secret, run_cli

from strongroom_node.backup.log_archive.names import SEGMENTS
from strongroom_node.backup.object_stores import s3 as s3_access
from strongroom_node.backup.object_stores.listing import encode_query
from strongroom_node.recovery.listing import list_backups

pytestmark = [pytest.mark.interop, pytest.mark.slow]

SERVERS = {"s3": running_s3, "az": running_azurite, "gs": running_gcs}


@pytest.fixture
def rig(tmp_path, monkeypatch):
    return create_rig(tmp_path, monkeypatch)


@pytest.fixture(params=SERVERS)
def address(request, monkeypatch):
    with SERVERS[request.param]() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield f"{request.param}://{server.create_bucket()}/some/prefix"


async def test_cluster_is_recovered_from_a_bucket(rig, address):
    async with rig.run_source(address=address) as old:
        index = await put_secret(old, SECRET)
        await put_secret(old, "later")
        await old.archive()
    code, _, err = await rig.command(source=address.replace("://", "://missing-"))
    assert (code, err.startswith("Error recovering: ")) == (1, True), err
    await rig.recover(f"-to-index={index}", source=address)
    async with rig.run_recovered(old) as new:
        assert await get_secret(new) == SECRET


async def test_locked_objects_are_recovered_with_a_profile_after_they_were_hidden(rig, monkeypatch, tmp_path):
    with running_s3() as s3:
        bucket = s3.create_bucket(ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        s3.call("put_object_lock_configuration", Bucket=bucket, ObjectLockConfiguration=lock)
        settings = (f"{name if 'KEY' in name else name[4:]} = {value}" for name, value in s3.environment.items())
        (tmp_path / "aws").write_text("\n".join(("[profile rescue]", *settings)))
        for name in s3.environment:
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "aws"))
        monkeypatch.setenv("AWS_PROFILE", "rescue")
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", s3.tls_address)  # never AWS, even if the profile were ignored
        monkeypatch.setattr(s3_access, "encode_query", lambda query: encode_query({**query, "max-keys": "3"}))
        address = f"s3://{bucket}/prod"
        async with rig.run_source(address=address) as old:
            expired = s3.call("list_objects_v2", Bucket=bucket)["Contents"]
            old.clock.advance(20)
            await old.take_snapshot()
            for entry in expired:  # as retention does, which causes no warning
                s3.call("delete_object", Bucket=bucket, Key=entry["Key"])
            for name in "abc":
                await old.put(name, SECRET)
                await old.archive()
        assert (await rig.recover(source=address))["warnings"] == []
        keys = [entry["Key"] for entry in s3.call("list_objects_v2", Bucket=bucket)["Contents"]]
        segments = sorted(key for key in keys if f"/{SEGMENTS}" in key)
        for operation, hidden in (("delete_object", segments[-2:]), ("put_object", keys), ("delete_object", keys)):
            for key in hidden:
                s3.call(operation, Bucket=bucket, Key=key)
            [warning] = (await rig.recover(source=address))["warnings"]
            assert "read from their original versions" in warning
            async with rig.run_recovered(old) as new:
                assert await new.get("c") == SECRET
        listing = await asyncio.to_thread(list_backups, address, "")
        assert (len(listing["backups"]), len(listing["warnings"])) == (1, 1)


@pytest.mark.parametrize("kind", ["postgres", "mariadb"])
async def test_cluster_is_recovered_into_an_empty_database(rig, request, kind):
    async with rig.run_source() as old:
        await old.put("a", SECRET)
        await old.archive()
    storage = format_stanza(request.getfixturevalue(kind).url, f"recovery_{uuid4().hex}")
    await rig.recover(storage=storage)
    assert (await rig.command("-yes", storage=storage))[0] == 1
    destination = f'storage_destination "raft" {{\npath = "{rig.data}"\nnode_id = "new"\n}}'
    (config := rig.folder / "migrate.hcl").write_text(
        f'storage_source {storage}\n{destination}\ncluster_addr = "https://127.0.0.1:2"'
    )
    assert (await asyncio.to_thread(run_cli, ["operator", "migrate", f"-config={config}"], {}))[0] == 0
    async with rig.run_recovered(old) as new:
        assert await new.get("a") == SECRET


async def test_later_database_user_is_dropped_at_activation_and_a_rotated_password_is_named(rig, postgres):
    host, port = postgres.address.split(":")
    session = psycopg2.connect(host=host, port=port, dbname="app", user=ADMIN, password=ADMIN_PASSWORD)
    session.autocommit = True

    def has_user(name):
        cursor.execute("SELECT 1 FROM pg_roles WHERE rolname = %s", (name,))
        return bool(cursor.fetchall())

    with closing(session), session.cursor() as cursor:
        async with rig.run_source() as old:
            write = partial(old.request, "update")
            await write("sys/mounts/database", type="database")
            url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable"
            login = {"username": ADMIN, "password": ADMIN_PASSWORD, "allowed_roles": "*"}
            await write("database/config/pg", plugin_name="postgresql-database-plugin", connection_url=url, **login)
            await write("database/roles/r", db_name="pg", creation_statements='CREATE ROLE "{{name}}"')
            for name in ("rotated", "unchanged"):
                cursor.execute(f"CREATE ROLE {(user := f'{name}_{uuid4().hex}')} LOGIN")
                await write(f"database/static-roles/{name}", db_name="pg", username=user, rotation_period="24h")
            earlier = (await old.request("read", "database/creds/r")).data["username"]
            index = await old.put("a")
            later = (await old.request("read", "database/creds/r")).data["username"]
            await write("database/rotate-role/rotated")
            await write("database/static-roles/unchanged", rotation_period="48h")
            await old.archive()
        report = await rig.recover(f"-to-index={index}", "-only-revocations")  # otherwise the password stays
        assert report["rotated_credentials"] == [{"path": "database/static-roles/rotated"}]
        async with rig.run_recovered(old) as new:
            assert has_user(later)
            await new.request("update", "sys/takeover/activate")
            await wait_until(lambda: not has_user(later))
            assert has_user(earlier)
