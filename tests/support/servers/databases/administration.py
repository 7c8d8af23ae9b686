"""What a database's administrator does, on PostgreSQL and on MySQL: accounts, dumps, replicas and a full disk."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from uuid import uuid4

import asyncpg
from support.harness.polling import wait_for
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.mysql import running_mysql
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres, running_postgres
from support.servers.databases.standby import run_statements, running_standby
from support.servers.debian import package

PASSWORD = "first-password"


def run_program(server, name: str, *arguments: str, text: bytes = b"") -> bytes:
    """Run a client of a server, and return its output. MySQL's package has none, so MariaDB's serve for both."""
    clients = server._server if isinstance(server, Postgres) else package("mariadb")
    program = clients.program.parents[1] / "bin" / name
    result = subprocess.run(
        [program, *arguments], input=text, env=clients.environment, capture_output=True, check=False
    )
    assert not result.returncode, result.stderr
    return result.stdout


class PostgresAccount:
    """A new database with an unprivileged owner of the same name."""

    def __init__(self, server: Postgres) -> None:
        self.server = server
        self.name = name = f"vault{uuid4().hex[:16]}"
        self.url = f"postgresql://{name}:{PASSWORD}@{server.address}/{name}?sslmode=disable"
        run_statements(
            server, f"CREATE ROLE {name} LOGIN PASSWORD '{PASSWORD}'", f"CREATE DATABASE {name} OWNER {name}"
        )

    def dump(self) -> bytes:
        return run_program(self.server, "pg_dump", "--clean", "--if-exists", "--no-owner", self.url)

    def run_script(self, script: bytes) -> bytes:
        return run_program(self.server, "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", self.url, text=script)

    def recreate(self) -> None:
        name = self.name
        run_statements(self.server, f"DROP DATABASE {name} WITH (FORCE)", f"CREATE DATABASE {name} OWNER {name}")

    def set_password(self, password: str) -> None:
        run_statements(self.server, f"ALTER ROLE {self.name} PASSWORD '{password}'")
        self.url = self.url.replace(PASSWORD, password)

    def cut_sessions(self) -> None:
        run_statements(
            self.server, f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{self.name}'"
        )

    def count_connections(self) -> int:
        return int(self.run_script(b"SELECT count(*) - 1 FROM pg_stat_activity WHERE usename = current_user"))

    @contextmanager
    def full_disk(self, table: str) -> Iterator[None]:
        """Fail each insertion into a table with the error of a full disk."""
        self.run_script(
            "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';"
            f"CREATE TRIGGER fill BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION fill()".encode()
        )
        yield
        self.run_script(b"DROP FUNCTION fill CASCADE")

    @asynccontextmanager
    async def lock_table(self, table: str):
        connection = await asyncpg.connect(self.server.url, database=self.name)
        try:
            await connection.execute(f"BEGIN; LOCK TABLE {table}")
            yield
        finally:
            await connection.close()


class MySQLAccount:
    """A new database, and a user of the same name with the privileges of grants.sql."""

    def __init__(self, server: MySQLServer) -> None:
        self.server = server
        self.name = name = f"vault{uuid4().hex[:16]}"
        self.url = f"mysql://{name}:{PASSWORD}@{server.address}/{name}?plaintext_connection_allowed=true"
        plugins = [f"--plugin-dir={path}" for path in package("mariadb").root.glob("usr/lib/*/libmariadb3/plugin")]
        self._login = ["--no-defaults", *plugins]
        self._login += ["-h127.0.0.1", f"-P{server.port}", f"-u{ADMIN}", f"-p{ADMIN_PASSWORD}", name]
        server.sql(
            f"CREATE DATABASE {name}",
            f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'",
            f"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON {name}.* TO {name}",
        )

    def dump(self) -> bytes:
        return run_program(self.server, "mysqldump", *self._login, "--single-transaction", "--hex-blob")

    def run_script(self, script: bytes) -> bytes:
        return run_program(self.server, "mysql", *self._login, "--skip-column-names", text=script)

    def recreate(self) -> None:
        self.server.sql(f"DROP DATABASE {self.name}", f"CREATE DATABASE {self.name}")

    def set_password(self, password: str) -> None:
        self.server.sql(f"ALTER USER {self.name} IDENTIFIED BY '{password}'")

    def cut_sessions(self) -> None:
        self.server.cut_sessions(self.name)

    def count_connections(self) -> int:
        return sum(row[1] == self.name for row in self.server.sql("SHOW PROCESSLIST"))

    @contextmanager
    def full_disk(self, table: str) -> Iterator[None]:
        """Fail each insertion into a table with the error of a full disk."""
        self.server.sql(
            f"CREATE TRIGGER {self.name}.fill BEFORE INSERT ON {self.name}.{table} FOR EACH ROW"
            " SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'"
        )
        yield
        self.server.sql(f"DROP TRIGGER {self.name}.fill")

    @asynccontextmanager
    async def lock_table(self, table: str):
        with self.server.connect() as connection, connection.cursor() as cursor:
            cursor.execute(f"LOCK TABLES {self.name}.{table} WRITE")
            yield


def create_account(server: Postgres | MySQLServer) -> PostgresAccount | MySQLAccount:
    return PostgresAccount(server) if isinstance(server, Postgres) else MySQLAccount(server)


class PostgresPair:
    """A primary whose commits wait for its replica."""

    def __init__(self, closing: ExitStack) -> None:
        self.primary = closing.enter_context(running_postgres())
        self.replica = closing.enter_context(running_standby(self.primary))

    def stop_replication(self) -> None:
        self.replica.stop()

    def start_replication(self) -> None:
        self.replica.start()

    def make_asynchronous(self) -> None:
        run_statements(self.primary, "ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")

    def fail_over(self) -> None:
        """Promote the replica, after `stop_replication`."""
        self.primary.crash()
        self.replica.start()
        self.replica.promote()


class MariaDBPair:
    """A primary whose commits wait for its replica."""

    def __init__(self, closing: ExitStack) -> None:
        semisync = [f"--rpl-semi-sync-master-{each}" for each in ("enabled=ON", "timeout=4294967295")]
        self.primary = closing.enter_context(running_mariadb("--server-id=1", "--log-bin=binlog", *semisync))
        closing.callback(self.primary.crash)  # its commits may wait forever
        options = ["--server-id=2", "--read-only", "--rpl-semi-sync-slave-enabled=ON"]
        self.replica = closing.enter_context(running_mariadb(*options))
        self.replica.sql(
            f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {self.primary.port},"
            f" MASTER_USER = '{ADMIN}', MASTER_PASSWORD = '{ADMIN_PASSWORD}'",
            "START REPLICA",
        )

    def stop_replication(self) -> None:
        """Stop once the replica has a renewal from a later second than its tables, which a new cluster lacks."""

        def is_older_than_its_rows() -> bool:
            tables = self.replica.sql(
                "SELECT CONCAT(table_schema, '.', table_name), UNIX_TIMESTAMP(create_time)"
                " FROM information_schema.tables WHERE table_name LIKE '%_lead'"
            )
            query = "SELECT 1 FROM {} WHERE TIMESTAMPDIFF(SECOND, '1970-01-01', renewed) > {}"
            return bool(tables and self.replica.sql(query.format(*tables[0])))

        wait_for(is_older_than_its_rows)
        self.replica.sql("STOP REPLICA")

    def start_replication(self) -> None:
        self.replica.sql("START REPLICA")

    def make_asynchronous(self) -> None:
        self.primary.sql("SET GLOBAL rpl_semi_sync_master_enabled = OFF")

    def fail_over(self) -> None:
        """Promote the replica, after `stop_replication`."""
        self.primary.crash()
        self.replica.sql("SET GLOBAL read_only = OFF")


class MySQLPair(MariaDBPair):
    def __init__(self, closing: ExitStack) -> None:
        plugins = "--plugin-load-add=semisync_source.so;semisync_replica.so"
        self.primary = closing.enter_context(running_mysql("--server-id=1", "--log-bin=binlog", plugins))
        closing.callback(self.primary.crash)
        options = ["--server-id=2", "--read-only", plugins, "--rpl-semi-sync-replica-enabled=ON"]
        self.replica = closing.enter_context(running_mysql(*options))
        self.primary.sql(
            "SET GLOBAL rpl_semi_sync_source_enabled = ON, GLOBAL rpl_semi_sync_source_timeout = 4294967295"
        )
        self.replica.sql(
            f"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {self.primary.port},"
            f" SOURCE_USER = '{ADMIN}', SOURCE_PASSWORD = '{ADMIN_PASSWORD}'",
            "START REPLICA",
        )

    def make_asynchronous(self) -> None:
        self.primary.sql("SET GLOBAL rpl_semi_sync_source_enabled = OFF")
