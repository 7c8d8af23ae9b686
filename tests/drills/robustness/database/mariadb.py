"""A MariaDB primary with a semisynchronous replica, and what their administrator does."""

from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from drills.robustness.database.servers import DATABASE, HOST_NAME, USER, ReplicatedDatabase, Wait
from drills.robustness.fabric import Fabric
from pymysql.cursors import DictCursor
from support.servers.databases.administration import run_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.mariadb import MariaDB, running_mariadb

PASSWORD = "vault_password"  # as in grants.sql
SERVER_OPTIONS = (
    "--log-bin=binlog",
    "--binlog-format=ROW",
    "--sync-binlog=1",
    "--innodb-flush-log-at-trx-commit=1",
    "--rpl-semi-sync-master-timeout=4294967295",
)
"""The settings that the manual requires for a failover without loss."""


class ReplicatedMariaDB(ReplicatedDatabase):
    """Runs until `closing` is closed. The nodes have one address. Like a DNS name, it moves only new connections."""

    storage_type = "mysql"
    node_connections_max = 6
    primary: MariaDB
    replica: MariaDB

    def __init__(self, directory: Path, closing: ExitStack, fabric: Fabric, wait: Wait) -> None:
        super().__init__(directory, fabric, wait)
        self.primary = self._start_server(1, closing)
        self.replica = self._start_server(2, closing)
        self._port = fabric.add_server(self.primary.port)
        self.primary.crash()
        self.primary.start()  # with TLS
        self.reset()
        self.rebuild_replica()

    def format_stanza(self, database: str = DATABASE) -> str:
        settings = {
            "address": f"{HOST_NAME}:{self._port}",
            "username": USER,
            "password": PASSWORD,
            "database": database,
            "tls_ca_file": self._ca_file,
        }
        return '"mysql" {\n' + "".join(f'  {name} = "{value}"\n' for name, value in settings.items()) + "}"

    def reset(self, _release: str = "") -> None:
        """Leave the tables to the first node, in every release."""
        self.primary.sql(f"DROP DATABASE IF EXISTS {DATABASE}", f"CREATE DATABASE {DATABASE}")

    def dump(self) -> str:
        return _dump(self.primary, DATABASE)

    def replace_database(self, name: str, script: str) -> None:
        grant = f"GRANT SELECT, INSERT, UPDATE, DELETE ON {name}.* TO {USER}"
        self.primary.sql(f"DROP DATABASE IF EXISTS {name}", f"CREATE DATABASE {name}", grant)
        _run_client(self.primary, "mysql", name, script=script)

    def interrupt_replication(self) -> None:
        self._wait(self._is_replica_older_than_its_rows, "the replica has a renewal that is later than its tables")
        _configure(self.primary, "rpl_semi_sync_master_enabled", "OFF")
        self.replica.sql("STOP REPLICA IO_THREAD")

    def read_replica_index(self) -> int:
        tables = (f"SELECT log_index FROM {DATABASE}.vault_{name}" for name in ("log", "states"))
        return self.replica.sql(f"SELECT MAX(log_index) FROM ({' UNION '.join(tables)}) AS i")[0][0]

    def promote_replica(self) -> None:
        self.replica.sql("STOP REPLICA IO_THREAD")
        self._wait(self._is_relay_log_applied, "the replica has applied its relay log")
        self.replica.sql("STOP REPLICA", "RESET REPLICA ALL")
        # With this setting, a crash recovery would roll back commits that the next replica may have.
        _configure(self.replica, "rpl_semi_sync_slave_enabled", "OFF")
        _configure(self.replica, "read_only", "OFF")
        self.primary, self.replica = self.replica, self.primary
        self._fabric.redirect_server(self._port, self.primary.port)

    def rebuild_replica(self) -> None:
        replica = self.replica
        replica.crash()  # a former primary's commits wait forever
        replica.options += ["--read_only=ON", "--rpl_semi_sync_master_enabled=OFF"]
        replica.start()
        _configure(replica, "rpl_semi_sync_slave_enabled", "ON")
        replica.sql(
            "RESET MASTER",
            f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {self.primary.port},"
            f" MASTER_USER = '{ADMIN}', MASTER_PASSWORD = '{ADMIN_PASSWORD}', MASTER_CONNECT_RETRY = 1",
        )
        script = _dump(self.primary, "--master-data", "--gtid", "--add-drop-database", "--databases", DATABASE)
        _run_client(replica, "mysql", script=f"SET sql_log_bin = OFF;\n{script}\nSTART REPLICA;")
        self._wait(lambda: self._read_primary_status("clients") == "1", "the replica is connected")
        _configure(self.primary, "rpl_semi_sync_master_enabled", "ON")
        # The replica has all earlier commits once it has acknowledged this one.
        self.primary.sql(f"CREATE DATABASE IF NOT EXISTS {DATABASE}")
        self._wait(lambda: self._read_primary_status("status") == "ON", "the replica is semisynchronous")

    def count_connections(self) -> Counter[str]:
        rows = self.primary.sql(f"SELECT host FROM information_schema.processlist WHERE user = '{USER}'")
        return Counter(self._fabric.names_by_source.get(address.partition(":")[0], "") for (address,) in rows)

    def _start_server(self, server_id: int, closing: ExitStack) -> MariaDB:
        """Start a server that has the nodes' user. It offers TLS from its next start."""
        server = closing.enter_context(running_mariadb(f"--server-id={server_id}", *SERVER_OPTIONS))
        closing.callback(self._save_log, server)
        closing.callback(server.crash)  # its commits may wait forever
        server.create_storage_user()
        server.sql(f"ALTER USER {USER} REQUIRE SSL")
        certificate_file, key_file = self._install_certificate(server)
        server.options += [f"--ssl-cert={certificate_file}", f"--ssl-key={key_file}"]
        return server

    def _is_replica_older_than_its_rows(self) -> bool:
        """Return whether the nodes can tell the replica from a restored dump, which they would not repair."""
        query = (
            f"SELECT MAX(create_time) + INTERVAL 1 SECOND <= (SELECT renewed FROM {DATABASE}.vault_lead)"
            f" FROM information_schema.tables WHERE table_schema = '{DATABASE}'"
        )
        return bool(self.replica.sql("SET time_zone = '+00:00'", query)[0][0])

    def _is_relay_log_applied(self) -> bool:
        with self.replica.connect() as connection, connection.cursor(DictCursor) as cursor:
            cursor.execute("SHOW REPLICA STATUS")
            status = cursor.fetchone()
        assert not status["Last_SQL_Error"], status
        return self.replica.sql(f"SELECT MASTER_GTID_WAIT('{status['Gtid_IO_Pos']}', 0)") == [(0,)]

    def _read_primary_status(self, name: str) -> str:
        return self.primary.sql(f"SHOW STATUS LIKE 'rpl_semi_sync_master_{name}'")[0][1]


def _configure(server: MariaDB, name: str, value: str) -> None:
    """Change a variable now, and for later starts."""
    server.sql(f"SET GLOBAL {name} = {value}")
    server.options.append(f"--{name}={value}")


def _dump(server: MariaDB, *arguments: str) -> str:
    return _run_client(server, "mysqldump", "--single-transaction", "--hex-blob", *arguments)


def _run_client(server: MariaDB, program: str, *arguments: str, script: str = "") -> str:
    login = ["--no-defaults", "--host=127.0.0.1", f"--port={server.port}", f"--user={ADMIN}", f"-p{ADMIN_PASSWORD}"]
    return run_program(server, program, *login, *arguments, text=script.encode()).decode()
