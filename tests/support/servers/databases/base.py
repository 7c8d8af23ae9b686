"""What test servers of databases have in common: a folder of their own, another user than root, a life of starts and stops."""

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
        """`home` has its data and its log."""
        self.home = home
        self.port = free_port()
        self._server = server
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def log(self) -> str:
        return (self.home / "log").read_text(errors="replace")

    @abstractmethod
    def command(self) -> list[str | Path]:
        """How it is started."""

    @abstractmethod
    def is_ready(self, pid: int) -> bool:
        """Whether the process takes connections."""

    def start(self) -> None:
        """Start it, and wait until it takes connections."""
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
        """End it and all connections, in good order."""
        self._end(self.stops_with)

    def crash(self) -> None:
        """End it at once; what it had not written is recovered when it starts again."""
        self._end(self.crashes_with)

    def _end(self, how: signal.Signals) -> None:
        if self._process is None:
            return
        self._process.send_signal(how)
        self._process.send_signal(signal.SIGCONT)
        self._process.wait(START_SECONDS_MAX)
        self._process = None

    def freeze(self) -> None:
        """Take new connections and answer none. Those that there are may go on."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Go on after `freeze`."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)


def folder(prefix: str) -> Path:
    """A new folder for the user that the server runs as."""
    home = Path(tempfile.mkdtemp(prefix=prefix))
    if user := without_root():
        os.chown(home, user["user"], user["group"])
    return home


def run(command: list[str | Path], server: Package | None = None, text: str = "") -> None:
    """Run a program of the server, as the user that it runs as."""
    environment = None if server is None else server.environment
    done = subprocess.run(
        command, check=False, input=text, capture_output=True, text=True, env=environment, cwd="/",
        timeout=START_SECONDS_MAX, **without_root(),
    )  # fmt: skip
    assert not done.returncode, done.stdout[-2000:] + done.stderr[-2000:]
