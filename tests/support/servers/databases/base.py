"""The base of the test database servers: a private directory, an unprivileged user, and process control."""

import os
import signal
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from pathlib import Path

from support.servers.debian import Package, without_root
from support.servers.server import free_port

ADMIN, ADMIN_PASSWORD, DATABASE = "vaultadmin", "adminpw", "app"
START_SECONDS_MAX = 120.0
POLL_SECONDS = 0.01


class DatabaseServer(ABC):
    """One server. It keeps its port and its data when it is started again."""

    stops_with = signal.SIGTERM
    crashes_with = signal.SIGKILL

    def __init__(self, server: Package, home: Path) -> None:
        """`home` holds the server's data and log."""
        self.home = home
        self.port = free_port()
        self._server = server
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def log(self) -> str:
        return (self.home / "log").read_text(errors="replace")

    @abstractmethod
    def command(self) -> list[str | Path]:
        """Return the command that starts the server."""

    @abstractmethod
    def is_ready(self, pid: int) -> bool:
        """Return whether the server accepts connections."""

    def start(self) -> None:
        """Start the server, and wait until it accepts connections."""
        with (self.home / "log").open("ab") as log:
            self._process = subprocess.Popen(
                self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self._server.environment,
                cwd=self.home, start_new_session=True, **without_root(),
            )  # fmt: skip
        deadline = time.monotonic() + START_SECONDS_MAX
        while not self.is_ready(self._process.pid):
            assert self._process.poll() is None, self.log[-2000:]
            assert time.monotonic() < deadline, self.log[-2000:]
            time.sleep(POLL_SECONDS)

    def stop(self) -> None:
        """Shut down the server and its connections cleanly."""
        self._terminate(self.stops_with)

    def crash(self) -> None:
        """Kill the server. It runs crash recovery at the next start."""
        self._terminate(self.crashes_with)

    def _terminate(self, how: signal.Signals) -> None:
        if self._process is None:
            return
        self._process.send_signal(how)
        self._process.send_signal(signal.SIGCONT)
        self._process.wait(START_SECONDS_MAX)
        self._process = None

    def freeze(self) -> None:
        """Suspend the server, so that new connections hang. Existing connections may continue."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Resume after `freeze`."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)


def folder(prefix: str) -> Path:
    """Create a directory that belongs to the server's user."""
    home = Path(tempfile.mkdtemp(prefix=prefix))
    if user := without_root():
        os.chown(home, user["user"], user["group"])
    return home


def run(command: list[str | Path], server: Package | None = None, text: str = "") -> None:
    """Run one of the server's programs as the server's user."""
    environment = None if server is None else server.environment
    done = subprocess.run(
        command, check=False, input=text, capture_output=True, text=True, env=environment, cwd="/",
        timeout=START_SECONDS_MAX, **without_root(),
    )  # fmt: skip
    assert not done.returncode, done.stdout[-2000:] + done.stderr[-2000:]
