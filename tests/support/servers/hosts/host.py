"""One Debian host of `network.py`: a container that has booted systemd."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.harness.polling import wait_for
from support.servers.hosts.roots import SYSTEM_PATH
from support.servers.hosts.shell import Shell


class Host(Shell):
    """A host, and root's shell on it."""

    def __init__(self, name: str, address: str, cgroup: Path) -> None:
        super().__init__("/root", {"PATH": SYSTEM_PATH, "LANG": "C.UTF-8"})
        self.name = name
        self.address = address
        self._cgroup = cgroup
        self._init_pid = ""

    def wait_for_boot(self) -> None:
        self._init_pid = wait_for(self._find_new_init, lambda: f"{self.name} did not start systemd")
        self._launcher = ["nsenter", "--all", "--target", self._init_pid]
        self.wait("[[ $(systemctl is-system-running --wait) =~ ^(running|degraded)$ ]]")

    def reboot(self) -> None:
        self.try_run("systemctl reboot")  # the shutdown may kill the shell
        self.wait_for_boot()

    def open_shell(self, home: str, **variables: str) -> Shell:
        """Return another shell of root, with its own home directory and variables. It lasts until a reboot."""
        self.path(home).mkdir(exist_ok=True)
        return Shell(home, {**self._variables, "HOME": home, **variables}, self._launcher)

    def path(self, name: str) -> Path:
        """Return the location of a host's file. It must not lead through an absolute link, which leaves the host."""
        return Path(f"/proc/{self._init_pid}/root", name.lstrip("/"))

    def upload(self, source: Path, destination: str) -> None:
        """Copy a file or a directory to the host."""
        self.path(destination).parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "-RHT", "--preserve=mode,timestamps", source, self.path(destination)], check=True)

    @contextmanager
    def entered_network(self) -> Iterator[None]:
        """Put the sockets, threads and processes that this thread creates in the host's network."""
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self._init_pid}/ns/net").open() as other:
            os.setns(other, os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(own, os.CLONE_NEWNET)

    def _find_new_init(self) -> str | None:
        try:
            pids = (self._cgroup / "payload/init.scope/cgroup.procs").read_text().split()
            statuses = {pid: Path(f"/proc/{pid}/status").read_text() for pid in pids if pid != self._init_pid}
        except OSError:
            return None
        return next((pid for pid, status in statuses.items() if "\t1\nNSpgid" in status), None)
