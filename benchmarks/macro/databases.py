"""Compare dynamic PostgreSQL users with OpenBao: the time to create one, and to revoke many with their token.

The servers alternate, each with its own PostgreSQL and a typical role. A third PostgreSQL runs the same statements
directly, as the baseline.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path

import psycopg2
import pytest
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import Postgres, running_postgres

from benchmarks import results
from benchmarks.macro.peers import OURS, THEIRS, Peer, start_peers
from benchmarks.macro.workloads import encode_request
from benchmarks.progress import Progress
from benchmarks.report.sections import tabulate_users

TABLES = 10
CREATION = (
    "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; "
    'GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}";'
)
USERS = "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'"
POLL_INTERVAL_SECONDS = 0.1
REVOCATION_SECONDS_MAX = 900.0
RATIO_MAX = 1.5
"""Target ratio of the time to create a user to the database's own time."""
SPEEDUP_MIN = 8.0
"""Target speedup over OpenBao when revoking many users."""


def create_tables(database: Postgres) -> None:
    with closing(psycopg2.connect(database.url)) as session, session, session.cursor() as cursor:
        for number in range(TABLES):
            cursor.execute(f"CREATE TABLE t{number} (a int)")


def configure_engine(peer: Peer, database: Postgres) -> None:
    create_tables(database)
    peer.request("POST", "sys/mounts/database", {"type": "database"})
    url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{database.address}/app?sslmode=disable"
    account = {"username": ADMIN, "password": ADMIN_PASSWORD, "allowed_roles": "*"}
    connection = {"plugin_name": "postgresql-database-plugin", "connection_url": url}
    peer.request("POST", "database/config/pg", {**account, **connection})
    peer.request("POST", "database/roles/r", {"db_name": "pg", "creation_statements": CREATION, "default_ttl": "1h"})


def time_creation(peer: Peer, connection: HTTPConnection) -> float:
    """Return the milliseconds to create one user, on an open connection."""
    began = time.perf_counter()
    connection.request("GET", "/v1/database/creds/r", headers={"X-Vault-Token": peer.cluster.token})
    with connection.getresponse() as response:
        body = response.read()
    if response.status != HTTPStatus.OK:
        raise SystemExit(f"{peer.name} made no user: {response.status} {body!r}")
    return (time.perf_counter() - began) * 1000


def time_direct_creation(database: Postgres, number: int) -> float:
    """Return the milliseconds for the same statements in an open database session."""
    name = f"bare-{number}"
    texts = {"name": name, "password": "p" * 20, "expiration": "2040-01-01"}
    statement = CREATION
    for key, value in texts.items():
        statement = statement.replace("{{" + key + "}}", value)
    with closing(psycopg2.connect(database.url)) as session:
        began = time.perf_counter()
        session.cursor().execute(statement)
        session.commit()
        return (time.perf_counter() - began) * 1000


def time_mass_revocation(peer: Peer, database: Postgres, count: int) -> float:
    """Return the seconds from revoking a token until its `count` users are dropped."""
    token = peer.request("POST", "auth/token/create", {"policies": ["root"]})["auth"]["client_token"]
    peer.send_all([encode_request("GET", "database/creds/r", token)] * count)
    with closing(psycopg2.connect(database.url)) as session, session.cursor() as cursor:
        session.autocommit = True
        cursor.execute(USERS)
        before = cursor.fetchone()[0]
        peer.request("POST", "auth/token/revoke", {"token": token})
        began = time.monotonic()
        while time.monotonic() < began + REVOCATION_SECONDS_MAX:
            cursor.execute(USERS)
            if cursor.fetchone()[0] <= before - count:
                return time.monotonic() - began
            time.sleep(POLL_INTERVAL_SECONDS)
    raise SystemExit(f"{peer.name}: the users were not gone within {REVOCATION_SECONDS_MAX:.0f} s")


def run(users: int, count: int, progress: Progress) -> dict[str, float]:
    """Return the figures of both servers and of the baseline."""
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-databases-") as folder,
        running_postgres(fsync="on") as first,
        running_postgres(fsync="on") as second,
        # all have the same number of users, because each user makes a grant slower
        running_postgres(fsync="on") as baseline,
        start_peers((OURS, THEIRS), Path(folder), 1) as peers,
    ):
        databases = dict(zip((peer.name for peer in peers), (first, second), strict=True))
        for peer in peers:
            configure_engine(peer, databases[peer.name])
        create_tables(baseline)
        durations: dict[str, list[float]] = {peer.name: [] for peer in peers} | {"postgresql": []}
        progress.print(f"{users} users one after the other")
        leaders = [peer.cluster.leader() for peer in peers]
        connections = [HTTPConnection(leader.host, leader.port) for leader in leaders]
        for number in range(users):
            for peer, connection in zip(peers, connections, strict=True):
                durations[peer.name].append(time_creation(peer, connection))
            durations["postgresql"].append(time_direct_creation(baseline, number))
        for connection in connections:
            connection.close()
        row = {f"{name}_creds_ms": round(statistics.median(samples), 1) for name, samples in durations.items()}
        for peer in peers:
            progress.print(f"{count} users of {peer.name} end")
            row[f"{peer.name}_gone_seconds"] = round(time_mass_revocation(peer, databases[peer.name], count), 1)
        return row


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="databases", description=__doc__)
    parser.add_argument("--users", type=int, default=100, help="users to create sequentially")
    parser.add_argument("--leases", type=int, default=1000, help="leases to revoke at once")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with Progress(1) as progress:
        progress.step("short-lived database users")
        try:
            row = run(options.users, options.leases, progress)
        except pytest.skip.Exception as reason:  # PostgreSQL is not available
            print(f"left out: {reason}")
            return 0
    missed = []
    if row["strongroom_creds_ms"] > row["postgresql_creds_ms"] * RATIO_MAX:
        missed.append(
            f"a user takes {row['strongroom_creds_ms'] / row['postgresql_creds_ms']:.1f} times the database's own time"
        )
    if row["strongroom_gone_seconds"] * SPEEDUP_MIN > row["openbao_gone_seconds"]:
        missed.append(f"gone {row['openbao_gone_seconds'] / row['strongroom_gone_seconds']:.1f} times sooner")
    method = {"users": options.users, "leases": options.leases}
    for line in tabulate_users(method, row).rows:
        print(f"{line[0]:<38}" + "".join(f" {cell:>16}" for cell in line[1:]))
    print("missed targets: " + "; ".join(missed) if missed else "all targets were met")
    if not options.no_write:
        results.write("databases", machine, method, row=row, missed=missed)
    return 0
