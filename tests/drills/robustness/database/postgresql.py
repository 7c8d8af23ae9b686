"""A PostgreSQL primary with a streaming replica, and what their administrator does."""

import asyncio
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import asyncpg
import trustme
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, START_SECONDS_MAX, folder, run
from support.servers.databases.postgres import Postgres, running_postgres
from support.servers.debian import PROJECT, package

HOST_NAME = "localhost"  # the certificate has no IP address
DATABASE = "vault"
ROLE = "vault"  # as in grants.sql
PASSWORD = "vaultpw"
SCRIPTS = ("deploy/postgresql/schema.sql", "deploy/postgresql/grants.sql")
CLIENT_RULES = f"""\
hostssl all         {ROLE}  127.0.0.1/32 scram-sha-256
host    all         {ADMIN} 127.0.0.1/32 scram-sha-256
host    replication {ADMIN} 127.0.0.1/32 scram-sha-256
"""


class ReplicatedPostgres:
    """Runs until `closing` is closed. The replica is a synchronous standby, except during a failover.

    The CA's certificate and the servers' logs go to `directory`. `wait` waits for a condition with a description.
    """

    def __init__(
        self, directory: Path, closing: ExitStack, wait: Callable[[Callable[[], object], str], object]
    ) -> None:
        self._package = package("postgres")
        self._ca_file = directory / "postgres-ca.pem"
        self._wait = wait
        self.primary = closing.enter_context(running_postgres())
        self.replica = Postgres(self._package, folder("postgres-replica-"), {})
        closing.callback(shutil.rmtree, self.replica.home)
        self._require_tls()
        _configure(self.primary, "wal_keep_size", "256MB")  # a stopped replica must be able to catch up
        _query(self.primary, f"CREATE ROLE {ROLE} LOGIN PASSWORD '{PASSWORD}'")
        closing.callback(self.replica.crash)
        self.rebuild_replica()
        for number, server in enumerate((self.primary, self.replica)):
            closing.callback(shutil.copyfile, server.home / "log", directory / f"postgres-{number}.log")

    def format_stanza(self, ports: Sequence[int], database: str = DATABASE) -> str:
        """Return the storage stanza of a node that reaches the servers at `ports`."""
        hosts = ",".join(f"{HOST_NAME}:{port}" for port in ports)
        url = f"postgres://{ROLE}:{PASSWORD}@{hosts}/{database}?sslmode=verify-full&sslrootcert={self._ca_file}"
        return f'"postgresql" {{\n  connection_url = "{url}"\n  skip_create_table = "true"\n}}'

    def create_tables(self, release: str = "") -> None:
        """Replace the database with an empty one, by the scripts of the commit `release`, or else of this version."""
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
        """Make the replica asynchronous, and let it receive no further commits."""
        _configure(self.primary, "synchronous_standby_names", "")
        _configure(self.replica, "primary_conninfo", "")
        self._wait(lambda: not self._list_replication_states(), "the replica is disconnected")

    def read_replica_index(self) -> int:
        """Return the last index of the nodes' log on the replica."""
        query = (
            "SELECT max(index) FROM (SELECT index FROM strongroom_log UNION SELECT index FROM strongroom_states) AS i"
        )
        return _query(self.replica, query, DATABASE)[0]

    def promote_replica(self) -> None:
        """Swap the roles. The old primary is not touched, and the new one has no standby until `rebuild_replica`."""
        assert _query(self.replica, "SELECT pg_promote()") == [True], self.replica.log[-2000:]
        self.primary, self.replica = self.replica, self.primary

    def rebuild_replica(self) -> None:
        """Replace the replica with a copy of the primary, and make it synchronous."""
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
        """Return the number of the primary's backends by node ID, including those whose client has left."""
        names = _query(self.primary, f"SELECT application_name FROM pg_stat_activity WHERE usename = '{ROLE}'")
        return Counter(name.removeprefix("strongroom ") for name in names)

    def _list_replication_states(self) -> list[str]:
        return _query(self.primary, "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'")

    def _require_tls(self) -> None:
        ca = trustme.CA()  # valid for centuries, and so for a node with a wrong clock
        ca.cert_pem.write_to_path(self._ca_file)
        leaf = ca.issue_cert(HOST_NAME)
        data = self.primary.home / "data"
        for name, pem in (("server.crt", leaf.cert_chain_pems[0]), ("server.key", leaf.private_key_pem)):
            pem.write_to_path(data / name)
            (data / name).chmod(0o600)
            shutil.chown(data / name, data.stat().st_uid)
        (data / "pg_hba.conf").write_text(CLIENT_RULES)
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
