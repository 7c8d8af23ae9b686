"""A real PgBouncer on loopback in front of a test's PostgreSQL."""

import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE, DatabaseServer, folder
from support.servers.databases.postgres import Postgres
from support.servers.debian import Package, package


class PgBouncer(DatabaseServer):
    """One PgBouncer. It looks passwords up in PostgreSQL (`auth_user`), so new users and passwords work at once."""

    stops_with = signal.SIGKILL  # newer versions wait after SIGTERM, and background jobs ignore SIGQUIT

    def __init__(self, program: Package, home: Path, server: Postgres, settings: dict[str, str]) -> None:
        """Write the configuration; `settings` are those of the section `[pgbouncer]`."""
        super().__init__(program, home)
        settings = {
            "listen_addr": "127.0.0.1",
            "listen_port": str(self.port),
            "unix_socket_dir": "",
            "auth_type": "scram-sha-256",
            "auth_file": str(home / "users"),
            "auth_user": ADMIN,
            "admin_users": ADMIN,
            "server_login_retry": "1",
            **settings,
        }
        lines = ["[databases]", f"* = host=127.0.0.1 port={server.port}", "[pgbouncer]"]
        lines += [f"{name} = {value}" for name, value in settings.items()]
        (home / "pgbouncer.ini").write_text("\n".join(lines) + "\n")
        (home / "users").write_text(f'"{ADMIN}" "{ADMIN_PASSWORD}"\n')

    @property
    def url(self) -> str:
        """The superuser's connection URL."""
        return f"postgresql://{ADMIN}:{ADMIN_PASSWORD}@{self.address}/{DATABASE}?sslmode=disable"

    def command(self) -> list[str | Path]:
        return [self._server.program, self.home / "pgbouncer.ini"]

    def is_ready(self, pid: int) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


@contextmanager
def running_pgbouncer(server: Postgres, pool_mode: str = "session", **settings: str) -> Iterator[PgBouncer]:
    """Run Debian's PgBouncer in front of `server`; skip the test if the package is unavailable."""
    program = package("pgbouncer")
    home = folder("pgbouncer-")
    try:
        pooler = PgBouncer(program, home, server, {"pool_mode": pool_mode, **settings})
        pooler.start()
        try:
            yield pooler
        finally:
            pooler.stop()
    finally:
        shutil.rmtree(home)
