"""The MySQL storage with a slow disk, with semisynchronous replication, and on clusters that cannot fence a leader."""

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from cluster.database.conftest import DatabaseHarness, write
from structlog.testing import capture_logs
from support.harness.polling import wait_until
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.mysql import running_mysql
from support.servers.databases.mysql_server import MySQLServer
from support.servers.debian import package
from support.servers.server import free_port

from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.interop

SERVERS = {"mysql": running_mysql, "mariadb": running_mariadb}


@pytest.mark.parametrize("kind", SERVERS)
async def test_no_node_applies_an_entry_that_is_visible_but_not_durable(tmp_path, monkeypatch, kind):
    with SERVERS[kind]("--innodb-flush-log-at-trx-commit=1", "--innodb-flush-method=fsync") as server:
        library, hold = server.home / "held_fsync.so", server.home / "hold"
        source = Path(__file__).with_name("held_fsync.c")
        subprocess.run(["cc", "-std=c23", "-shared", "-fPIC", "-o", library, source], check=True)
        server.stop()
        with monkeypatch.context() as patch:
            patch.setenv("LD_PRELOAD", str(library))
            patch.setenv("HOLD_FSYNC", str(hold))
            server.start()
        nodes = DatabaseHarness(tmp_path, server.url)
        try:
            await nodes.start("a")
            leader = await nodes.leader()
            standby = await nodes.start("b", campaigns=False)
            # A renewal would be held first, so this write makes sure that the next one needs none.
            before = await leader.log.propose(write("before", b"v"))
            monkeypatch.setattr("strongroom_cluster.mysql.session.RENEW_INTERVAL_SECONDS", 3600)
            hold.touch()
            writing = leader.log.propose(write("k", b"v"))
            await wait_until(
                lambda: server.sql(nodes.translate_for_mysql("SELECT max(index) FROM {log}"))[0][0] > before
            )
            with pytest.raises(ProposalRejected):
                await standby.log.read_index()
            assert [store.backend.get(b"k") for store in (leader, standby)] == [None, None]
            hold.unlink()
            await asyncio.gather(writing, return_exceptions=True)
            await wait_until(lambda: standby.backend.get(b"k") is not None)
        finally:
            hold.unlink(missing_ok=True)
            await nodes.close()


@contextmanager
def running_semisync_pair(kind: str) -> Iterator[tuple[MySQLServer, MySQLServer, str]]:
    """Yield a primary, its replica, and the prefix of the primary's variables."""
    source, replica = ("source", "replica") if kind == "mysql" else ("master", "slave")
    plugins = ["--plugin-load-add=semisync_source.so;semisync_replica.so"] if kind == "mysql" else []
    durable = ["--log-bin=binlog", "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1"]
    with (
        SERVERS[kind]("--server-id=1", *plugins, *durable) as primary,
        SERVERS[kind]("--server-id=2", *plugins, f"--rpl-semi-sync-{replica}-enabled=ON") as secondary,
    ):
        login = {"HOST": "'127.0.0.1'", "PORT": primary.port, "USER": f"'{ADMIN}'", "PASSWORD": f"'{ADMIN_PASSWORD}'"}
        settings = ", ".join(f"{source}_{name} = {value}" for name, value in login.items())
        primary.sql(f"SET GLOBAL rpl_semi_sync_{source}_enabled = ON")
        secondary.sql(
            f"CHANGE {'REPLICATION SOURCE' if kind == 'mysql' else 'MASTER'} TO {settings}", "START REPLICA"
        )  # fmt: skip
        try:
            yield primary, secondary, f"rpl_semi_sync_{source}"
        finally:
            primary.crash()  # its commits may wait forever


@pytest.mark.parametrize("kind", SERVERS)
async def test_semisynchronous_primary_without_its_replica_serves_no_request(tmp_path, kind):
    with running_semisync_pair(kind) as (primary, replica, prefix):
        nodes = DatabaseHarness(tmp_path, primary.url)
        try:
            with capture_logs() as logs:
                await nodes.start("a")
            (warning,) = [log["event"] for log in logs if log["log_level"] == "warning"]
            assert f"{prefix}_timeout = 10000" in warning
            primary.sql(f"SET GLOBAL {prefix}_timeout = 4294967295")
            leader = await nodes.leader()
            standby = await nodes.start("b", campaigns=False)
            index = await leader.log.propose(write("k", b"acknowledged"))
            assert await standby.log.read_index() >= index
            await wait_until(
                lambda: replica.sql(nodes.translate_for_mysql("SELECT max(index) FROM {log}")) == [(index,)]
            )
            replica.sql("STOP REPLICA")  # as before its promotion
            lost = leader.log.propose(write("k", b"lost"))
            results = await asyncio.gather(leader.log.read_index(), standby.log.read_index(), return_exceptions=True)
            assert [type(result) for result in results] == [ProposalRejected] * 2
            with pytest.raises((ProposalTimedOut, ProposalRejected)):
                await lost
            assert {store.backend.get(b"k")[9:] for store in (leader, standby)} == {b"acknowledged"}
            # The address now leads to the promoted replica, whose log continues the nodes' copies.
            await nodes.close()
            nodes.url = nodes.url.replace(primary.address, replica.address)
            await nodes.start("b")
            assert await (await nodes.leader()).log.propose(write("k", b"new")) > index
            assert not nodes.failures
        finally:
            await nodes.close()


@pytest.mark.parametrize("kind", SERVERS)
async def test_read_is_rejected_once_an_idle_primary_turns_semisynchronous_without_a_replica(
    tmp_path, kind, monkeypatch
):
    monkeypatch.setattr("strongroom_cluster.mysql.connection.PROFILE_CACHE_TTL_SECONDS", 0)
    with running_semisync_pair(kind) as (primary, replica, prefix):
        nodes = DatabaseHarness(tmp_path, primary.url)
        primary.sql(f"SET GLOBAL {prefix}_enabled = OFF, {prefix}_timeout = 4294967295")
        try:
            standby = await nodes.start("a", campaigns=False)
            replica.sql("STOP REPLICA")
            await standby.log.read_index()
            primary.sql(f"SET GLOBAL {prefix}_enabled = ON")  # sessions that are open must notice
            with pytest.raises(ProposalRejected):
                await standby.log.read_index()
        finally:
            await nodes.close()


async def test_galera_is_rejected(tmp_path):
    options = (
        "--wsrep-on=ON",
        f"--wsrep-provider={package('mariadb').path('/usr/lib/galera/libgalera_smm.so')}",
        f"--wsrep-provider-options=gcache.size=8M;gmcast.listen_addr=tcp://127.0.0.1:{free_port()}",
        "--wsrep-cluster-address=gcomm://",
        "--wsrep-node-address=127.0.0.1",
        "--binlog-format=ROW",
    )
    with running_mariadb(*options) as server:
        await wait_until(lambda: server.sql("SHOW STATUS LIKE 'wsrep_ready'")[0][1] == "ON")
        with pytest.raises(StorageError, match="wsrep_on = ON"):
            await DatabaseHarness(tmp_path, server.url).start("a")


async def test_a_multi_primary_group_is_rejected(tmp_path):
    options = (
        "--plugin-load-add=group_replication.so",
        "--group-replication-start-on-boot=OFF",
        "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
        "--group-replication-single-primary-mode=OFF",
    )
    with running_mysql(*options) as server, pytest.raises(StorageError, match="group_replication_single_primary_mode"):
        await DatabaseHarness(tmp_path, server.url).start("a")
