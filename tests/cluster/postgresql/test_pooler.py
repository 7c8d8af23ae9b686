"""A real PgBouncer on each of two hosts. At every login, it repeats the role that its server had at the first."""

import asyncio
from contextlib import ExitStack
from types import SimpleNamespace

import asyncpg
import pytest
from cluster.database.conftest import DatabaseHarness, write
from node.engines.database.conftest import connect, running_harness
from support.servers.databases.base import run
from support.servers.databases.pgbouncer import running_pgbouncer
from support.servers.databases.postgres import running_postgres
from support.servers.databases.standby import Standby, running_standby

pytestmark = pytest.mark.integration


@pytest.fixture
async def hosts():
    """Yield two poolers, which saw each server in the role that the other has now."""
    with ExitStack() as closing:
        former = closing.enter_context(running_postgres())
        current = closing.enter_context(running_standby(former))
        poolers = [closing.enter_context(running_pgbouncer(server)) for server in (former, current)]
        for pooler in poolers:
            await (await asyncpg.connect(pooler.url)).close()
        former.stop()
        current.promote()
        run(["touch", former.home / "data" / "standby.signal"])
        replica = Standby(former._server, former.home, {"port": str(former.port)})
        replica.start()
        closing.callback(replica.stop)
        address = ",".join(pooler.address for pooler in poolers)
        yield SimpleNamespace(address=address, url=poolers[0].url.replace(poolers[0].address, address))
        await asyncio.sleep(0)  # let the transports close


async def test_storage_finds_the_primary_after_a_switchover(hosts, tmp_path):
    nodes = DatabaseHarness(tmp_path, hosts.url)
    try:
        await nodes.start("a")
        leader = await nodes.leader()
        assert await leader.log.propose(write("k", b"v")) <= await leader.log.read_index()
    finally:
        await nodes.close()


async def test_database_engine_finds_the_primary_after_a_switchover(hosts):
    async with running_harness() as node:
        await connect(node, hosts.address)
        assert (await node.request("read", "database/creds/readonly")).data["username"]
