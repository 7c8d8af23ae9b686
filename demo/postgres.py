"""Run a temporary PostgreSQL for the demo, if it is installed."""

import os
import pwd
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from nodes import DemoFailed

ADMIN, PASSWORD = "admin", "demo-admin"
START_SECONDS_MAX = 60.0


def find_programs() -> Path | None:
    """Return the directory of PostgreSQL's server programs, which distributions keep outside `PATH`."""
    initdb = shutil.which("initdb")
    folders = [Path(initdb).resolve().parent] if initdb else []
    folders += sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    return next((folder for folder in folders if (folder / "postgres").exists() and (folder / "initdb").exists()), None)


class Postgres:
    """A new, unstarted server with the superuser `admin`, in its own directory."""

    def __init__(self, folder: Path) -> None:
        """Initialize the data directory with the programs in `folder`."""
        self.home = Path(tempfile.mkdtemp(prefix="strongroom-demo-"))
        self.options: dict[str, Any] = {"cwd": "/"}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            nobody = pwd.getpwnam("nobody")
            self.options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            os.chown(self.home, nobody.pw_uid, nobody.pw_gid)
        password, data = self.home / "password", self.home / "data"
        password.write_text(PASSWORD)
        command = [
            folder / "initdb",
            "-D",
            data,
            "-U",
            ADMIN,
            f"--pwfile={password}",
            "-A",
            "scram-sha-256",
            "--no-sync",
        ]
        subprocess.run(command, check=True, capture_output=True, timeout=START_SECONDS_MAX, **self.options)
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "port": self.port}
        self.command = [folder / "postgres", "-D", data, *(f"--{name}={value}" for name, value in settings.items())]

    @property
    def url(self) -> str:
        """The URL of the default database."""
        return f"postgresql://{ADMIN}:{PASSWORD}@127.0.0.1:{self.port}/postgres"

    def is_ready(self) -> bool:
        """Return whether the server accepts connections, according to the last line of its PID file."""
        file = self.home / "data" / "postmaster.pid"
        return file.exists() and file.read_text().rstrip().endswith("ready")


@contextmanager
def running_postgres(folder: Path) -> Iterator[int]:
    """Start a server for the duration of the block, and yield its port."""
    postgres = Postgres(folder)
    try:
        server = subprocess.Popen(postgres.command, stderr=subprocess.DEVNULL, **postgres.options)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not postgres.is_ready():
                if server.poll() is not None or time.monotonic() > deadline:
                    raise DemoFailed("PostgreSQL did not start")
                time.sleep(0.05)
            yield postgres.port
        finally:
            server.terminate()
            server.wait(START_SECONDS_MAX)
    finally:
        shutil.rmtree(postgres.home)
