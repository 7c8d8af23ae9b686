"""Real PostgreSQL servers on loopback, each with its own directory, that tests can stop, crash and freeze."""

import atexit
import functools
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE, DatabaseServer, folder, run
from support.servers.debian import Package, package

SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "fsync": "off",
    "max_connections": "200",
    "shared_buffers": "16MB",
    "dynamic_shared_memory_type": "mmap",  # containers have little /dev/shm
}


class Postgres(DatabaseServer):
    """One PostgreSQL."""

    stops_with = signal.SIGINT
    crashes_with = signal.SIGQUIT

    def __init__(self, server: Package, home: Path, settings: dict[str, str]) -> None:
        """`settings` as in postgresql.conf."""
        super().__init__(server, home)
        self._settings = {**SETTINGS, "port": str(self.port), **settings}

    @property
    def url(self) -> str:
        """The superuser's connection URL."""
        return f"postgresql://{ADMIN}:{ADMIN_PASSWORD}@{self.address}/{DATABASE}?sslmode=disable"

    def command(self) -> list[str | Path]:
        settings = [part for name, value in self._settings.items() for part in ("-c", f"{name}={value}")]
        return [self._server.program, "-D", self.home / "data", *settings]

    def is_ready(self, pid: int) -> bool:
        """Check the last line of the PID file, in which the server reports readiness."""
        try:
            lines = (self.home / "data" / "postmaster.pid").read_text().split("\n")
        except FileNotFoundError:
            return False
        return lines[0] == str(pid) and len(lines) > 7 and lines[7].strip() == "ready"


@contextmanager
def running_postgres(version: int | None = None, /, **settings: str) -> Iterator[Postgres]:
    """Run a server with the superuser `vaultadmin` and the database `app`.

    The default is Debian's server; the test is skipped if that is unavailable. A major `version` selects
    conda-forge's build, and is for tests marked `interop`.
    """
    server = package("postgres") if version is None else _find_conda_server(version)
    home = folder("postgres-")
    try:
        run(["cp", "--archive", "--reflink=auto", _prepare_data(server), home / "data"])
        instance = Postgres(server, home, settings)
        instance.start()
        try:
            yield instance
        finally:
            instance.stop()
    finally:
        shutil.rmtree(home)


@functools.cache
def _find_conda_server(version: int) -> Package:
    # The root "/" leaves the library path alone: conda's programs find their own libraries.
    return Package(Path("/"), find_program(f"postgresql-{version}", "postgres"))


@functools.cache
def _prepare_data(server: Package) -> Path:
    """Return a pristine data directory to copy. Initializing one takes seconds."""
    home = folder("postgres-")
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    (home / "password").write_text(ADMIN_PASSWORD)
    command = [server.program.with_name("initdb"), "-D", home / "data", "-U", ADMIN, f"--pwfile={home}/password"]
    command += ["--auth=scram-sha-256", "--encoding=UTF8", "--locale=C.UTF-8", "--wal-segsize=1", "--no-sync"]
    run(command, server)
    run([server.program, "--single", "-D", home / "data", "postgres"], server, f"CREATE DATABASE {DATABASE};\n")
    return home / "data"
