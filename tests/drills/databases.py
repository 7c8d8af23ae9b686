"""A drill of database users: each has a lease, and each lease a user, whichever node stops when."""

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
PAUSE_SECONDS_MAX = 8.0  # a database ends a session that is silent for 5
SETTLED_SECONDS_MAX = 240.0
LOOK_SECONDS = 2.0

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
class Seen:
    """What clients were answered."""

    held: dict[str, tuple[str, str, str]] = field(default_factory=dict)
    """By lease id: the database, the user and its password."""
    counts: Counter[str] = field(default_factory=Counter)
    latest: float = 0.0
    """When the last request began that was answered with a user."""
    refused: list[str] = field(default_factory=list)
    """Logins with credentials that were answered and not given back."""
    is_ending: bool = False


async def ask_database(kind: str, server: DatabaseServer, user: str, password: str, statement: str) -> list[str]:
    """What a statement answers, in a session of its own."""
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


async def use(node: Node, token: str, seen: Seen, servers: dict[str, DatabaseServer]) -> None:
    """Ask for users, log in, and give most of them back."""
    connection = Connection(node, token)
    while not seen.is_ending:
        began, kind = time.monotonic(), secrets.choice(list(servers))
        try:
            status, answer = await connection.request("GET", f"database/creds/{kind}")
        except (OSError, TimeoutError, ValueError):
            status, answer = 0, None
        if status != 200:
            seen.counts["not answered"] += 1
            await asyncio.sleep(0.05)
            continue
        seen.latest = max(seen.latest, began)
        seen.counts["made"] += 1
        made: Any = answer
        account = made["data"]["username"], made["data"]["password"]
        try:
            await ask_database(kind, servers[kind], *account, "SELECT 1")
        except (asyncpg.PostgresError, aiomysql.Error) as error:
            seen.refused.append(f"{kind} {account[0]}: {type(error).__name__}")
        seen.held[made["lease_id"]] = (kind, *account)
        if secrets.randbelow(10):
            try:
                status, _ = await connection.request(
                    "POST", "sys/leases/revoke", {"lease_id": made["lease_id"], "sync": True}
                )
            except (OSError, TimeoutError, ValueError):
                status = 0
            seen.held.pop(made["lease_id"])  # it may be gone, whatever was answered
            seen.counts["given back" if status == 204 else "perhaps given back"] += 1
    connection.close()


async def stop_node(drill: Drill, chance: random.Random) -> tuple[Node, str]:
    """Kill the active node and start it again, or have it stand still for a while; which node, and what was done."""
    cluster, leader = drill.cluster, await drill.leader()
    if chance.random() < 0.5:
        cluster.kill(leader)
        await drill.start(leader)
        await drill.until_serving(leader)
        return leader, "killed"
    cluster.pause(leader)
    seconds = chance.triangular(PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX, PAUSE_SECONDS_MIN)
    await asyncio.sleep(seconds)
    cluster.resume(leader)
    await drill.until_serving(leader)
    return leader, f"stopped for {seconds:.1f} s"


async def kill_maker(drill: Drill) -> None:
    """The active node is killed or stopped while clients ask for users of PostgreSQL and MariaDB."""
    servers: dict[str, DatabaseServer] = {
        "pg": await asyncio.to_thread(drill.closing.enter_context, running_postgres()),
        "my": await asyncio.to_thread(drill.closing.enter_context, running_mariadb()),
    }
    cluster, seen = drill.cluster, Seen()
    await asyncio.to_thread(prepare, cluster, servers)
    nodes = list(cluster)
    clients = [asyncio.create_task(use(nodes[n % len(nodes)], cluster.token, seen, servers)) for n in range(CLIENTS)]
    blows: Counter[str] = Counter()
    chance = random.Random(drill.seed)
    for number in drill.rounds():
        await asyncio.sleep(chance.random())
        leader, what = await stop_node(drill, chance)
        since = time.monotonic()
        blows[what.split()[0]] += 1
        await drill.wait(lambda since=since: seen.latest > since, "somebody was answered", 60)
        drill.say(f"{number + 1}: {leader.name} {what}; {seen.counts['made']} users made")
    seen.is_ending = True
    await asyncio.gather(*clients)
    seconds = await settled(drill, servers, time.monotonic())
    for kind, *account in seen.held.values():
        await ask_database(kind, servers[kind], *account, "SELECT 1")
    if seen.refused:
        raise AssertionError(f"{len(seen.refused)} answered users were refused: {seen.refused[:5]}")
    drill.report.figures |= {"seed": drill.seed, **blows, **seen.counts}
    drill.report.figures |= {"users without a lease": 0, "leases without a user": 0, "settled after s": round(seconds)}


async def settled(drill: Drill, servers: dict[str, DatabaseServer], since: float) -> float:
    """Seconds until each user has a lease and each lease a user."""
    leader = await drill.leader()
    while True:
        wrong = []
        for kind, server in servers.items():
            users = set(await ask_database(kind, server, ADMIN, ADMIN_PASSWORD, USERS[kind]))
            answer = await asyncio.to_thread(
                leader.request, "GET", f"sys/leases/lookup/database/creds/{kind}?list=true", None, drill.cluster.token
            )
            leases = answer.data["keys"] if answer.status == 200 else []
            lost = await asyncio.to_thread(
                leader.request, "GET", f"database/unleased/{kind}?list=true", None, drill.cluster.token
            )
            if len(users) != len(leases) or lost.status != 404:
                wrong.append(f"{kind}: {len(users)} users, {len(leases)} leases, {lost.body}")
        if not wrong:
            return time.monotonic() - since
        if time.monotonic() > since + SETTLED_SECONDS_MAX:
            raise AssertionError("; ".join(wrong))
        await asyncio.sleep(LOOK_SECONDS)
