"""Real MariaDB servers on loopback, each with its own directory."""

import atexit
import functools
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE, folder, run
from support.servers.databases.mysql_server import MySQLServer
from support.servers.debian import Package, package

SYSTEM_TABLES = ("mysql_system_tables.sql", "mysql_performance_tables.sql", "mysql_system_tables_data.sql")
ACCOUNTS = f"""
CREATE DATABASE {DATABASE};
FLUSH PRIVILEGES;
CREATE USER '{ADMIN}'@'%' IDENTIFIED BY '{ADMIN_PASSWORD}';
GRANT ALL ON *.* TO '{ADMIN}'@'%' WITH GRANT OPTION;
"""


class MariaDB(MySQLServer):
    """One MariaDB."""

    def command(self) -> list[str | Path]:
        network = [f"--port={self.port}", "--bind-address=127.0.0.1", f"--socket={self.home}/socket"]
        network += [f"--pid-file={self.home}/pid", "--skip-name-resolve", "--plugin-load-add=auth_ed25519"]
        return [*options(self._server, self.home), *network, *self.options]

    def is_ready(self, pid: int) -> bool:
        """Check for the PID file, which the server writes once it is ready."""
        path = self.home / "pid"
        return path.exists() and path.read_text().strip() == str(pid)


def options(server: Package, home: Path) -> list[str | Path]:
    """Return the options of every start: small buffers and no durability."""
    share = server.path("/usr/share/mysql")
    return [
        server.program,
        "--no-defaults",
        f"--datadir={home}/data",
        f"--tmpdir={home}",  # a starting server deletes every temporary table in this directory
        f"--lc-messages-dir={share}",
        f"--character-sets-dir={share}/charsets",
        f"--plugin-dir={server.path('/usr/lib/mysql/plugin')}",
        "--innodb-data-file-path=ibdata1:4M:autoextend",
        "--innodb-log-file-size=4M",
        "--innodb-buffer-pool-size=8M",
        "--innodb-flush-log-at-trx-commit=0",
        "--aria-pagecache-buffer-size=1M",
        "--key-buffer-size=1M",
    ]


@contextmanager
def running_mariadb(*more_options: str) -> Iterator[MariaDB]:
    """Run a server with the administrator `vaultadmin` and the database `app`. Skip the test if it is unavailable."""
    server = package("mariadb")
    home = folder("mariadb-")
    try:
        run(["cp", "--archive", "--reflink=auto", _prepare_data(server), home / "data"])
        instance = MariaDB(server, home, more_options)
        instance.start()
        try:
            yield instance
        finally:
            instance.stop()
    finally:
        shutil.rmtree(home)


@functools.cache
def _prepare_data(server: Package) -> Path:
    """Return a pristine data directory to copy."""
    home = folder("mariadb-")
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    run(["mkdir", home / "data"])
    tables = "".join((server.path("/usr/share/mysql") / name).read_text() for name in SYSTEM_TABLES)
    text = f"CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n{tables}{ACCOUNTS}"
    run([*options(server, home), "--bootstrap"], server, text)
    return home / "data"
