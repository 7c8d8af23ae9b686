"""Connect to whichever database server accepts writes, and verify that its log continues the node's local copy."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import Final

import asyncpg
import structlog

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT
from strongroom_cluster.postgresql.address import DatabaseAddress
from strongroom_cluster.postgresql.decision import CopyPosition, LogExtent, describe_divergence
from strongroom_cluster.postgresql.durability import list_durability_risks
from strongroom_cluster.postgresql.schema import build_statements
from strongroom_cluster.postgresql.session import (
    DatabaseRejected,
    DatabaseSession,
    DatabaseUnreachable,
    PoolerUnsupported,
    connect,
    require_session_mode,
)
from strongroom_storage.crypto.entropy import random_bytes

_log = structlog.get_logger("strongroom.postgresql")

RETRY_SECONDS: Final = 0.05
# The backoff at startup is OpenBao's, so that a `max_connect_retries` waits about as long.
BACKOFF_SECONDS_MIN: Final = 0.015
BACKOFF_SECONDS_MAX: Final = 5.0
_BACKOFF_FACTOR: Final = 1.5
_LOCK: Final = 0x5354524F4E47  # "STRONG": the advisory lock for creating the tables

DUPLICATE_NODE_WAIT_SECONDS: Final = 15.0
"""A session with this node's ID that lasts this long is not left over from a crash: keepalives close those sooner."""


class LocalCopyDiverged(ClusterError):
    """The database's log does not continue what this node has applied. The message states the remedy."""


class DatabaseConnector:
    """Opens sessions for the node `node_id`. `place` returns the position of its local copy in `folder`."""

    def __init__(
        self, address: DatabaseAddress, table: str, place: Callable[[], CopyPosition], folder: Path, node_id: str
    ) -> None:
        """Prepare the statements, with `table` as the prefix of the table names. Raises NameInvalid."""
        self.statements = build_statements(table)
        """Usable once `create` has found the schema."""
        self.format = OLDEST_FORMAT
        """The latest format that all nodes can read, as last seen. It never decreases."""
        self.history = ""
        self.audible = asyncio.Event()
        """Cleared during a silence drill: leader and follower wait for it before each query."""
        self.audible.set()
        self._address = address
        self._table = table
        self._get_position = place
        self._folder = folder
        self._node_id = node_id
        self._name = f"strongroom {node_id}"
        self._process = int.from_bytes(random_bytes(4), "big") >> 1  # a random ID of this process
        self._first = 0  # the server that responded last is tried first
        self.knows_place = True
        """Whether the database still had the local copy's last entry when the latest session was opened."""
        self._warned: set[str] = set()
        self._probed: set[tuple[str, int]] = set()  # servers that are known to be in session mode
        self._has_standbys = False

    async def open(self) -> DatabaseSession:
        """Open a session that has shown that it can commit.

        Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        return await self._connect(self._verify_session)

    async def _connect(self, check: Callable[[DatabaseSession], Awaitable[None]] | None = None) -> DatabaseSession:
        """Open a session with the first server that accepts writes and passes `check`."""
        servers = self._address.servers
        failures: list[ClusterError] = []
        start = self._first
        for number in range(len(servers)):
            at = (start + number) % len(servers)
            try:
                if servers[at] not in self._probed:
                    await require_session_mode(self._address, servers[at], self._name)
                    self._probed.add(servers[at])
                session = await connect(self._address, servers[at], self._name)
                try:
                    if check is not None:
                        await check(session)
                except BaseException:
                    session.terminate()
                    raise
            except (DatabaseUnreachable, DatabaseRejected) as error:
                failures.append(error)
            else:
                self._first = at
                return session
        self._first = (start + 1) % len(servers)
        kinds = (kind for kind in (PoolerUnsupported, DatabaseRejected) if all(isinstance(e, kind) for e in failures))
        raise next(kinds, DatabaseUnreachable)("; ".join(str(error) for error in failures)) from failures[-1]

    async def _connect_with_retries(self, retries_max: int) -> DatabaseSession:
        """Wait for a database that may still be starting, or creating the role; 0 retries mean no limit."""
        retries, delay = 0, BACKOFF_SECONDS_MIN
        while True:
            try:
                return await self._connect()
            except (DatabaseUnreachable, DatabaseRejected) as error:
                retries += 1
                if isinstance(error, PoolerUnsupported) or 0 < retries_max < retries:
                    raise
                _log.warning("waiting for the database", reason=str(error), retry=retries, retries_max=retries_max)
            await asyncio.sleep(delay)
            delay = min(delay * _BACKOFF_FACTOR, BACKOFF_SECONDS_MAX)

    async def create(self, *, may_create: bool, retries_max: int) -> None:
        """Find the tables on the role's search path, or create them in its first schema.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        session = await self._connect_with_retries(retries_max)
        try:
            find = self.statements.find_schema
            if not (rows := await session.query(find, session.schemas)):
                if not may_create:
                    raise DatabaseRejected("the tables do not exist, and skip_create_table prevents creating them")
                if not session.schemas:
                    raise DatabaseRejected("the search_path has no schema that this role may use for the tables")
                script = build_statements(self._table, session.schemas[0]).create
                await session.create_if_missing(_LOCK, script, find, session.schemas)
                _log.info("tables made", server=session.server)
                rows = await session.query(find, session.schemas)
            self.statements = build_statements(self._table, rows[0][0])
        finally:
            session.terminate()

    async def read(
        self, session: DatabaseSession, query: str, proving_query: str, *arguments: object
    ) -> list[asyncpg.Record]:
        """Run a query that returns the leader row, proving if possible that the server is still the primary.

        `proving_query` runs instead if the server has synchronous standbys, which it may get at any time. Raises
        DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        rows = [] if self._has_standbys else await session.query(query, *arguments)
        if not rows or rows[0]["standbys"]:
            rows = await self._run_proving_query(session, proving_query, *arguments)
        self._has_standbys = bool(rows[0]["standbys"])
        self.record_format(rows[0]["format"])
        return rows

    async def _run_proving_query(
        self, session: DatabaseSession, query: str, *arguments: object
    ) -> list[asyncpg.Record]:
        try:
            return await session.query(query, *arguments)
        except DatabaseRejected as error:
            self._has_standbys = False  # the operator may remove them instead of granting the privilege
            self._warn_once(f"reads fail, since with synchronous standbys they must commit (see grants.sql): {error}")
            raise

    async def upgrade_format(self, term: int, node_ids: Collection[str]) -> None:
        """Raise the cluster's format to this version's if all `node_ids` are connected and all nodes support it.

        `term` is this leader's term. Raises DatabaseUnreachable, DatabaseRejected or LocalCopyDiverged.
        """
        session = await self.open()
        try:
            if await session.query(self.statements.upgrade_format, term, LATEST_FORMAT, list(node_ids)):
                self.record_format(LATEST_FORMAT)
                _log.info("format raised, older versions cannot use this database any more", format=LATEST_FORMAT)
        finally:
            session.terminate()

    def record_format(self, number: int) -> None:
        """Record the format that a query returned. Raises LocalCopyDiverged if this program cannot read it."""
        if number > LATEST_FORMAT:
            raise LocalCopyDiverged(
                f"the database has format {number}; this program knows {LATEST_FORMAT}: use a newer one"
            )
        self.format = max(self.format, number)

    async def claim_node_id(self, address: str) -> None:
        """Verify that no other node is connected with this node's ID. `address` is this node's cluster address.

        Raises DatabaseRejected, which names both nodes, DatabaseUnreachable or LocalCopyDiverged.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + DUPLICATE_NODE_WAIT_SECONDS
        session = await self.open()
        try:
            while twins := await session.query(self.statements.twins, self._process, self._node_id):
                if loop.time() >= deadline:
                    where = twins[0]["host"] or "another address"
                    raise DatabaseRejected(
                        f'node_id "{self._node_id}" is taken: a node at {where} runs with it, and this one is'
                        f" {address}. Give each its own, or stop the other one"
                    )
                await asyncio.sleep(RETRY_SECONDS)
        finally:
            session.terminate()

    async def _verify_session(self, session: DatabaseSession) -> None:
        """Compare the database with this node's copy. Raises LocalCopyDiverged."""
        place = self._get_position()
        row = (await session.query(self.statements.prepare, place.index, self._node_id, self._process, LATEST_FORMAT))[
            0
        ]
        if row["standbys"]:
            await self._run_proving_query(session, self.statements.prove)
        self.record_format(row["format"])
        reason = describe_divergence(
            place, LogExtent(row["history"], row["last_index"], row["term"]), str(self._folder)
        )
        if reason:
            raise LocalCopyDiverged(reason)
        self.history = row["history"]
        self.knows_place = not place.index or row["term"] is not None
        for risk in list_durability_risks(row["fsync"], row["standbys"], len(self._address.servers)):
            self._warn_once(risk)

    def _warn_once(self, reason: str) -> None:
        if reason not in self._warned:
            self._warned.add(reason)
            _log.warning(reason)
