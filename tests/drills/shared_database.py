"""Drills of a database that all nodes share: its sessions cut, the server restarted, a standby in its place."""

import asyncio
import time

import asyncpg
from drills.growth import grow
from drills.load import loaded
from drills.stage import REST_SECONDS, Drill, Plan
from support.harness.clusters.database_cluster import DatabaseCluster
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres
from support.servers.databases.standby import Standby, standby_of

STANDBYS: dict[int, Standby] = {}
"""By the port of their primary."""


async def terminate_sessions(database: Postgres | MySQLServer) -> int:
    """Terminate the sessions of all nodes, and return their number."""
    if isinstance(database, MySQLServer):
        return await asyncio.to_thread(database.cut_sessions)
    connection = await asyncpg.connect(database.url)
    try:
        return await connection.fetchval(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name LIKE 'strongroom%'"
        )
    finally:
        await connection.close()


async def cut_sessions(drill: Drill) -> None:
    """All sessions of all nodes are ended at once under load. No write may have an unknown fate."""
    gaps = []
    async with loaded(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            began = time.monotonic()
            cut = await terminate_sessions(database_of(drill))
            gaps.append(await drill.first_write(load, began))
            drill.say(f"{number + 1}/{drill.times}: {cut} sessions, {gaps[-1] * 1000:.0f} ms")
    drill.report.gaps("cut to acknowledged write", gaps)
    drill.report.clients(load)
    if drill.report.figures["writes unknown"]:
        raise AssertionError("writes are unknown though the database answered all the time")


async def restart_database(drill: Drill) -> None:
    """The database crashes under load and is started again."""
    gaps = []
    async with loaded(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            began = time.monotonic()
            await asyncio.to_thread(database_of(drill).crash)
            await asyncio.to_thread(database_of(drill).start)
            gaps.append(await drill.first_write(load, began))
            drill.say(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    drill.report.gaps("crash to acknowledged write", gaps)
    drill.report.clients(load)


async def wipe_all(drill: Drill) -> None:
    """Kill all nodes under load, delete their directories, and start them again."""
    gaps = []
    async with loaded(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            for node in drill.cluster:
                drill.cluster.kill(node)
                drill.cluster.wipe(node)
            began = time.monotonic()
            await drill.start(*drill.cluster)
            gaps.append(await drill.first_write(load, began))
            drill.say(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    drill.report.gaps("start to acknowledged write", gaps)
    drill.report.clients(load)


def prepare_standby(drill: Drill) -> None:
    """Give the database a standby that confirms every commit, and the nodes the addresses of both."""
    assert isinstance(drill.cluster, DatabaseCluster)
    standby = drill.closing.enter_context(standby_of(database_of(drill)))
    STANDBYS[database_of(drill).port] = standby
    drill.cluster.url = drill.cluster.url.replace(
        database_of(drill).address, f"{database_of(drill).address},{standby.address}"
    )


async def promote_standby(drill: Drill) -> None:
    """The only synchronous standby is promoted under load, while the old primary goes on running."""
    standby = STANDBYS[database_of(drill).port]
    async with loaded(drill.cluster) as load:
        await asyncio.sleep(3 * REST_SECONDS)
        await asyncio.to_thread(standby.promote)
        began = time.monotonic()
        gap = await drill.first_write(load, began)
        drill.say(f"{gap * 1000:.0f} ms")
        await asyncio.sleep(5 * REST_SECONDS)
    drill.report.gaps("promotion to acknowledged write", [gap])
    drill.report.clients(load)


def database_of(drill: Drill) -> Postgres | MySQLServer:
    assert drill.database is not None, "this drill needs a database storage"
    return drill.database


DATABASE_DRILLS = {
    "cut-sessions": Plan(cut_sessions, 50, 3),
    "restart-database": Plan(restart_database, 5, 1),
    "wipe-all": Plan(wipe_all, 5, 1),
    "promote-standby": Plan(promote_standby, 1, 0, prepare_standby),
    "grow": Plan(grow, 1000, 0),
}
_ON_DATABASES = set(DATABASE_DRILLS) | {
    "kill-leader", "kill-follower", "kill-all", "pause-leader", "step-down", "rolling-restart", "crowd", "compare-and-set", "snapshot-restore",
    "stall-loops", "hang-leader",
}  # fmt: skip


def list_possible_drills(database: str) -> set[str]:
    """Return the drills for a database. Only PostgreSQL's connection string can name a second server."""
    return _ON_DATABASES if database == "postgresql" else _ON_DATABASES - {"promote-standby"}
