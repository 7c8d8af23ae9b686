"""Database engine drill: every user has a lease and every lease a user, whenever a node stops."""

import asyncio
import random
import secrets
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import aiomysql
import asyncpg
from drills.load import Connection
from drills.stage import Drill
from support.harness.clusters.cluster import Cluster, Node
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DatabaseServer
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.postgres import running_postgres

CLIENTS = 8
PAUSE_SECONDS_MIN = 0.5
PAUSE_SECONDS_MAX = 8.0  # a database closes a session that is idle for 5 seconds
SETTLED_SECONDS_MAX = 240.0
POLL_INTERVAL_SECONDS = 2.0

URLS = {"pg": "postgresql://{{username}}:{{password}}@%s/app", "my": "{{username}}:{{password}}@tcp(%s)/app"}
PLUGINS = {"pg": "postgresql-database-plugin", "my": "mysql-database-plugin"}
CREATION = {
    "pg": "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; GRANT CONNECT ON DATABASE app TO \"{{name}}\"",
    "my": "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON app.* TO '{{name}}'@'%'",
}
USERS = {
    "pg": "SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'",
    "my": "SELECT user FROM mysql.user WHERE user LIKE 'v-%'",
}


@dataclass
class ClientResults:
    """The credentials and errors that the clients received."""

    held: dict[str, tuple[str, str, str]] = field(default_factory=dict)
    """The database kind, username and password, by lease ID."""
    counts: Counter[str] = field(default_factory=Counter)
    latest: float = 0.0
    """The start time of the latest successful request."""
    failed_logins: list[str] = field(default_factory=list)
    """Failed logins with credentials that were issued and not revoked."""
    is_stopping: bool = False


async def query_database(kind: str, server: DatabaseServer, user: str, password: str, statement: str) -> list[str]:
    """Run a statement in a new session, and return the first column."""
    if kind == "pg":
        session: Any = await asyncpg.connect(
            host="127.0.0.1", port=server.port, user=user, password=password, database="app", ssl=False
        )
        try:
            return [row[0] for row in await session.fetch(statement)]
        finally:
            await session.close()
    session = await aiomysql.connect(host="127.0.0.1", port=server.port, user=user, password=password, db="app")
    try:
        cursor = await session.cursor()
        await cursor.execute(statement)
        return [row[0] for row in await cursor.fetchall()]
    finally:
        await session.ensure_closed()


def prepare(cluster: Cluster, servers: dict[str, DatabaseServer]) -> None:
    """Connect a mount to both databases."""
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/database", {"type": "database"})
    for kind, server in servers.items():
        account = {"username": ADMIN, "password": ADMIN_PASSWORD, "allowed_roles": "*"}
        address = {"plugin_name": PLUGINS[kind], "connection_url": URLS[kind] % server.address}
        cluster.root(leader, "POST", f"database/config/{kind}", {**account, **address})
        role = {"db_name": kind, "creation_statements": CREATION[kind], "default_ttl": "2h"}
        cluster.root(leader, "POST", f"database/roles/{kind}", role)


async def run_client(node: Node, token: str, results: ClientResults, servers: dict[str, DatabaseServer]) -> None:
    """Request credentials, log in with them, and revoke most of them."""
    connection = Connection(node, token)
    while not results.is_stopping:
        began, kind = time.monotonic(), secrets.choice(list(servers))
        try:
            status, response_body = await connection.request("GET", f"database/creds/{kind}")
        except OSError, TimeoutError, ValueError:
            status, response_body = 0, None
        if status != 200:
            results.counts["failed"] += 1
            await asyncio.sleep(0.05)
            continue
        results.latest = max(results.latest, began)
        results.counts["created"] += 1
        secret: Any = response_body
        account = secret["data"]["username"], secret["data"]["password"]
        try:
            await query_database(kind, servers[kind], *account, "SELECT 1")
        except (asyncpg.PostgresError, aiomysql.Error) as error:
            results.failed_logins.append(f"{kind} {account[0]}: {type(error).__name__}")
        results.held[secret["lease_id"]] = (kind, *account)
        if secrets.randbelow(10):
            try:
                status, _ = await connection.request(
                    "POST", "sys/leases/revoke", {"lease_id": secret["lease_id"], "sync": True}
                )
            except OSError, TimeoutError, ValueError:
                status = 0
            results.held.pop(secret["lease_id"])  # it may be revoked, whatever the response
            results.counts["revoked" if status == 204 else "possibly revoked"] += 1
    connection.close()


async def stop_node(drill: Drill, rng: random.Random) -> tuple[Node, str]:
    """Kill and restart the active node, or pause it. Return the node and a description of the fault."""
    cluster, leader = drill.cluster, await drill.leader()
    if rng.random() < 0.5:
        cluster.kill(leader)
        await drill.start(leader)
        await drill.wait_until_serving(leader)
        return leader, "killed"
    cluster.pause(leader)
    seconds = rng.triangular(PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX, PAUSE_SECONDS_MIN)
    await asyncio.sleep(seconds)
    cluster.resume(leader)
    await drill.wait_until_serving(leader)
    return leader, f"stopped for {seconds:.1f} s"


async def kill_maker(drill: Drill) -> None:
    """Kill or pause the active node while clients request PostgreSQL and MariaDB credentials."""
    servers: dict[str, DatabaseServer] = {
        "pg": await asyncio.to_thread(drill.closing.enter_context, running_postgres()),
        "my": await asyncio.to_thread(drill.closing.enter_context, running_mariadb()),
    }
    cluster, results = drill.cluster, ClientResults()
    await asyncio.to_thread(prepare, cluster, servers)
    nodes = list(cluster)
    clients = [
        asyncio.create_task(run_client(nodes[n % len(nodes)], cluster.token, results, servers)) for n in range(CLIENTS)
    ]
    faults: Counter[str] = Counter()
    rng = random.Random(drill.seed)
    for number in drill.rounds():
        await asyncio.sleep(rng.random())
        leader, fault = await stop_node(drill, rng)
        since = time.monotonic()
        faults[fault.split()[0]] += 1
        await drill.wait(lambda since=since: results.latest > since, "a request succeeds", 60)
        drill.log(f"{number + 1}: {leader.name} {fault}; {results.counts['created']} users created")
    results.is_stopping = True
    await asyncio.gather(*clients)
    seconds = await wait_until_consistent(drill, servers, time.monotonic())
    for kind, *account in results.held.values():
        await query_database(kind, servers[kind], *account, "SELECT 1")
    if results.failed_logins:
        raise AssertionError(f"{len(results.failed_logins)} issued users could not log in: {results.failed_logins[:5]}")
    drill.report.figures |= {"seed": drill.seed, **faults, **results.counts}
    drill.report.figures |= {"users without a lease": 0, "leases without a user": 0, "settled after s": round(seconds)}


async def wait_until_consistent(drill: Drill, servers: dict[str, DatabaseServer], since: float) -> float:
    """Return the seconds until every user has a lease and every lease a user."""
    leader = await drill.leader()
    while True:
        mismatches = []
        for kind, server in servers.items():
            users = set(await query_database(kind, server, ADMIN, ADMIN_PASSWORD, USERS[kind]))
            response = await asyncio.to_thread(
                leader.request, "GET", f"sys/leases/lookup/database/creds/{kind}?list=true", None, drill.cluster.token
            )
            leases = response.data["keys"] if response.status == 200 else []
            unleased = await asyncio.to_thread(
                leader.request, "GET", f"database/unleased/{kind}?list=true", None, drill.cluster.token
            )
            if len(users) != len(leases) or unleased.status != 404:
                mismatches.append(f"{kind}: {len(users)} users, {len(leases)} leases, {unleased.body}")
        if not mismatches:
            return time.monotonic() - since
        if time.monotonic() > since + SETTLED_SECONDS_MAX:
            raise AssertionError("; ".join(mismatches))
        await asyncio.sleep(POLL_INTERVAL_SECONDS)
