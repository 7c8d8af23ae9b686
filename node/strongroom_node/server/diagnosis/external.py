"""Checks of external dependencies: other cluster nodes, the storage's database, and the seal's KMS."""

import asyncio
import socket
from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import urlsplit

from strongroom_cluster.database.port import DatabaseDialect, DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ClusterError
from strongroom_node.config.addresses import API_PORT
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.finding import Finding, failure, warning
from strongroom_node.server.seals import create_seals
from strongroom_node.storages.raft_settings import build_join_targets
from strongroom_node.storages.registry import find_storage
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import SealHealth

CONNECT_TIMEOUT_SECONDS: Final = 3.0
SEAL_TIMEOUT_SECONDS: Final = 30.0


def check_retry_join_targets(config: ServerConfig) -> Iterator[Finding]:
    """Check that the `retry_join` nodes accept connections."""
    raft = config.storage.raft if config.storage is not None else None
    try:
        targets = build_join_targets(raft)
    except ConfigInvalid as error:
        yield failure("member", str(error), "Correct the file named in this message.")
        return
    for target in targets:
        address = target.api_address
        if not address or address == config.api_addr:
            continue
        url = urlsplit(address)
        try:
            socket.create_connection((url.hostname, url.port or API_PORT), CONNECT_TIMEOUT_SECONDS).close()
        except OSError as error:
            reason = error.strerror or "timed out"
            remedy = "Start that node, or correct retry_join. Otherwise check DNS and the firewall between the nodes."
            yield warning("member", f"{address} cannot be reached: {reason}", remedy)


def check_database(config: ServerConfig) -> Iterator[Finding]:
    """Check that the storage backend's database accepts this node's connections and is configured for durability."""
    storage = config.storage
    build_dialect = None if storage is None else find_storage(storage.type).build_dialect
    if storage is None or build_dialect is None:
        return
    try:
        durability_risks = asyncio.run(_probe_database_servers(build_dialect(storage.settings)))
    except ClusterError as error:
        grants = f"deploy/{storage.type}/grants.sql"
        yield failure(
            "database",
            str(error),
            f"Start the database, or correct the storage stanza. The database user needs the grants in {grants}.",
        )
        return
    for risk in durability_risks:
        yield warning("database", risk, "Change this database setting.")


async def _probe_database_servers(dialect: DatabaseDialect) -> Sequence[str]:
    """Connect to the first usable database server, and return warnings about its settings that can lose writes.

    Raises DatabaseUnreachable if no server is usable.
    """
    reasons = []
    for server in range(dialect.server_count):
        try:
            session = await dialect.connect(server, "diagnose")
        except (DatabaseUnreachable, DatabaseRejected) as error:
            reasons.append(str(error))
        else:
            session.terminate()
            return session.durability_risks
    raise DatabaseUnreachable("; ".join(reasons))


def check_seal(config: ServerConfig) -> Iterator[Finding]:
    """Check that the seal can encrypt and decrypt a key."""
    remedy = "Check the seal's stanza, its KMS, and the network path to it. Until then the node stays sealed."
    try:
        seal, _ = create_seals(config.seals, Metrics())
    except SealConfigInvalid as error:
        yield failure("seal", str(error), "Correct the seal stanza.")
        return

    async def check_health() -> SealHealth:
        async with asyncio.timeout(SEAL_TIMEOUT_SECONDS):
            return await seal.health()

    try:
        seal_health = asyncio.run(check_health())
    except TimeoutError:
        seal_health = SealHealth(is_healthy=False, reason="timed out")
    if not seal_health.is_healthy:
        yield failure("seal", f'"{seal.kind}" failed its health check: {seal_health.reason}', remedy)
