"""What the faults and actions need from a replicated database, whatever its product."""

import shutil
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import trustme
from drills.robustness.fabric import Fabric
from support.servers.databases.base import DatabaseServer

HOST_NAME = "localhost"  # the certificate has no IP address
DATABASE = "vault"
USER = "vault"  # as in grants.sql

Wait = Callable[[Callable[[], object], str], object]
"""Waits for a condition with a description."""


class ReplicatedDatabase(ABC):
    """A primary and a replica, which the nodes reach through `fabric`. The replica is synchronous, except in a failover.

    The CA's certificate and the servers' logs go to `directory`.
    """

    storage_type: str
    node_connections_max: int
    """The manual's limit for each node."""
    primary: DatabaseServer
    replica: DatabaseServer

    def __init__(self, directory: Path, fabric: Fabric, wait: Wait) -> None:
        self._directory = directory
        self._fabric = fabric
        self._wait = wait
        self._ca_file = directory / "database-ca.pem"
        ca = trustme.CA()  # valid for centuries, and so for a node with a wrong clock
        ca.cert_pem.write_to_path(self._ca_file)
        self._leaf = ca.issue_cert(HOST_NAME)

    @abstractmethod
    def format_stanza(self, database: str = DATABASE) -> str:
        """Return a node's storage stanza."""

    @abstractmethod
    def reset(self, release: str = "") -> None:
        """Replace the database with an empty one, for the commit `release`, or else for this version."""

    @abstractmethod
    def dump(self) -> str:
        """Return a consistent SQL script of the database."""

    @abstractmethod
    def replace_database(self, name: str, script: str) -> None:
        """Run a script in a new, empty database that the nodes' user may use."""

    @abstractmethod
    def interrupt_replication(self) -> None:
        """Make the replica asynchronous, and let it receive no further commits."""

    @abstractmethod
    def read_replica_index(self) -> int:
        """Return the last index of the nodes' log on the replica."""

    @abstractmethod
    def promote_replica(self) -> None:
        """Swap the roles. The old primary is not touched, and the new one has no replica until `rebuild_replica`."""

    @abstractmethod
    def rebuild_replica(self) -> None:
        """Replace the replica with a copy of the primary, and make it synchronous."""

    @abstractmethod
    def count_connections(self) -> Counter[str]:
        """Return the number of the primary's sessions by node ID, including those whose client has left."""

    def _install_certificate(self, server: DatabaseServer) -> tuple[Path, Path]:
        """Write the certificate and its key into a server's data directory, and return their paths."""
        data = server.home / "data"
        files = (data / "server.crt", data / "server.key")
        for file, pem in zip(files, (self._leaf.cert_chain_pems[0], self._leaf.private_key_pem), strict=True):
            pem.write_to_path(file)
            file.chmod(0o600)
            shutil.chown(file, data.stat().st_uid)
        return files

    def _save_log(self, server: DatabaseServer) -> None:
        shutil.copyfile(server.home / "log", self._directory / f"{server.home.name}.log")
