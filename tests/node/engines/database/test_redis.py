"""The Redis plugin's protocol and settings. `tests/interop/test_database_redis.py` tests it against real servers."""

import asyncio
from types import SimpleNamespace

import pytest
from support.node import running_node

from strongroom_node.engines.database.plugins.resp import RedisConnection, RedisError
from strongroom_node.sdk.errors import SystemUnreachable

CONNECTION = {
    "plugin_name": "redis-database-plugin",
    "host": "127.0.0.1",
    "port": 1,
    "username": "root",
    "password": "secret",
    "verify_connection": False,
}


async def execute(reply, *words):
    reader, sent = asyncio.StreamReader(), []
    reader.feed_data(reply)
    reader.feed_eof()
    writer = SimpleNamespace(write=sent.append, is_closing=lambda: False)
    return await RedisConnection(reader, writer).execute(*words), sent


async def test_words_and_replies_keep_their_line_breaks():
    reply, sent = await execute(b"*4\r\n+OK\r\n:7\r\n$-1\r\n*1\r\n$3\r\na\r\n\r\n", "GET", "é\r\nX")
    assert reply == ["OK", 7, None, ["a\r\n"]]
    assert sent == [b"*2\r\n$3\r\nGET\r\n$5\r\n\xc3\xa9\r\nX\r\n"]
    with pytest.raises(RedisError) as error:
        await execute(b"-NOPERM no\r\n", "PING")
    assert error.value.code == "NOPERM"


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n", "not in Redis's protocol"),
        (b"$x\r\n", "not in Redis's protocol"),
        (b"*1\r\n" * 20, "not in Redis's protocol"),
        (b"$99999999999\r\n", "too large"),
        (b"$5\r\nab", "closed"),
    ],
)
async def test_another_protocol_counts_as_unreachable(reply, reason):
    with pytest.raises(SystemUnreachable, match=reason):
        await execute(reply, "PING")


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.ask("update", "sys/mounts/database", type="database")
        yield running


@pytest.mark.parametrize(
    ("field", "value"),
    [("host", ""), ("host", "/run/redis"), ("port", 0), ("username", ""), ("tls", "maybe"), ("connection_url", "x")],
)
async def test_an_invalid_setting_is_named(node, field, value):
    assert field in str(await node.refusal("update", "database/config/cache", **{**CONNECTION, field: value}))


async def test_a_read_shows_the_address_without_the_password(node):
    await node.ask("update", "database/config/cache", **CONNECTION)
    details = (await node.ask("read", "database/config/cache")).data["connection_details"]
    assert details.items() >= {"host": "127.0.0.1", "port": 1, "tls": False, "insecure_tls": False}.items()
    assert "secret" not in str(details)


async def test_settings_that_a_plugin_ignores_give_a_warning(node):
    await node.ask("update", "database/config/cache", allowed_roles="*", **CONNECTION)
    role = {"db_name": "cache", "creation_statements": '["+get"]', "revocation_statements": '["off"]'}
    response = await node.ask("update", "database/roles/app", **role)
    assert response.warnings == ["redis-database-plugin ignores revocation_statements"]
    mysql = {"plugin_name": "mysql-database-plugin", "connection_url": "tcp(127.0.0.1:1)/", "tls": "skip-verify"}
    response = await node.ask("update", "database/config/my", verify_connection=False, **mysql)
    assert "ignores tls" in response.warnings[0]
