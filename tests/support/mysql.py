"""A real MySQL server from conda-forge on loopback, for tests marked `interop`."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.conda import find_program
from support.database_server import ADMIN, ADMIN_PASSWORD, DATABASE, DatabaseServer, folder, run
from support.debian import Package

ACCOUNTS = f"""
CREATE DATABASE {DATABASE};
CREATE USER '{ADMIN}'@'%' IDENTIFIED BY '{ADMIN_PASSWORD}';
GRANT ALL ON *.* TO '{ADMIN}'@'%' WITH GRANT OPTION;
"""


class MySQL(DatabaseServer):
    """One MySQL, with the self-signed certificate that it generates."""

    def command(self) -> list[str | Path]:
        network = [f"--port={self.port}", "--bind-address=127.0.0.1", f"--socket={self.home}/socket", "--mysqlx=OFF"]
        return [*_options(self._server, self.home), *network, "--skip-name-resolve"]

    def is_ready(self, pid: int) -> bool:
        return f"port: {self.port}" in self.log.rpartition(f"starting as process {pid}")[2]


def _options(server: Package, home: Path) -> list[str | Path]:
    return [
        server.program,
        "--no-defaults",
        f"--datadir={home}/data",
        "--skip-log-bin",
        "--performance-schema=OFF",
        "--innodb-redo-log-capacity=8M",
        "--innodb-buffer-pool-size=16M",
        "--innodb-flush-log-at-trx-commit=0",
        "--innodb-flush-method=nosync",
        "--innodb-doublewrite=OFF",
    ]


@contextmanager
def running_mysql() -> Iterator[MySQL]:
    """Run a server with the administrator `vaultadmin` and the database `app`."""
    package = Package(Path("/"), find_program("mysql", "mysqld"))
    home = folder("mysql-")
    try:
        (home / "accounts.sql").write_text(ACCOUNTS)
        run([*_options(package, home), "--initialize-insecure", f"--init-file={home}/accounts.sql"])
        server = MySQL(package, home)
        server.start()
        try:
            yield server
        finally:
            server.crash()  # its data is deleted anyway
    finally:
        shutil.rmtree(home)
