"""A real MySQL server from conda-forge on loopback, for tests marked `interop`."""

import atexit
import functools
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE, folder, run
from support.servers.databases.mysql_server import MySQLServer
from support.servers.debian import Package

ACCOUNTS = f"""
CREATE DATABASE {DATABASE};
CREATE USER '{ADMIN}'@'%' IDENTIFIED BY '{ADMIN_PASSWORD}';
GRANT ALL ON *.* TO '{ADMIN}'@'%' WITH GRANT OPTION;
"""


class MySQL(MySQLServer):
    """One MySQL, with the self-signed certificate that it generates."""

    def command(self) -> list[str | Path]:
        network = [f"--port={self.port}", "--bind-address=127.0.0.1", f"--socket={self.home}/socket", "--mysqlx=OFF"]
        return [*_options(self._server, self.home), *network, "--skip-name-resolve", *self.options]

    def is_ready(self, pid: int) -> bool:
        return f"port: {self.port}" in self.log.partition(f"starting as process {pid}\n")[2]


def _options(server: Package, home: Path) -> list[str | Path]:
    return [
        server.program,
        "--no-defaults",
        f"--datadir={home}/data",
        f"--tmpdir={home}",  # a starting server deletes every temporary table in this directory
        "--skip-log-bin",
        "--performance-schema=OFF",
        "--innodb-redo-log-capacity=8M",
        "--innodb-buffer-pool-size=16M",
        "--innodb-flush-log-at-trx-commit=0",
        "--innodb-flush-method=nosync",
        "--innodb-doublewrite=OFF",
    ]


@contextmanager
def running_mysql(*options: str, environment: str = "mysql") -> Iterator[MySQL]:
    """Run a server with the administrator `vaultadmin` and the database `app`, from a conda `environment`."""
    package, data = _prepare_data(environment)
    home = folder("mysql-")
    try:
        run(["cp", "--archive", "--reflink=auto", data, home / "data"])
        server = MySQL(package, home, options)
        server.start()
        try:
            yield server
        finally:
            server.crash()  # its data is deleted anyway
    finally:
        shutil.rmtree(home)


@functools.cache
def _prepare_data(environment: str) -> tuple[Package, Path]:
    """Return the server and a data directory to copy. Initializing one takes seconds."""
    package = Package(Path("/"), find_program(environment, "mysqld"))
    home = folder("mysql-")
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    (home / "accounts.sql").write_text(ACCOUNTS)
    run([*_options(package, home), "--initialize-insecure", f"--init-file={home}/accounts.sql"])
    (home / "data" / "auto.cnf").unlink()  # each copy needs its own server UUID to replicate
    return package, home / "data"
