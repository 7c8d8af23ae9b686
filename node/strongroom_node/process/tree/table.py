"""Read the system's process table, find descendants in it, and signal them."""

import os
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

_SHELLS: Final = frozenset({"sh", "ash", "bash", "dash", "ksh", "mksh", "zsh", "fish", "csh", "tcsh"})
_PS_TIMEOUT_SECONDS: Final = 10


class ProcessEntry(NamedTuple):
    """A row of the process table. On Linux, `command` is empty, and is read only when it is needed."""

    pid: int
    parent_pid: int
    group_id: int
    start_time: str
    command: str = ""

    @property
    def identity(self) -> tuple[int, str]:
        """What distinguishes this process from a later one with the same ID."""
        return self.pid, self.start_time


def list_processes() -> list[ProcessEntry]:
    """List the visible processes, or none if the table cannot be read."""
    if sys.platform != "linux":
        return list_processes_with_ps()
    with suppress(OSError):
        # If /proc belongs to another PID namespace, its numbers name unrelated processes here.
        if os.readlink("/proc/self") == str(os.getpid()):  # noqa: PTH115 -- pathlib costs 5 ms
            names = filter(str.isdigit, os.listdir("/proc"))  # noqa: PTH208 -- as above
            return [entry for name in names if (entry := _read_entry(int(name)))]
    return []


def list_processes_with_ps() -> list[ProcessEntry]:
    """List the processes of a system without /proc, such as macOS."""
    import subprocess  # noqa: PLC0415 -- Linux does not need it

    command = ["/bin/ps", "-A", "-opid=", "-oppid=", "-opgid=", "-olstart=", "-oargs="]
    try:
        output = subprocess.check_output(command, env={"LC_ALL": "C"}, timeout=_PS_TIMEOUT_SECONDS)  # noqa: S603 -- fixed
    except OSError, subprocess.SubprocessError:
        return []
    rows = (os.fsdecode(line).split() for line in output.splitlines())
    return [ProcessEntry(int(row[0]), int(row[1]), int(row[2]), " ".join(row[3:8]), "".join(row[8:9])) for row in rows]


def _read_proc_file(pid: int, name: str) -> str:
    try:
        with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:  # noqa: PTH123 -- pathlib costs 5 ms
            return os.fsdecode(file.read())
    except OSError:
        return ""


def _read_entry(pid: int) -> ProcessEntry | None:
    fields = _read_proc_file(pid, "stat").rpartition(")")[2].split()  # the name before them may have any character
    return ProcessEntry(pid, int(fields[1]), int(fields[2]), fields[19]) if fields else None


def find_subtrees(table: Sequence[ProcessEntry], *, is_root: Callable[[ProcessEntry], bool]) -> list[ProcessEntry]:
    """Return the roots, and then their other descendants by generation."""
    members: list[ProcessEntry] = []
    children: dict[int, list[ProcessEntry]] = {}
    for entry in table:
        (members if is_root(entry) else children.setdefault(entry.parent_pid, [])).append(entry)
    for entry in members:
        members.extend(children.pop(entry.pid, ()))
    return members


def is_shell(entry: ProcessEntry) -> bool:
    """Return whether a process is a shell, which includes a running shell script."""
    command = entry.command or _read_proc_file(entry.pid, "cmdline").partition("\0")[0]
    return command.rpartition("/")[2].removeprefix("-") in _SHELLS


def find_foreground_members(members: Sequence[ProcessEntry]) -> list[ProcessEntry]:
    """Return the shells and their children, without the background jobs, which a script's trap can stop itself.

    The order is kept: a shell that is signalled after its children would run its next command when they exit.
    """
    shell_pids = {entry.pid for entry in members if is_shell(entry)}

    def is_background_job(entry: ProcessEntry) -> bool:
        return entry.parent_pid in shell_pids and bool(
            _read_background_traits(entry.pid) - _read_background_traits(entry.parent_pid)
        )

    background_jobs = set(find_subtrees(members, is_root=is_background_job))
    return [entry for entry in members if shell_pids & {entry.pid, entry.parent_pid} and entry not in background_jobs]


def _read_background_traits(pid: int) -> set[str]:
    """Return what a process retains of the state that POSIX gives a script's `command &`. Only Linux reveals it."""
    traits = set()
    mask = _read_proc_file(pid, "status").partition("\nSigIgn:")[2].partition("\n")[0]
    if int(mask or "0", 16) >> (signal.SIGINT - 1) & 1:  # not SIGQUIT, which bash always ignores
        traits.add("ignores SIGINT")
    with suppress(OSError):
        if os.readlink(f"/proc/{pid}/fd/0") == os.devnull:  # noqa: PTH115 -- pathlib costs 5 ms
            traits.add("has no input")
    return traits


def signal_process(entry: ProcessEntry, number: int) -> None:
    """Signal a process if it still exists and that is permitted. On Linux, never signal a successor with its ID."""
    with suppress(OSError), ExitStack() as cleanup:
        descriptor = None
        if sys.platform == "linux":
            with suppress(OSError, AttributeError):  # it needs Linux 5.3, and a sandbox may deny it
                descriptor = os.pidfd_open(entry.pid)
                cleanup.callback(os.close, descriptor)
            current_entry = _read_entry(entry.pid)
            if current_entry is None or current_entry.identity != entry.identity:
                return
        if descriptor is None:
            os.kill(entry.pid, number)
        else:
            signal.pidfd_send_signal(descriptor, number)
