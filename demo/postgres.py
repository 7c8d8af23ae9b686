"""A PostgreSQL for the length of the demo, if one is installed."""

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


def programs() -> Path | None:
    """Where PostgreSQL has its programs; distributions keep the server's out of the way."""
    found = shutil.which("initdb")
    folders = [Path(found).resolve().parent] if found else []
    folders += sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    return next((folder for folder in folders if (folder / "postgres").exists() and (folder / "initdb").exists()), None)


class Postgres:
    """A new server with the superuser `admin`, in a folder of its own; not started yet."""

    def __init__(self, folder: Path) -> None:
        """`folder` has the programs."""
        self.home = Path(tempfile.mkdtemp(prefix="strongroom-demo-"))
        self.options: dict[str, Any] = {"cwd": "/"}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            nobody = pwd.getpwnam("nobody")
            self.options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            os.chown(self.home, nobody.pw_uid, nobody.pw_gid)
        password, data = self.home / "password", self.home / "data"
        password.write_text(PASSWORD)
        made = [folder / "initdb", "-D", data, "-U", ADMIN, f"--pwfile={password}", "-A", "scram-sha-256", "--no-sync"]
        subprocess.run(made, check=True, capture_output=True, timeout=START_SECONDS_MAX, **self.options)
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "port": self.port}
        self.command = [folder / "postgres", "-D", data, *(f"--{name}={value}" for name, value in settings.items())]

    @property
    def url(self) -> str:
        """Where its first database is."""
        return f"postgresql://{ADMIN}:{PASSWORD}@127.0.0.1:{self.port}/postgres"

    def is_ready(self) -> bool:
        """Whether it takes connections, which it notes at the end of its PID file."""
        file = self.home / "data" / "postmaster.pid"
        return file.exists() and file.read_text().rstrip().endswith("ready")


@contextmanager
def running_postgres(folder: Path) -> Iterator[int]:
    """Start a server for the duration of the block, and yield its port."""
    made = Postgres(folder)
    try:
        server = subprocess.Popen(made.command, stderr=subprocess.DEVNULL, **made.options)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not made.is_ready():
                if server.poll() is not None or time.monotonic() > deadline:
                    raise DemoFailed("PostgreSQL did not start")
                time.sleep(0.05)
            yield made.port
        finally:
            server.terminate()
            server.wait(START_SECONDS_MAX)
    finally:
        shutil.rmtree(made.home)
