"""Database storage drill: the size of the tables relative to the store, under sustained writes."""

import asyncio
import json
from collections.abc import Iterator

import asyncpg
from drills.load import MOUNT
from drills.stage import Drill
from support.harness.clusters.cluster import Cluster, Node
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres

from benchmarks.macro import generator

WRITES = 1000  # per unit of `--times`
CONNECTIONS = 64
POLL_INTERVAL_SECONDS = 2.0
ROUNDS = 10
WARMUP_ROUNDS = 7
"""The peak depends on how many writes arrive during a compaction, so several compactions must have run."""

VALUE_BYTES = 500
LARGE_VALUE_BYTES = 5000
"""With these values, even a slow machine compacts the log more often than autovacuum runs."""

SHARE_MAX = 3.0  # as the manual states
GROWTH_MAX = 1.1
STORE_BYTES_MIN = 100 << 20
"""The ratios are checked from this size on. A smaller store is dominated by the retained part of the log."""

TABLES = (
    "SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class"
    " WHERE relkind = 'r' AND relname LIKE 'vault_kv_store_%'"
)


def build_requests(cluster: Cluster, count: int, value_bytes: int) -> Iterator[bytes]:
    """Yield a write request for each of `count` secrets."""
    for number in range(count):
        body = json.dumps({"value": f"{number:0{value_bytes}d}"})
        head = f"POST /v1/{MOUNT}/load/{number:07d} HTTP/1.1\r\nHost: n\r\nX-Vault-Token: {cluster.token}\r\n"
        yield f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def measure_store(node: Node) -> int:
    """Return the size of a node's local store on disk."""
    (file,) = (node.folder / "data").rglob("store/data.mdb")
    return file.stat().st_blocks * 512


async def measure_tables(database: Postgres | MySQLServer) -> int:
    """Return the size of the storage's tables on disk."""
    if isinstance(database, MySQLServer):
        return sum(file.stat().st_size for file in (database.home / "data" / "vault").glob("*.ibd"))
    connection = await asyncpg.connect(database.url)
    try:
        return await connection.fetchval(TABLES)
    finally:
        await connection.close()


async def grow(drill: Drill, value_bytes: int = VALUE_BYTES) -> None:
    """Create secrets, then overwrite each of them nine times. The tables must stop growing."""
    cluster, count = drill.cluster, drill.times * WRITES // ROUNDS
    assert drill.database is not None, "this drill needs a database storage"
    leader = await drill.leader()
    cluster.root(leader, "POST", f"sys/mounts/{MOUNT}", {"type": "kv"})
    peaks = []
    for number in range(ROUNDS):
        send = asyncio.to_thread(
            generator.send_all, leader.host, leader.port, build_requests(cluster, count, value_bytes), CONNECTIONS
        )
        sending, peak = asyncio.ensure_future(send), 0
        while not sending.done():
            await asyncio.wait([sending], timeout=POLL_INTERVAL_SECONDS)
            peak = max(peak, await measure_tables(drill.database))
        if sending.result().bad:
            raise AssertionError(f"not every write was acknowledged: {sending.result().bad}")
        peaks.append(peak)
        drill.log(f"{number + 1}/{ROUNDS}: tables at most {peak >> 20} MiB, store {measure_store(leader) >> 20} MiB")
    share = max(peaks) / measure_store(leader)
    drill.report.figures |= {
        "writes": ROUNDS * count,
        "store MiB": measure_store(leader) >> 20,
        "tables MiB at most": max(peaks) >> 20,
        "share": f"{share:.1f}",
    }
    is_growing = max(peaks[WARMUP_ROUNDS:]) > GROWTH_MAX * max(peaks[:WARMUP_ROUNDS])
    if measure_store(leader) >= STORE_BYTES_MIN and (share >= SHARE_MAX or is_growing):
        raise AssertionError(f"the tables take {share:.1f} times the store, or still grow: {peaks}")
