"""A node's access to MySQL or MariaDB."""

from strongroom_cluster.database.port import DatabaseSession
from strongroom_cluster.mysql.address import MySQLAddress
from strongroom_cluster.mysql.connection import connect
from strongroom_cluster.mysql.node_lock import NodeLock
from strongroom_cluster.mysql.schema import Tables
from strongroom_cluster.mysql.session import MySQLSession


class MySQLDialect:
    """The `DatabaseDialect` of MySQL and MariaDB."""

    name = "mysql"
    server_count = 1

    def __init__(self, address: MySQLAddress, tables: Tables) -> None:
        self._address = address
        self._tables = tables
        self._node_lock = NodeLock(address, tables)

    async def connect(self, server: int, node_id: str) -> DatabaseSession:  # noqa: ARG002 -- there is one server
        """Open a session; see `DatabaseDialect`."""
        return MySQLSession(await connect(self._address), self._tables, self._node_lock, node_id)

    async def close(self) -> None:
        """Release the node's lock."""
        await self._node_lock.close()
