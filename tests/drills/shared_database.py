"""Drills of a shared database storage: terminated sessions, a server restart, and a standby promotion."""

import asyncio
import time
from functools import partial

import asyncpg
from drills.growth import LARGE_VALUE_BYTES, grow
from drills.load import running_load
from drills.stage import REST_SECONDS, Drill, Plan
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres
from support.servers.databases.standby import Standby, running_standby

STANDBYS: dict[int, Standby] = {}
"""The standby servers, by the port of their primary."""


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
    """Terminate all sessions of all nodes under load. No write may have an unknown outcome."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            began = time.monotonic()
            cut = await terminate_sessions(get_database(drill))
            gaps.append(await drill.time_first_write(load, began))
            drill.log(f"{number + 1}/{drill.times}: {cut} sessions, {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("cut to acknowledged write", gaps)
    drill.report.add_client_counts(load)
    if drill.report.figures["writes unknown"]:
        raise AssertionError("writes are unknown though the database answered all the time")


async def restart_database(drill: Drill) -> None:
    """Crash and restart the database under load."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            began = time.monotonic()
            await asyncio.to_thread(get_database(drill).crash)
            await asyncio.to_thread(get_database(drill).start)
            gaps.append(await drill.time_first_write(load, began))
            drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("crash to acknowledged write", gaps)
    drill.report.add_client_counts(load)


async def wipe_all(drill: Drill) -> None:
    """Kill all nodes under load, delete their directories, and start them again."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            for node in drill.cluster:
                drill.cluster.kill(node)
                drill.cluster.wipe(node)
            began = time.monotonic()
            await drill.start(*drill.cluster)
            gaps.append(await drill.time_first_write(load, began))
            drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("start to acknowledged write", gaps)
    drill.report.add_client_counts(load)


def prepare_standby(drill: Drill) -> None:
    """Add a synchronous standby to the database, and give the nodes both addresses."""
    standby = drill.closing.enter_context(running_standby(get_database(drill)))
    STANDBYS[get_database(drill).port] = standby
    drill.cluster.storage = drill.cluster.storage.replace(
        get_database(drill).address, f"{get_database(drill).address},{standby.address}"
    )


async def promote_standby(drill: Drill) -> None:
    """Promote the only synchronous standby under load, while the old primary keeps running."""
    standby = STANDBYS[get_database(drill).port]
    async with running_load(drill.cluster) as load:
        await asyncio.sleep(3 * REST_SECONDS)
        await asyncio.to_thread(standby.promote)
        began = time.monotonic()
        gap = await drill.time_first_write(load, began)
        drill.log(f"{gap * 1000:.0f} ms")
        await asyncio.sleep(5 * REST_SECONDS)
    drill.report.add_durations("promotion to acknowledged write", [gap])
    drill.report.add_client_counts(load)


def get_database(drill: Drill) -> Postgres | MySQLServer:
    assert drill.database is not None, "this drill needs a database storage"
    return drill.database


DATABASE_DRILLS = {
    "cut-sessions": Plan(cut_sessions, 50, 3),
    "restart-database": Plan(restart_database, 5, 1),
    "wipe-all": Plan(wipe_all, 5, 1),
    "promote-standby": Plan(promote_standby, 1, 0, prepare_standby),
    "grow": Plan(grow, 2000, 0, rest=2000),
    "grow-fast": Plan(partial(grow, value_bytes=LARGE_VALUE_BYTES), 240, 0, rest=240),
}
_ON_DATABASES = set(DATABASE_DRILLS) | {
    "kill-leader", "kill-follower", "kill-all", "pause-leader", "step-down", "rolling-restart", "crowd", "compare-and-set", "snapshot-restore",
    "stall-loops", "hang-leader", "hang-disk", "slow-disk", "upgrade", "upgrade-stopped", "switchover", "disaster", "overload",
}  # fmt: skip


def list_possible_drills(database: str) -> set[str]:
    """Return the drills for a database. Only PostgreSQL's URL can name a second server, and 0.2.0 has no other."""
    return _ON_DATABASES if database == "postgresql" else _ON_DATABASES - {"promote-standby", "upgrade-stopped"}
