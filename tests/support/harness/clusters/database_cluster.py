"""A test cluster of real server processes on one database, configured as in the operator guides."""

import json
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import STATIC_SEAL, Cluster
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.mysql import running_mysql
from support.servers.databases.mysql_server import MySQLServer, parse_storage_url
from support.servers.databases.postgres import Postgres, running_postgres

DATABASES = ("postgresql", "mysql", "mariadb")
TABLE = "vault_kv_store"


def running_database(name: str, *, is_durable: bool = False) -> AbstractContextManager[Postgres | MySQLServer]:
    """Run one of `DATABASES`. No commit is lost if it is killed; with `is_durable`, it also syncs each one.

    As by default, MySQL has a binary log and MariaDB has none.
    """
    if name == "postgresql":
        return running_postgres(fsync="on" if is_durable else "off")
    options = ["--innodb-flush-log-at-trx-commit=1", "--innodb-buffer-pool-size=128M"]
    if name == "mariadb":
        return running_mariadb(*options, "--innodb-log-file-size=96M")
    durable = ["--innodb-flush-method=fsync", "--innodb-doublewrite=ON"] if is_durable else []
    return running_mysql(*options, *durable, "--innodb-redo-log-capacity=100M", "--log-bin=binlog")


def build_storage_settings(url: str, table: str) -> tuple[str, dict[str, Any]]:
    """Return the storage type and settings for the `url` of a test server."""
    if url.startswith("mysql:"):
        return "mysql", {**parse_storage_url(url), "table": table}
    return "postgresql", {"connection_url": url, "table": table}


def format_stanza(url: str, table: str = TABLE, **more: str) -> str:
    """Return the label and body of a storage stanza."""
    kind, settings = build_storage_settings(url, table)
    lines = "".join(f"  {name} = {json.dumps(value)}\n" for name, value in (settings | more).items())
    return f'"{kind}" {{\n{lines}}}'


@contextmanager
def running_storage(name: str) -> Iterator[str]:
    """Yield a `Cluster`'s `storage` for "raft", "file" or one of `DATABASES`, whose server runs meanwhile."""
    if name in DATABASES:
        with running_database(name) as database:
            yield format_stanza(database.url)
    else:
        yield name


class DatabaseCluster(Cluster):
    """A `Cluster` on the database at `url`."""

    def __init__(
        self, folder: Path, url: str, count: int = 3, seal: str = STATIC_SEAL, table: str = TABLE, **more: Any
    ) -> None:
        super().__init__(folder, count, seal, storage=format_stanza(url, table), **more)


@contextmanager
def running_database_cluster(folder: Path, url: str, count: int = 3, **more: Any) -> Iterator[DatabaseCluster]:
    """Run an initialized cluster until the block exits."""
    cluster = DatabaseCluster(folder, url, count, **more)
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close()
