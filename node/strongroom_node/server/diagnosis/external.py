"""Checks of external dependencies: other cluster nodes, the PostgreSQL storage, and the seal's KMS."""

import asyncio
import socket
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.postgresql.address import DatabaseAddress, parse_connection_url
from strongroom_cluster.postgresql.session import DatabaseRejected, DatabaseUnreachable, require_session_mode
from strongroom_node.config.addresses import API_PORT
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.finding import Finding, failure, warning
from strongroom_node.server.membership import build_join_targets
from strongroom_node.server.seals import create_seals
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
        yield failure("member", str(error), "Correct the file that is named.")
        return
    for target in targets:
        address = target.api_address
        if not address or address == config.api_addr:
            continue
        parts = urlsplit(address)
        try:
            socket.create_connection((parts.hostname, parts.port or API_PORT), CONNECT_TIMEOUT_SECONDS).close()
        except OSError as error:
            reason = error.strerror or "no answer"
            repair = "Start that node, or correct retry_join. Otherwise check DNS and the firewall between the nodes."
            yield warning("member", f"{address} cannot be reached: {reason}", repair)


def check_database(config: ServerConfig) -> Iterator[Finding]:
    """Check that a server of `storage "postgresql"` accepts this node's connections and writes."""
    storage = config.storage
    if storage is None or storage.type != "postgresql":
        return
    try:
        address = parse_connection_url(storage.settings["connection_url"])
        reason = asyncio.run(_probe_database_servers(address))
    except ClusterError as error:
        reason = str(error)
    if reason:
        repair = "Start it, or correct connection_url. Its user needs the rights of deploy/postgresql/grants.sql."
        yield failure("database", reason, repair)


async def _probe_database_servers(address: DatabaseAddress) -> str:
    """Return the reasons why no database server is usable, or an empty string if one is."""
    reasons = []
    for server in address.servers:
        try:
            await require_session_mode(address, server, "diagnose")
        except (DatabaseUnreachable, DatabaseRejected) as error:
            reasons.append(str(error))
        else:
            return ""
    return "; ".join(reasons)


def check_seal(config: ServerConfig) -> Iterator[Finding]:
    """Check that the seal can encrypt and decrypt a key."""
    repair = "Check the seal's stanza, its key service, and the network path to it. Until then the node stays sealed."
    try:
        seal, _ = create_seals(config.seals, Metrics())
    except SealConfigInvalid as error:
        yield failure("seal", str(error), "Correct its stanza.")
        return

    async def health() -> SealHealth:
        async with asyncio.timeout(SEAL_TIMEOUT_SECONDS):
            return await seal.health()

    try:
        found = asyncio.run(health())
    except TimeoutError:
        found = SealHealth(is_healthy=False, reason="no answer")
    if not found.is_healthy:
        yield failure("seal", f'"{seal.kind}" does not work: {found.reason}', repair)
