"""What the test servers of MySQL and MariaDB have in common: options, SQL as the administrator, and the storage's user."""

from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

import pymysql
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DatabaseServer
from support.servers.debian import PROJECT, Package

GRANTS = PROJECT / "deploy" / "mysql" / "grants.sql"


class MySQLServer(DatabaseServer):
    """A MySQL or MariaDB server."""

    def __init__(self, server: Package, home: Path, options: tuple[str, ...] = ()) -> None:
        super().__init__(server, home)
        self.options = list(options)
        """Command-line options that override the defaults at the next start."""
        self._has_user = False

    def create_storage_user(self) -> None:
        """Create the user `vault` once, with only the privileges of `deploy/mysql/grants.sql`."""
        if not self._has_user:
            self.sql(*(line for line in GRANTS.read_text().splitlines() if not line.startswith("--")))
            self._has_user = True

    @property
    def url(self) -> str:
        """Return the storage's settings as a URL, whose user exists."""
        self.create_storage_user()
        return f"mysql://vault:vault_password@{self.address}/vault?plaintext_connection_allowed=true"

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        """Run statements as the administrator, and return the rows of the last."""
        return run_sql(self.port, *statements)

    def connect(self) -> pymysql.Connection:
        """Connect as the administrator."""
        return _connect(self.port)

    def cut_sessions(self, user: str = "vault") -> int:
        """Kill all connections of the storage's user, and return their number."""
        sessions = [row[0] for row in self.sql("SHOW PROCESSLIST") if row[1] == user]
        with self.connect() as connection, connection.cursor() as cursor:
            for session in sessions:
                try:
                    cursor.execute(f"KILL {session}")
                except pymysql.OperationalError as error:
                    if error.args[0] != 1094:  # it has already closed
                        raise
        return len(sessions)


def run_sql(port: int, *statements: str) -> list[tuple[Any, ...]]:
    """Run statements as the administrator of the server on a loopback port, and return the rows of the last."""
    with _connect(port) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall())


def _connect(port: int) -> pymysql.Connection:
    return pymysql.connect(
        host="127.0.0.1", port=port, user=ADMIN, password=ADMIN_PASSWORD, autocommit=True, ssl_disabled=True
    )


def parse_storage_url(url: str) -> dict[str, str]:
    """Turn `MySQLServer.url` into the settings of a stanza."""
    parts = urlsplit(url)
    login = {"username": unquote(parts.username), "password": unquote(parts.password)}
    address = parts.netloc.rpartition("@")[2]
    return {"address": address, **login, "database": unquote(parts.path[1:]), **dict(parse_qsl(parts.query))}
