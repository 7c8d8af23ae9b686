"""A test cluster of real server processes on one database, configured as in the operator guides."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import STATIC_SEAL, Cluster, Node
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.mysql import running_mysql
from support.servers.databases.mysql_server import MySQLServer, parse_storage_url
from support.servers.databases.postgres import Postgres, running_postgres

CONFIGURATION = """
storage {storage}
listener "tcp" {{
  address         = "{host}:{port}"
  cluster_address = "{host}:{cluster_port}"
  tls_disable     = true
}}
api_addr      = "http://{host}:{port}"
cluster_addr  = "https://{host}:{cluster_port}"
disable_mlock = true
{seal}
"""

DATABASES = ("postgresql", "mysql", "mariadb")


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


def format_stanza(url: str, table: str, **more: str) -> str:
    """Return the label and body of a storage stanza."""
    kind, settings = build_storage_settings(url, table)
    lines = "".join(f"  {name} = {json.dumps(value)}\n" for name, value in (settings | more).items())
    return f'"{kind}" {{\n{lines}}}'


class DatabaseCluster(Cluster):
    """Nodes n0, n1, ... of one database. Each keeps its copy in the folder that systemd would give it."""

    def __init__(
        self,
        folder: Path,
        url: str,
        count: int = 3,
        seal: str = STATIC_SEAL,
        table: str = "vault_kv_store",
        **more: Any,
    ) -> None:
        super().__init__(folder, count, seal, **more)
        self.url = url
        self.table = table

    def configuration(self, node: Node, *, joins: bool = True) -> str:
        node.environment.setdefault("STATE_DIRECTORY", str(node.folder / "data"))
        return CONFIGURATION.format(
            storage=format_stanza(self.url, self.table),
            host=node.host,
            port=node.port,
            cluster_port=node.cluster_port,
            seal=self.seal,
        )

    def bootstrap(self, stabilization: str = "0s") -> None:
        """Start all nodes and initialize the first. No join is needed."""
        with ThreadPoolExecutor() as threads:
            list(threads.map(self.start, self))
        first, *others = self
        self.initialise(first)
        for node in others:
            self.unseal(node)


@contextmanager
def running_database_cluster(folder: Path, url: str, count: int = 3, **more: Any) -> Iterator[DatabaseCluster]:
    """Run an initialized cluster until the block exits."""
    cluster = DatabaseCluster(folder, url, count, **more)
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close()
