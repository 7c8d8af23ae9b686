"""A synchronous standby of a test's PostgreSQL, which a test can promote."""

import asyncio
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from uuid import uuid4

import asyncpg
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, folder, run
from support.servers.databases.postgres import Postgres


class Standby(Postgres):
    """Replicates from the primary until `promote`."""

    def is_ready(self, pid: int) -> bool:
        lines = (self.home / "data" / "postmaster.pid").read_text().split("\n") if self._has_pid_file() else []
        return lines[:1] == [str(pid)] and len(lines) > 7 and lines[7].strip() in {"standby", "ready"}

    def _has_pid_file(self) -> bool:
        return (self.home / "data" / "postmaster.pid").exists()

    def promote(self) -> None:
        """Promote the standby. The old primary keeps running, but can no longer acknowledge commits."""
        run_statements(self, "SELECT pg_promote()")


@contextmanager
def running_standby(primary: Postgres) -> Iterator[Standby]:
    """Start a standby and restart the primary once, after which commits wait for the standby."""
    home = folder("postgres-standby-")
    primary.stop()
    run(["cp", "--archive", "--reflink=auto", primary.home / "data", home / "data"])
    run(["touch", home / "data" / "standby.signal"])
    primary.start()
    host, port = primary.address.split(":")
    source = f"host={host} port={port} user={ADMIN} password={ADMIN_PASSWORD} application_name=standby sslmode=disable"
    standby = Standby(primary._server, home, {"primary_conninfo": source})
    try:
        standby.start()
        run_statements(primary, "ALTER SYSTEM SET synchronous_standby_names = 'standby'", "SELECT pg_reload_conf()")
        yield standby
    finally:
        standby.stop()
        shutil.rmtree(home)


def run_statements(server: Postgres, *texts: str) -> None:
    """Run statements one by one as the administrator. This also works inside a running event loop."""
    with ThreadPoolExecutor(1) as thread:
        thread.submit(asyncio.run, _run_statements(server, texts)).result()


async def _run_statements(server: Postgres, texts: tuple[str, ...]) -> None:
    connection = await asyncpg.connect(server.url)
    try:
        for text in texts:
            await connection.execute(text)
    finally:
        connection.terminate()


async def create_database(server: Postgres, script: str = "SELECT 1") -> str:
    """Create a database, run a script in it, and return its name."""
    name = f"db_{uuid4().hex}"
    run_statements(server, f"CREATE DATABASE {name}")
    connection = await asyncpg.connect(server.url, database=name)
    await connection.execute(script)
    await connection.close()
    return name
