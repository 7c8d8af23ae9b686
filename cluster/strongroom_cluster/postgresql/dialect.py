"""A node's access to PostgreSQL."""

from strongroom_cluster.database.port import DatabaseSession
from strongroom_cluster.postgresql.address import DatabaseAddress
from strongroom_cluster.postgresql.connection import connect, require_session_mode
from strongroom_cluster.postgresql.durability import list_durability_risks
from strongroom_cluster.postgresql.schema import build_statements
from strongroom_cluster.postgresql.session import PostgresqlSession, SessionContext
from strongroom_storage.crypto.entropy import random_bytes


class PostgresqlDialect:
    """The `DatabaseDialect` of PostgreSQL."""

    name = "postgresql"

    def __init__(self, address: DatabaseAddress, table: str, *, may_create_tables: bool = True) -> None:
        """Use `table` as the prefix of the table names. Raises TablePrefixInvalid."""
        self.server_count = len(address.servers)
        self._address = address
        process_id = int.from_bytes(random_bytes(4), "big") >> 1
        self._context = SessionContext(table, may_create_tables, process_id, build_statements(table))
        self._session_mode_servers: set[int] = set()  # indexes of the servers that passed `require_session_mode`

    async def connect(self, server: int, node_id: str) -> DatabaseSession:
        """Open a session; see `DatabaseDialect`."""
        host_port, application_name = self._address.servers[server], f"strongroom {node_id}"
        if server not in self._session_mode_servers:
            await require_session_mode(self._address, host_port, application_name)
            self._session_mode_servers.add(server)
        connection = await connect(self._address, host_port, application_name)
        durability_risks = list_durability_risks(connection.fsync, connection.standby_names, self.server_count)
        return PostgresqlSession(connection, self._context, node_id, durability_risks)

    async def close(self) -> None:
        """Do nothing, because each lock belongs to a session and is released when that session closes."""
