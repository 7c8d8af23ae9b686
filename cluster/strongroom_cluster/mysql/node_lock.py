"""The named lock that shows that a node is running. It detects duplicate IDs, and nodes of older versions."""

# ruff: noqa: S608 -- names and values are quoted

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

import structlog

from strongroom_cluster.database.port import IDLE_TIMEOUT_SECONDS, DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.mysql.connection import MySQLConnection
from strongroom_cluster.mysql.schema import LockNames, Tables
from strongroom_cluster.supervision import supervise_loop

_log = structlog.get_logger("strongroom.mysql")

PING_INTERVAL_SECONDS: Final = 1.0


@dataclass(frozen=True, slots=True)
class NodeRegistration:
    """The values with which a node registers in the nodes table and takes its lock."""

    node_id_hash: str
    """The node's primary key in that table: the hash of its ID, as an SQL literal."""
    log_format: int
    """The latest log format version that the node can read."""
    locks: LockNames

    def build_upsert(self, tables: Tables) -> str:
        """Build an upsert of the node's row. It increments a counter, so that the statement is never a no-op."""
        return (
            f"INSERT INTO {tables.nodes} VALUES ({self.node_id_hash}, {self.log_format}, '', 0)"
            " ON DUPLICATE KEY UPDATE commits = commits + 1"
        )


class NodeLock:
    """Holds a node's lock on a connection of its own.

    Named locks are exclusive, so the node's sessions cannot share it. A client also cannot set the server's TCP
    keepalives, so the lock needs a connection that is never idle for long.
    """

    def __init__(self, connect: Callable[[], Awaitable[MySQLConnection]], tables: Tables) -> None:
        self._connect = connect
        self._tables = tables
        self._connection: MySQLConnection | None = None
        self._is_held = False
        self._keepalive_task: asyncio.Task[None] | None = None

    async def try_acquire(self, registration: NodeRegistration) -> bool:
        """Take the lock and hold it until `close`. Return False if another process has it.

        Raises DatabaseUnreachable or DatabaseRejected.
        """
        if self._keepalive_task is None and await self._acquire_or_ping(registration):
            name = "mysql node lock"
            keepalive = supervise_loop(name, partial(self._run_keepalive_loop, registration))
            self._keepalive_task = asyncio.get_running_loop().create_task(keepalive, name=name)
        return self._keepalive_task is not None

    async def _acquire_or_ping(self, registration: NodeRegistration) -> bool:
        connection = self._connection
        if connection is None or not connection.is_open:
            self._disconnect()
            connection = self._connection = await self._connect()
            await connection.execute(f"SET SESSION wait_timeout = {IDLE_TIMEOUT_SECONDS}")
        lock_name = registration.locks.build_node_lock_name(registration.node_id_hash)
        if self._is_held:
            connection.require_writable((await connection.query("SELECT @@global.read_only"))[0][0])
        elif (await connection.query(f"SELECT GET_LOCK({lock_name}, 0)"))[0][0]:
            await connection.execute(registration.build_upsert(self._tables))
            await connection.execute(
                f"UPDATE {self._tables.nodes} SET format = {registration.log_format},"
                f" host = SUBSTRING_INDEX(USER(), '@', -1) WHERE node = {registration.node_id_hash}"
            )
            self._is_held = True
        return self._is_held

    async def _run_keepalive_loop(self, registration: NodeRegistration) -> None:
        while True:
            await asyncio.sleep(PING_INTERVAL_SECONDS)
            try:
                await self._acquire_or_ping(registration)
            except (DatabaseUnreachable, DatabaseRejected) as error:
                _log.debug("node lock lost", reason=str(error))
                self._disconnect()

    def _disconnect(self) -> None:
        self._is_held = False
        if self._connection is not None:
            self._connection.terminate()

    async def close(self) -> None:
        """Release the lock. Idempotent."""
        keepalive_task, self._keepalive_task = self._keepalive_task, None
        if keepalive_task is not None:
            keepalive_task.cancel()
            await asyncio.wait([keepalive_task])
        self._disconnect()
