"""The database engine against real Redis and Valkey servers, over TLS and as an unprivileged user."""

import socket
from dataclasses import replace

import pytest
import trustme
from support.fakes.scripted_auth import log_in, mount_scripted
from support.harness.manual import PROJECT, read_steps, run_on_dev_server
from support.harness.node import running_node
from support.servers.databases.redis import running_redis

from strongroom_node.engines.database.plugins.redis import Redis as RedisPlugin
from strongroom_node.engines.database.plugins.resp import RedisConnection, RedisError
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable

pytestmark = pytest.mark.interop


@pytest.fixture(params=["redis", "valkey"])
def redis(request):
    with running_redis(request.param) as server:
        yield server


async def configure(node, redis):
    await node.request("update", "sys/mounts/database", type="database")
    await node.request("update", "database/config/cache", allowed_roles="*", **redis.connection)
    await write_role(node, '["~orders:*", "+get", "+set"]')


async def write_role(node, rules, **more):
    return await node.request("update", "database/roles/app", db_name="cache", creation_statements=rules, **more)


async def revoke_all(node):
    await node.request("update", "sys/leases/revoke-prefix/database/creds", sync=True)


@pytest.fixture
async def node(redis, monkeypatch):
    monkeypatch.setattr(RedisPlugin, "statement_seconds", 0)  # revoking an unfinished user waits this long
    async with running_node() as running:
        await configure(running, redis)
        yield running


async def test_redis_user_has_exactly_the_acl_rules_of_its_role_until_its_lease_is_revoked(node, redis):
    lease = await node.request("read", "database/creds/app")
    assert lease.data["username"].startswith("V_TOKEN_APP_")
    assert await redis.execute("SET", "orders:1", "x", **lease.data) == "OK"
    for command in (("GET", "other"), ("DEL", "orders:1"), ("ACL", "USERS")):
        with pytest.raises(RedisError, match="NOPERM"):
            await redis.execute(*command, **lease.data)
    await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id)
    redis.stop()
    redis.start()
    assert await redis.execute("GET", "orders:1", **lease.data) is None
    await revoke_all(node)
    redis.stop()
    redis.start()
    assert await redis.list_added_users() == []


async def test_role_without_acl_rules_creates_read_only_users(node, redis):
    await write_role(node, "")
    account = (await node.request("read", "database/creds/app")).data
    assert await redis.execute("GET", "any", **account) is None
    with pytest.raises(RedisError, match="NOPERM"):
        await redis.execute("SET", "any", "x", **account)


async def test_acl_rule_cannot_remove_the_password(node, redis):
    await write_role(node, '["reset", "nopass", "~*", "+get"]')
    account = (await node.request("read", "database/creds/app")).data
    assert await redis.execute("GET", "any", **account) is None
    with pytest.raises(RedisError, match="WRONGPASS"):
        await redis.execute("GET", "any", username=account["username"], password="other")


async def test_wildcard_in_the_callers_display_name_is_literal_in_an_acl_key_pattern(node, redis):
    await node.request("update", "database/config/cache", username_template="{{ .DisplayName }}")
    await write_role(node, '["~{{name}}:*", "+get"]')
    await mount_scripted(node, "s")
    await node.policy("app", 'path "database/creds/app" { capabilities = ["read"] }')
    caller = await log_in(node, "s", alias="a", display_name="*", token={"policies": ["app"]})
    account = (await node.request("read", "database/creds/app", caller.client_token)).data
    assert await redis.execute("GET", "s-*:key", **account) is None
    with pytest.raises(RedisError, match="NOPERM"):
        await redis.execute("GET", "s-other:key", **account)
    caller = await log_in(node, "s", alias="b", display_name="x +@all", token={"policies": ["app"]})
    assert isinstance(await node.expect_error("read", "database/creds/app", caller.client_token), BadRequest)
    assert await redis.list_added_users() == ["s-*"]


async def test_invalid_acl_rule_or_existing_username_creates_no_user(node, redis):
    await write_role(node, '["+nosuchcommand"]')
    assert "+nosuchcommand" in str(await node.expect_error("read", "database/creds/app"))
    await redis.execute("ACL", "SETUSER", "taken", "on", ">own", "+ping")
    await node.request("update", "database/config/cache", username_template="taken")
    assert "already exists" in str(await node.expect_error("read", "database/creds/app"))
    await revoke_all(node)
    assert await redis.list_added_users() == ["taken"]
    assert await redis.execute("PING", username="taken", password="own") == "PONG"


async def test_a_static_role_keeps_the_users_acl_rules_and_creates_no_user(node, redis):
    role = {"db_name": "cache", "username": "app", "rotation_period": "1h"}
    assert "does not exist" in str(await node.expect_error("update", "database/static-roles/fixed", **role))
    assert await redis.list_added_users() == []
    await redis.execute("ACL", "SETUSER", "app", "on", ">first", "~*", "+get")
    assert await node.request("update", "database/static-roles/fixed", **role) is None
    password = (await node.request("read", "database/static-creds/fixed")).data["password"]
    assert await redis.execute("GET", "any", username="app", password=password) is None
    with pytest.raises(RedisError, match="WRONGPASS"):
        await redis.execute("GET", "any", username="app", password="first")


class Interruption:
    """Fails the nth command of the engine, before or after Redis has run it."""

    def __init__(self, monkeypatch, number, is_after):
        self.left, self.sent = number, []
        execute = RedisConnection.execute

        async def interrupted(connection, *words):
            self.left -= 1
            self.sent.append(words)
            if self.left:
                return await execute(connection, *words)
            if is_after:
                await execute(connection, *words)
            raise ConnectionResetError

        monkeypatch.setattr(RedisConnection, "execute", interrupted)


async def interrupt_each_command(node, monkeypatch, *request):
    """Yield after each interrupted run of a request, until a run has too few commands to be interrupted."""
    for number in range(1, 20):
        for is_after in (False, True):
            await node.request("update", "database/reset/cache")
            with monkeypatch.context() as patched:
                interruption = Interruption(patched, number, is_after)
                try:
                    await node.request(*request)
                except SystemUnreachable, BadRequest:
                    assert interruption.left <= 0
            assert not any(word.startswith(">") for words in interruption.sent for word in words)
            if interruption.left > 0:
                assert number > 4
                return
            yield


async def test_an_interrupted_creation_leaves_no_user(node, redis, monkeypatch):
    async for _ in interrupt_each_command(node, monkeypatch, "read", "database/creds/app"):
        node.time += 61
        await revoke_all(node)
        assert await redis.list_added_users() == []


@pytest.mark.parametrize("redis", ["redis"], indirect=True)
async def test_the_engine_works_after_an_interrupted_root_rotation_and_a_restart(node, redis, monkeypatch):
    async for _ in interrupt_each_command(node, monkeypatch, "update", "database/rotate-root/cache"):
        redis.stop()
        redis.start()
        await node.request("update", "database/reset/cache")
        await node.request("read", "database/creds/app")
        await node.request("update", "database/rotate-root/cache")
    with pytest.raises(RedisError, match="WRONGPASS"):
        await redis.execute("PING", username="strongroom", password="initial")


async def test_a_rotation_warns_if_a_restart_would_undo_it():
    with running_redis(has_acl_file=False) as redis:
        async with running_node() as node:
            await configure(node, redis)
            (warning,) = (await node.request("update", "database/rotate-root/cache")).warnings
            assert "no aclfile" in warning
            await node.request("read", "database/creds/app")


async def test_revocation_succeeds_without_permission_for_acl_save(node, redis):
    await redis.execute("ACL", "SETUSER", "strongroom", "-acl|save")
    await node.request("read", "database/creds/app")
    await revoke_all(node)
    assert await redis.list_added_users() == []


async def test_a_lease_is_revoked_once_redis_is_reachable_again(node, redis):
    await node.request("read", "database/creds/app")
    redis.stop()
    error = await node.expect_error("read", "database/creds/app")
    assert isinstance(error, SystemUnreachable)
    assert "cache" in str(error)
    await node.expect_error("update", "sys/leases/revoke-prefix/database/creds", sync=True)
    redis.start()
    assert len(await redis.list_added_users()) == 1
    await node.request("update", "database/reset/cache")
    await revoke_all(node)
    assert await redis.list_added_users() == []


async def test_the_server_certificate_is_verified(node, redis):
    other_ca = trustme.CA().cert_pem.bytes().decode()
    assert "not trusted" in str(await node.expect_error("update", "database/config/cache", ca_cert=other_ca))
    assert "not trusted" in str(
        await node.expect_error("update", "database/config/cache", host="localhost", password="initial")
    )
    await node.request("update", "database/config/cache", ca_cert=other_ca, insecure_tls=True)
    error = await node.expect_error("update", "database/config/cache", password="marked-secret")
    assert "WRONGPASS" in str(error)
    assert "marked-secret" not in str(error)


@pytest.mark.parametrize("redis", ["redis"], indirect=True)
def test_the_manual_example_runs_as_printed(redis, tmp_path):
    (tmp_path / "redis-ca.pem").write_text(redis.ca_pem)
    (tmp_path / "redis-password").write_text("initial")
    steps = read_steps(PROJECT / "docs/reference/engines/database-redis.md")
    steps = [replace(step, commands=step.commands.replace("6379", str(redis.port))) for step in steps]
    run_on_dev_server(steps, tmp_path)


async def test_a_replica_without_its_primary_issues_and_revokes_users(node, redis):
    await redis.execute("CONFIG", "SET", "replica-serve-stale-data", "no")
    with socket.socket() as primary:
        primary.bind(("127.0.0.1", 0))
        await redis.execute("REPLICAOF", *map(str, primary.getsockname()))
        with pytest.raises(RedisError, match="MASTERDOWN"):
            await redis.execute("PING")
        assert [(await node.request("read", "database/creds/app")).data["username"]] == await redis.list_added_users()
        await revoke_all(node)
        assert await redis.list_added_users() == []
