"""A PostgreSQL primary with a streaming replica, and what their administrator does."""

import asyncio
import shutil
import subprocess
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import asyncpg
from drills.robustness.database.servers import DATABASE, HOST_NAME, USER, ReplicatedDatabase, Wait
from drills.robustness.fabric import Fabric
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, START_SECONDS_MAX, folder, run
from support.servers.databases.pgbouncer import running_pgbouncer
from support.servers.databases.postgres import Postgres, running_postgres
from support.servers.debian import PROJECT, package

PASSWORD = "vaultpw"
SCRIPTS = ("deploy/postgresql/schema.sql", "deploy/postgresql/grants.sql")
CLIENT_RULES = f"""\
hostssl all         {USER}  127.0.0.0/8  scram-sha-256
host    all         {ADMIN} 127.0.0.1/32 scram-sha-256
host    replication {ADMIN} 127.0.0.1/32 scram-sha-256
"""


class ReplicatedPostgres(ReplicatedDatabase):
    """Runs until `closing` is closed. The nodes' URL lists both servers."""

    storage_type = "postgresql"
    node_connections_max = 5
    primary: Postgres
    replica: Postgres

    def __init__(self, directory: Path, closing: ExitStack, fabric: Fabric, wait: Wait) -> None:
        super().__init__(directory, fabric, wait)
        self._package = package("postgres")
        self.primary = closing.enter_context(running_postgres())
        self.replica = Postgres(self._package, folder("postgres-replica-"), {})
        closing.callback(shutil.rmtree, self.replica.home)
        self._require_tls()
        _configure(self.primary, "wal_keep_size", "256MB")  # a stopped replica must be able to catch up
        _query(self.primary, f"CREATE ROLE {USER} LOGIN PASSWORD '{PASSWORD}'")
        closing.callback(self.replica.crash)
        self.rebuild_replica()
        self._ports = {server: fabric.add_server(server.port) for server in (self.primary, self.replica)}
        for server in self._ports:
            closing.callback(self._save_log, server)
        self._poolers = closing.enter_context(ExitStack())

    def format_stanza(self, database: str = DATABASE) -> str:
        hosts = ",".join(f"{HOST_NAME}:{port}" for port in self._ports.values())
        url = f"postgres://{USER}:{PASSWORD}@{hosts}/{database}?sslmode=verify-full&sslrootcert={self._ca_file}"
        return f'"postgresql" {{\n  connection_url = "{url}"\n  skip_create_table = "true"\n}}'

    def reset(self, release: str = "") -> None:
        """Create the tables with the supplied scripts, because the nodes' role may not."""
        self.replace_database(DATABASE, "".join(_read_script(path, release) for path in SCRIPTS))

    def replace_database(self, name: str, script: str) -> None:
        _query(self.primary, f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
        _query(self.primary, f"CREATE DATABASE {name}")
        self._run_client("psql", name, "--no-psqlrc", "--set=ON_ERROR_STOP=1", script=script)

    def dump(self) -> str:
        file = self.primary.home / "dump.sql"
        self._run_client("pg_dump", DATABASE, f"--file={file}")
        return file.read_text()

    def interrupt_replication(self) -> None:
        _configure(self.primary, "synchronous_standby_names", "")
        _configure(self.replica, "primary_conninfo", "")
        self._wait(lambda: not self._list_replication_states(), "the replica is disconnected")

    def read_replica_index(self) -> int:
        query = (
            "SELECT max(index) FROM (SELECT index FROM strongroom_log UNION SELECT index FROM strongroom_states) AS i"
        )
        return _query(self.replica, query, DATABASE)[0]

    def promote_replica(self) -> None:
        assert _query(self.replica, "SELECT pg_promote()") == [True], self.replica.log[-2000:]
        self.primary, self.replica = self.replica, self.primary

    def rebuild_replica(self) -> None:
        data = self.replica.home / "data"
        self.replica.crash()
        shutil.rmtree(data, ignore_errors=True)
        self._run_client(
            "pg_basebackup", "", f"--pgdata={data}", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"
        )
        self.replica.start()
        self._wait(self._list_replication_states, "the replica has caught up")
        _configure(self.primary, "synchronous_standby_names", "walreceiver")  # a standby's default name
        self._wait(lambda: self._list_replication_states() == ["sync"], "the replica is synchronous")

    def count_connections(self) -> Counter[str]:
        names = _query(self.primary, f"SELECT application_name FROM pg_stat_activity WHERE usename = '{USER}'")
        return Counter(name.removeprefix("strongroom ") for name in names)

    def list_replica_first(self) -> None:
        """Change the order of the servers in later stanzas."""
        self._ports = {server: self._ports[server] for server in (self.replica, self.primary)}

    def start_poolers(self) -> None:
        """Put a PgBouncer in session mode in front of each server, and close the nodes' direct connections."""
        for server, port in self._ports.items():
            certificate_file, key_file = self._install_certificate(server)
            pooler = self._poolers.enter_context(
                running_pgbouncer(
                    server,
                    client_tls_sslmode="require",
                    client_tls_cert_file=str(certificate_file),
                    client_tls_key_file=str(key_file),
                    server_tls_sslmode="require",
                )
            )
            self._poolers.callback(self._save_log, pooler)
            self._poolers.callback(self._fabric.redirect_server, port, server.port)
            self._fabric.redirect_server(port, pooler.port)
        _query(self.primary, f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{USER}'")

    def stop_poolers(self) -> None:
        self._poolers.close()

    def _list_replication_states(self) -> list[str]:
        return _query(self.primary, "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'")

    def _require_tls(self) -> None:
        self._install_certificate(self.primary)
        (self.primary.home / "data" / "pg_hba.conf").write_text(CLIENT_RULES)
        _configure(self.primary, "ssl", "on")

    def _run_client(self, program: str, database: str, *flags: str, script: str = "") -> None:
        url = f"postgresql://{ADMIN}:{ADMIN_PASSWORD}@{self.primary.address}/{database}?sslmode=disable"
        run([self._package.program.with_name(program), f"--dbname={url}", *flags], self._package, script)


def _read_script(path: str, release: str) -> str:
    if release:
        return subprocess.check_output(["git", "show", f"{release}:{path}"], cwd=PROJECT, text=True)
    return (PROJECT / path).read_text()


def _configure(server: Postgres, name: str, value: str) -> None:
    _query(server, f"ALTER SYSTEM SET {name} = '{value}'")
    _query(server, "SELECT pg_reload_conf()")


def _query(server: Postgres, statement: str, database: str = "postgres") -> list:
    """Run a statement as the administrator, and return the first column."""

    async def fetch() -> list:
        connection = await asyncpg.connect(server.url, database=database)
        try:
            return [row[0] for row in await connection.fetch(statement, timeout=START_SECONDS_MAX)]
        finally:
            await connection.close()

    return asyncio.run(fetch())
