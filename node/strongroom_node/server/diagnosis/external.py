"""Checks of external dependencies: other cluster nodes, the storage's database, and the seal's KMS."""

import asyncio
import socket
from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import urlsplit

from strongroom_cluster.database.port import DatabaseDialect, DatabaseSplit
from strongroom_cluster.database.servers import Logins
from strongroom_cluster.errors import ClusterError
from strongroom_node.config.addresses import API_PORT
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.ha.join.clouds.queries import CloudQuery
from strongroom_node.seals.deferred import DeferredSeal
from strongroom_node.seals.seal_set import NamedSeal, list_members
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus, failure, warning
from strongroom_node.server.seals import create_seals
from strongroom_node.storages.raft_settings import build_join_targets
from strongroom_node.storages.registry import find_storage
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import SealHealth

CONNECT_TIMEOUT_SECONDS: Final = 3.0
SEAL_TIMEOUT_SECONDS: Final = 30.0
_ONE_KEY_MESSAGE: Final = (
    "the seal can encrypt and decrypt, but it is the only one: unless the status shows Recovery Unseal, the data and"
    " every backup depend on this one key"
)


def check_retry_join_targets(config: ServerConfig) -> Iterator[Finding]:
    """Check that the `retry_join` nodes accept connections, and that a cloud lists machines."""
    raft = config.storage.raft if config.storage is not None else None
    try:
        targets = build_join_targets(raft)
    except ConfigInvalid as error:
        yield failure("member", str(error), "Correct the file named in this message.")
        return
    for target in targets:
        if isinstance(target.query, CloudQuery):
            try:
                asyncio.run(target.resolve_addresses())
            except OSError as error:
                yield warning("member", f"auto_join: {error}", "Correct auto_join, or this machine's permissions.")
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
    except DatabaseSplit as error:
        yield failure("database", str(error), "Leave only one writable server in connection_url.")
        return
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
    """Connect to every database server, and return warnings about the primary's settings that can lose writes.

    Raises DatabaseUnreachable or DatabaseRejected unless exactly one server can commit.
    """
    with Logins(lambda server: dialect.connect(server, "diagnose")) as logins:
        await logins.attempt(range(dialect.server_count))
        return logins.sessions[logins.select_only_server()].durability_risks


def check_seal(config: ServerConfig) -> Iterator[Finding]:
    """Check that each seal can encrypt and decrypt a key, and note if the cluster may depend on one key."""
    try:
        members = list_members(create_seals(config.seals, Metrics(), defer_errors=True)[0])
    except SealConfigInvalid as error:
        yield failure("seal", str(error), "Correct the seal stanza.")
        return

    async def check_members() -> list[Finding | None]:
        return await asyncio.gather(*map(_check_seal_health, members))

    problems = [finding for finding in asyncio.run(check_members()) if finding is not None]
    if len(problems) == len(members):
        yield from problems
    elif problems:  # the node would start and unseal with another seal
        yield from (
            warning("seal", problem.text, "Another seal works. Repair or remove this one.") for problem in problems
        )
    elif len(members) == 1 and members[0].seal.stores_keys:
        # Not a warning, because the configuration does not show whether the recovery keys unseal.
        yield Finding("seal", FindingStatus.INFO, _ONE_KEY_MESSAGE)


async def _check_seal_health(member: NamedSeal) -> Finding | None:
    if isinstance(member.seal, DeferredSeal):
        return failure("seal", str(member.seal.error), "Correct the seal stanza.")
    try:
        async with asyncio.timeout(SEAL_TIMEOUT_SECONDS):
            seal_health = await member.seal.health()
    except TimeoutError:
        seal_health = SealHealth(is_healthy=False, reason="timed out")
    if seal_health.is_healthy:
        return None
    remedy = "Check the seal's stanza, its KMS, and the network path to it. Until then the node stays sealed."
    return failure("seal", f'"{member.name}" failed its health check: {seal_health.reason}', remedy)
