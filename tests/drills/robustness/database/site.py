"""The cluster of a run on a database. A node's partition or slow link also affects its database connections."""

from collections.abc import Collection
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from drills.preload import compile_library
from drills.robustness.database.mariadb import ReplicatedMariaDB
from drills.robustness.database.postgresql import ReplicatedPostgres
from drills.robustness.database.servers import ReplicatedDatabase
from drills.robustness.site import Site
from support.harness.clusters.cluster import Node


class DatabaseSite(Site):
    parts = ("store",)
    database_type: type[ReplicatedDatabase]

    def __init__(
        self, folder: Path, closing: ExitStack, kinds: Collection[str], plants: Collection[str] = (), release: str = ""
    ) -> None:
        closing_after_nodes = closing.enter_context(ExitStack())
        super().__init__(folder, closing, kinds, plants, release)
        self.database = self.database_type(folder, closing_after_nodes, self.fabric, self.wait)
        self.database.reset(release)
        self.has_database_outage = False
        self.slow_dns_file = folder / "slow-dns"
        self.storage = self.database.format_stanza()
        library = compile_library("dns", folder)
        for node in self.machines:
            node.environment["LD_PRELOAD"] += f" {library}"
            node.environment["DRILL_SLOW_DNS"] = str(self.slow_dns_file)

    @property
    def has_healthy_majority(self) -> bool:
        """Return whether the faults leave the database and one node, which is a quorum. A failover is no excuse."""
        has_node = any(
            node.process and self.has_clients(node) and node.name not in self.outages for node in self.machines
        )
        return has_node and not self.has_database_outage

    def get_storage_directory(self, node: Node) -> Path:
        return node.data / self.database.storage_type

    def servers(self) -> dict[str, dict[str, Any]]:
        return {report["node_id"]: report for report in self.call("GET", "sys/ha-status").body["nodes"]}

    def voters(self) -> set[str]:
        return set(self.servers())

    def _has_all_members(self) -> bool:
        """Allow for a new node, which removes the records of stopped ones until they return."""
        return {node.name for node in self.available} <= self.voters() <= set(self.nodes)

    def format(self) -> int:
        return self.call("GET", "sys/ha-status").body["storage_format"]["current"]

    def _format_storage(self, node: Node, **_options: bool) -> str:
        return self.storage.replace("{", f'{{\n  path = "{node.data}"\n  node_id = "{node.name}"', 1)


class PostgresSite(DatabaseSite):
    database_type = ReplicatedPostgres
    database: ReplicatedPostgres


class MariaDBSite(DatabaseSite):
    database_type = ReplicatedMariaDB
