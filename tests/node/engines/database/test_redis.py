"""The Redis plugin's protocol and settings. `tests/interop/test_database_redis.py` tests it against real servers."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node

from strongroom_node.engines.database.plugins.redis import Redis, RedisSession
from strongroom_node.engines.database.plugins.resp import RedisConnection, RedisError
from strongroom_node.sdk.errors import RequestError, SystemUnreachable

CONNECTION = {
    "plugin_name": "redis-database-plugin",
    "host": "127.0.0.1",
    "port": 1,
    "username": "root",
    "password": "secret",
    "verify_connection": False,
}


async def execute(reply, *arguments):
    reader, sent = asyncio.StreamReader(), []
    reader.feed_data(reply)
    reader.feed_eof()
    writer = SimpleNamespace(write=sent.append, is_closing=lambda: False)
    return await RedisConnection(reader, writer).execute(*arguments), sent


async def test_resp_encoding_preserves_line_breaks_in_arguments_and_replies():
    reply, sent = await execute(b"*4\r\n+OK\r\n:7\r\n$-1\r\n*1\r\n$3\r\na\r\n\r\n", "GET", "é\r\nX")
    assert reply == ["OK", 7, None, ["a\r\n"]]
    assert sent == [b"*2\r\n$3\r\nGET\r\n$5\r\n\xc3\xa9\r\nX\r\n"]
    with pytest.raises(RedisError) as error:
        await execute(b"-NOPERM no\r\n", "PING")
    assert error.value.code == "NOPERM"


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n", "not valid RESP"),
        (b"$x\r\n", "not valid RESP"),
        (b"*1\r\n" * 20, "not valid RESP"),
        (b"$99999999999\r\n", "too large"),
        (b"$5\r\nab", "closed"),
    ],
)
async def test_malformed_oversized_or_truncated_reply_raises_system_unreachable(reply, reason):
    with pytest.raises(SystemUnreachable, match=reason):
        await execute(reply, "PING")


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/mounts/database", type="database")
        yield running


@pytest.mark.parametrize(
    ("field", "value"),
    [("host", ""), ("host", "/run/redis"), ("port", 0), ("username", ""), ("tls", "maybe"), ("connection_url", "x")],
)
async def test_invalid_setting_is_rejected_with_the_field_name(node, field, value):
    assert field in str(await node.expect_error("update", "database/config/cache", **{**CONNECTION, field: value}))


async def test_config_read_returns_the_address_without_the_password(node):
    await node.request("update", "database/config/cache", **CONNECTION)
    details = (await node.request("read", "database/config/cache")).data["connection_details"]
    assert details.items() >= {"host": "127.0.0.1", "port": 1, "tls": False, "insecure_tls": False}.items()
    assert "secret" not in str(details)


async def test_settings_that_a_plugin_ignores_give_a_warning(node):
    await node.request("update", "database/config/cache", allowed_roles="*", **CONNECTION)
    role = {"db_name": "cache", "creation_statements": '["+get"]', "revocation_statements": '["off"]'}
    response = await node.request("update", "database/roles/app", **role)
    assert response.warnings == ["redis-database-plugin ignores revocation_statements"]
    mysql = {"plugin_name": "mysql-database-plugin", "connection_url": "tcp(127.0.0.1:1)/", "tls": "skip-verify"}
    response = await node.request("update", "database/config/my", verify_connection=False, **mysql)
    assert "ignores tls" in response.warnings[0]


@pytest.mark.guarantee(label="G55")
@pytest.mark.parametrize(
    "change",
    [
        {"host": "localhost"},
        {"port": 2},
        {"plugin_name": "mysql-database-plugin", "connection_url": "{{username}}:{{password}}@tcp(127.0.0.1:1)/"},
    ],
    ids=["host", "port", "plugin"],
)
async def test_changing_the_server_requires_the_password_again(node, change):
    await node.request("update", "database/config/cache", hide_root="port" in change, **CONNECTION)
    await node.request("update", "database/config/cache", allowed_roles="*", verify_connection=False)
    if "port" not in change:  # only hide_root pins the port
        for port in (3, 1):
            await node.request("update", "database/config/cache", verify_connection=False, port=port)
    error = await node.expect_error("update", "database/config/cache", verify_connection=False, **change)
    assert "provide the password again" in str(error)
    await node.request("update", "database/config/cache", verify_connection=False, password="secret", **change)


class FakeRedis:
    """A connection to a server with users in memory and in its ACL file."""

    def __init__(self):
        self.users, self.saved_users, self.save_error = set(), set(), ""
        self.ping_error = ""

    async def execute(self, *arguments):
        match arguments:
            case ["PING"] if self.ping_error:
                raise RedisError(self.ping_error)
            case "ACL", "GETUSER", name:
                return [] if name in self.users else None
            case "ACL", "SETUSER", name, *_:
                self.users.add(name)
            case "ACL", "DELUSER", *names:
                self.users.difference_update(names)
            case "ACL", "SAVE":
                if self.save_error:
                    raise RedisError(self.save_error)
                self.saved_users = set(self.users)
        return "OK"

    def close(self):
        pass


@pytest.fixture
async def redis(node, monkeypatch):
    server = FakeRedis()

    async def connect(*_arguments):
        return RedisSession(server)

    monkeypatch.setattr(Redis, "connect", connect)
    await node.request("update", "database/config/cache", allowed_roles="*", **CONNECTION)
    await node.request("update", "database/roles/app", db_name="cache", default_ttl=60)
    return server


async def test_a_revocation_is_retried_until_the_acl_file_is_saved(node, redis):
    lease_id = (await node.request("read", "database/creds/app")).secret.lease_id
    redis.save_error = "ERR There was an error trying to save the ACLs."
    with pytest.raises(RequestError, match="ACL SAVE failed"):
        await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert (len(redis.users), len(redis.saved_users)) == (0, 1)
    redis.save_error = ""
    node.time += 70
    await revoke_all_due(node.core.components.expiration)
    assert not redis.saved_users
    await node.expect_error("update", "sys/leases/lookup", lease_id=lease_id)


@pytest.mark.parametrize("reply", ["ERR This Redis instance is not configured to use an ACL file.", "NOPERM no"])
async def test_revocation_succeeds_if_acl_save_is_not_configured_or_permitted(node, redis, reply):
    redis.save_error = reply
    lease_id = (await node.request("read", "database/creds/app")).secret.lease_id
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not redis.users


async def test_user_is_created_on_a_replica_that_reports_masterdown(node, redis):
    redis.ping_error = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
    assert {(await node.request("read", "database/creds/app")).data["username"]} == redis.users
