import asyncio

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.database import ENGINE
from strongroom_node.engines.database.plugins.postgresql import PostgreSQLSession
from strongroom_node.engines.database.records import CONFIGS, Config, build_user_key
from strongroom_node.expiration.intents import LeaseIntent
from strongroom_node.sdk.errors import Unavailable


async def test_sql_transaction_begins_concurrently_with_storing_the_lease_intent(node, monkeypatch):
    """Running the two in sequence would add a round trip to each request."""
    session_started = asyncio.Event()
    begin_session, begin_intent = PostgreSQLSession.begin, LeaseIntent.begin

    async def begin(session):
        session_started.set()
        return await begin_session(session)

    async def store(intent, write):
        async with asyncio.timeout(60):
            await session_started.wait()
        await begin_intent(intent, write)

    monkeypatch.setattr(PostgreSQLSession, "begin", begin)
    monkeypatch.setattr(LeaseIntent, "begin", store)
    response = await node.request("read", "database/creds/readonly")
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


@pytest.mark.parametrize("delay", [0.0, 0.05])
async def test_write_ahead_lease_intent_is_discarded_if_the_sql_transaction_cannot_begin(node, monkeypatch, delay):
    begin = LeaseIntent.begin

    async def store(intent, write):
        await asyncio.sleep(delay)
        await begin(intent, write)

    async def fail(_session):
        raise Unavailable("busy")

    response = await node.request("read", "database/creds/readonly")
    leases = node.core.components.expiration._index.view.count("id")
    with monkeypatch.context() as patched:
        patched.setattr(LeaseIntent, "begin", store)
        patched.setattr(PostgreSQLSession, "begin", fail)
        assert "busy" in str(await node.expect_error("read", "database/creds/readonly"))
    assert node.core.components.expiration._index.view.count("id") == leases
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_unparsable_stored_url_can_be_replaced():
    clock = FakeClock()
    store = await open_memory(clock)
    mounted = Mounted(store, ENGINE, build_mount("database"), clock)
    config = {"plugin_name": "mysql-database-plugin", "connection_url": "root@/app", "verify_connection": False}
    with mounted.view.transaction() as tx:
        CONFIGS.put(tx, "my", None, Config(plugin_name="mysql-database-plugin", connection_url="?"))
        tx.put(build_user_key("my", "somebody"), b"lease")
    await tx.commit()
    await mounted.request("update", "config/my", config)
    assert CONFIGS.get(mounted.view, "my").connection_url == "root@/app"
    await store.close()
