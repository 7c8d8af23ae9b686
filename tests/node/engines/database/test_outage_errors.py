"""Every database plugin reports a temporary failure as such, so that callers get 503 and revocations are retried."""

import asyncio
from types import SimpleNamespace

import pytest
from asyncpg import PostgresError
from dns import asyncresolver, exception, resolver
from pymysql import OperationalError

from strongroom_node.engines.database.plugins import mongodb, mongodb_session, mysql, postgresql, redis
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.plugins.resp import RedisError
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable, Unavailable


@pytest.mark.parametrize(
    ("record_type", "failure", "error_type"),
    [
        ("SRV", exception.Timeout, SystemUnreachable),
        ("SRV", resolver.NoNameservers, SystemUnreachable),
        ("TXT", exception.Timeout, SystemUnreachable),
        ("SRV", resolver.NXDOMAIN, SystemRejected),
    ],
)
async def test_failed_mongodb_lookup_is_an_outage_unless_the_name_is_unknown(
    monkeypatch, record_type, failure, error_type
):
    async def resolve(_name, queried_type, **_options):
        if queried_type == record_type:
            raise failure
        return [SimpleNamespace(target=SimpleNamespace(to_text=lambda **_: "a.db.localhost"), port=1)]

    monkeypatch.setattr(asyncresolver, "resolve", resolve)
    address = mongodb.PLUGIN.parse_url("mongodb+srv://cluster.db.localhost/admin").address
    with pytest.raises(error_type):
        await mongodb_session.open_session(address, "root", "password", TLSFiles())
    await asyncio.gather(*mongodb_session._closing_tasks)


@pytest.mark.parametrize("code", [1041, 1047, 1135, 1159, 1205, 1317, 3032, 3100, 4031, 9001])
def test_temporary_mysql_error_rejects_neither_the_login_nor_the_statement(code):
    assert isinstance(mysql._convert_error(OperationalError(code, "failed"), None, "root"), SystemUnreachable)
    assert isinstance(mysql._convert_error(OperationalError(code, "failed"), None, ""), Unavailable)


@pytest.mark.parametrize(("code", "username"), [("58030", ""), ("25006", ""), ("25P04", ""), ("55000", "root")])
def test_temporary_postgresql_error_is_no_rejection(code, username):
    error = PostgresError.new({"C": code, "M": "failed"})
    assert isinstance(postgresql._convert_error(error, None, username), Unavailable)


@pytest.mark.parametrize("code", ["CLUSTERDOWN", "MISCONF", "NOREPLICAS", "READONLY"])
async def test_temporary_redis_error_is_an_outage_only_for_an_acl_command(code):
    async def execute(*_command):
        raise RedisError(f"{code} failed")

    session = redis.RedisSession(SimpleNamespace(execute=execute))
    assert await session.begin()
    with pytest.raises(SystemUnreachable):
        await session.has_user("ann")
