"""Connect to whichever database server accepts writes, and verify that this node has not diverged from its log.

The *local copy* is this node's store. The entries applied to it must be a prefix of the database's log.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import Final

import structlog

from strongroom_cluster.database.decision import LocalCopyPosition, describe_divergence
from strongroom_cluster.database.port import (
    DatabaseDialect,
    DatabaseRejected,
    DatabaseSession,
    DatabaseUnreachable,
    DatabaseUnsupported,
)
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT

_log = structlog.get_logger("strongroom.database")

RETRY_DELAY_SECONDS: Final = 0.05
# The backoff at startup matches OpenBao's, so that the same `max_connect_retries` gives about the same total wait.
BACKOFF_SECONDS_MIN: Final = 0.015
BACKOFF_SECONDS_MAX: Final = 5.0
_BACKOFF_FACTOR: Final = 1.5

DUPLICATE_NODE_WAIT_SECONDS: Final = 15.0
"""How long to wait for another session with this node's ID to close. After a crash, keepalives close it sooner."""


class LocalCopyDiverged(ClusterError):
    """The entries that this node has applied are not a prefix of the database's log. The message states the remedy."""


class DatabaseConnector:
    """Opens sessions for the node `node_id`, and checks each against the position of the node's local copy."""

    def __init__(
        self, dialect: DatabaseDialect, get_position: Callable[[], LocalCopyPosition], directory: Path, node_id: str
    ) -> None:
        self.format = OLDEST_FORMAT
        """The latest storage format that all nodes support, as last read from the database. It never decreases."""
        self.history_id = ""
        """The random ID that the log got when its tables were created, which distinguishes it from any other log."""
        self.not_isolated = asyncio.Event()
        """Cleared while a failover drill isolates this node. Leader and follower queries wait until it is set."""
        self.not_isolated.set()
        self._dialect = dialect
        self._get_position = get_position
        self._directory = directory
        self._node_id = node_id
        self._preferred_server = 0  # the server that responded last is tried first
        self.is_position_verified = True
        """Whether the database still had the local copy's last entry when the latest session was opened."""
        self._logged_risks: set[str] = set()

    async def open(self) -> DatabaseSession:
        """Open a session, and verify that it can commit and that the local copy has not diverged from the log.

        Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        return await self._connect(self._verify_session)

    async def _connect(self, check: Callable[[DatabaseSession], Awaitable[None]] | None = None) -> DatabaseSession:
        """Open a session with the first server that accepts writes and passes `check`."""
        count = self._dialect.server_count
        failures: list[ClusterError] = []
        start = self._preferred_server
        for number in range(count):
            server_index = (start + number) % count
            try:
                session = await self._dialect.connect(server_index, self._node_id)
                try:
                    if check is not None:
                        await check(session)
                except BaseException:
                    session.terminate()
                    raise
            except (DatabaseUnreachable, DatabaseRejected) as error:
                failures.append(error)
            else:
                self._preferred_server = server_index
                return session
        self._preferred_server = (start + 1) % count
        error_types = (
            error_type
            for error_type in (DatabaseUnsupported, DatabaseRejected)
            if all(isinstance(e, error_type) for e in failures)
        )
        raise next(error_types, DatabaseUnreachable)("; ".join(str(error) for error in failures)) from failures[-1]

    async def _connect_with_retries(self, retries_max: int) -> DatabaseSession:
        """Connect, retrying while the database starts or creates our role. A `retries_max` of 0 means no limit."""
        retries, delay = 0, BACKOFF_SECONDS_MIN
        while True:
            try:
                return await self._connect()
            except (DatabaseUnreachable, DatabaseRejected) as error:
                retries += 1
                if isinstance(error, DatabaseUnsupported) or 0 < retries_max < retries:
                    raise
                _log.warning("waiting for the database", reason=str(error), retry=retries, retries_max=retries_max)
            await asyncio.sleep(delay)
            delay = min(delay * _BACKOFF_FACTOR, BACKOFF_SECONDS_MAX)

    async def create_tables(self, retries_max: int, initial_format: int, *, must_exist: bool) -> None:
        """Find the tables, or create them unless they `must_exist`. Raises DatabaseUnreachable or DatabaseRejected."""
        session = await self._connect_with_retries(retries_max)
        try:
            if must_exist and not await session.has_tables():
                raise DatabaseRejected(
                    "no Strongroom tables found: check the database name and `table`. Vault's table is not supported"
                )
            await session.create_tables(initial_format)
        finally:
            session.terminate()

    async def reject_vault_data(self, tables: Collection[str]) -> None:
        """Raise DatabaseRejected if one of the tables has Vault's data. Raises DatabaseUnreachable."""
        session = await self._connect()
        try:
            for table in tables:
                if await session.has_vault_data(table):
                    raise DatabaseRejected(
                        f"the table {table} contains the data of Vault or OpenBao, which this server cannot use in"
                        ' place: convert it with "strongroom operator takeover", or set `table` to another name to'
                        " start an empty cluster"
                    )
        finally:
            session.terminate()

    async def upgrade_format(self, term: int, node_ids: Collection[str], number: int) -> None:
        """Upgrade to storage format `number` if all `node_ids` are connected and all nodes support that format.

        `term` is this leader's term. Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        session = await self.open()
        try:
            if await session.upgrade_format(term, number, node_ids):
                self.record_format(number)
                _log.info("storage format upgraded; older versions can no longer use this database", format=number)
        finally:
            session.terminate()

    def record_format(self, format_version: int) -> None:
        """Record the database's storage format version. Raises LocalCopyDiverged if this release cannot read it."""
        if format_version > LATEST_FORMAT:
            raise LocalCopyDiverged(
                f"the database has format {format_version}; this version supports {LATEST_FORMAT}: use a newer version"
            )
        self.format = max(self.format, format_version)

    async def claim_node_id(self, address: str) -> None:
        """Verify that no other node is connected with this node's ID. `address` is this node's cluster address.

        Raises DatabaseRejected, which names both nodes, DatabaseUnreachable or LocalCopyDiverged.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + DUPLICATE_NODE_WAIT_SECONDS
        session = await self.open()
        try:
            while (host := await session.claim_node_id()) is not None:
                if loop.time() >= deadline:
                    other_host = host or "another address"
                    raise DatabaseRejected(
                        f'node_id "{self._node_id}" is in use by a node at {other_host}, and this node is at'
                        f" {address}. Set a unique node_id on each node, or stop the other node"
                    )
                await asyncio.sleep(RETRY_DELAY_SECONDS)
        finally:
            session.terminate()

    async def _verify_session(self, session: DatabaseSession) -> None:
        """Compare the database with this node's copy. Raises LocalCopyDiverged."""
        copy_position = self._get_position()
        log_state = await session.register(copy_position.index, LATEST_FORMAT)
        self.record_format(log_state.format)
        if reason := describe_divergence(copy_position, log_state, str(self._directory)):
            raise LocalCopyDiverged(reason)
        self.history_id = log_state.history_id
        self.is_position_verified = not copy_position.index or log_state.term is not None
        for risk in session.durability_risks:
            if risk not in self._logged_risks:
                self._logged_risks.add(risk)
                _log.warning(risk)
