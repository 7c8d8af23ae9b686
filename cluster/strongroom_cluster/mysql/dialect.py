"""A node's access to MySQL or MariaDB."""

from typing import Final

from strongroom_cluster.database.port import ABANDONED_SECONDS, DatabaseSession, DatabaseUnreachable
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.mysql.address import MySQLAddress
from strongroom_cluster.mysql.connection import MySQLConnection, connect
from strongroom_cluster.mysql.node_lock import NodeLock
from strongroom_cluster.mysql.schema import Tables
from strongroom_cluster.mysql.session import MySQLSession

# A thread that writes to its client is behind a broken link, and one that waits for a table notices the disconnect.
_LIST_RUNNING_STATEMENTS: Final = (
    "SELECT id, time, state FROM information_schema.processlist"
    " WHERE command = 'Query' AND state NOT IN ('Writing to net', 'Sending to client')"
    " AND state <> 'Waiting for table metadata lock'"
)


class MySQLDialect:
    """The `DatabaseDialect` of MySQL and MariaDB."""

    name = "mysql"
    server_count = 1

    def __init__(self, address: MySQLAddress, tables: Tables) -> None:
        self._address = address
        self._tables = tables
        self._node_lock = NodeLock(self._open_connection, tables)
        self._connections: set[MySQLConnection] = set()  # those that are open, or may have left a statement running

    async def connect(self, server: int, node_id: str) -> DatabaseSession:  # noqa: ARG002 -- there is one server
        """Open a session; see `DatabaseDialect`."""
        return MySQLSession(await self._open_connection(), self._tables, self._node_lock, node_id)

    async def _open_connection(self) -> MySQLConnection:
        connection = await connect(self._address)
        try:
            await self._require_no_abandoned_statement(connection)
        except BaseException:
            connection.terminate()
            raise
        self._connections.add(connection)
        return connection

    async def _require_no_abandoned_statement(self, connection: MySQLConnection) -> None:
        """Raise DatabaseUnreachable while a statement that has timed out is still waiting on the server.

        Its thread does not notice the closed socket, so each retry would take another of the server's connections.
        """
        closed = [other for other in self._connections if not other.is_open]
        rows = await connection.query(_LIST_RUNNING_STATEMENTS) if closed else ()
        running = {thread_id: (seconds, state) for thread_id, seconds, state in rows}
        self._connections -= {other for other in closed if other.thread_id not in running}
        for other in closed:
            seconds, state = running.get(other.thread_id, (0, ""))
            if seconds >= ABANDONED_SECONDS:
                raise DatabaseUnreachable(
                    f"{connection.server} has not completed an earlier statement: {state}", Incident.BLOCKED
                )

    async def close(self) -> None:
        """Release the node's lock."""
        await self._node_lock.close()
