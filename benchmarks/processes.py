"""Read the resource use of a process tree from the kernel."""

import os
import time
from contextlib import suppress
from pathlib import Path

_SCHEDULED = 2  # CPUCLOCK_SCHED: the run time of all threads, in nanoseconds


def list_process_tree(pid: int) -> list[int]:
    """Return a process and its live descendants."""
    pids = [pid]
    for parent in pids:
        for task in Path(f"/proc/{parent}/task").glob("*"):
            with suppress(OSError):
                pids += [int(child) for child in (task / "children").read_text().split()]
    return pids


def cpu_seconds(pid: int) -> float:
    """Return the user and system CPU time of all threads in the tree."""
    return sum(map(own_cpu_seconds, list_process_tree(pid)))


def own_cpu_seconds(pid: int) -> float:
    """Return the CPU time of one process without its children, or 0 if it has exited."""
    with suppress(OSError):
        return time.clock_gettime(~pid << 3 | _SCHEDULED)  # clock_getcpuclockid(3)
    return 0.0


def exited_cpu_seconds(pid: int) -> float:
    """Return the CPU time of the children that a process has waited for, to the nearest clock tick."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")  # cutime and cstime in proc(5)


def resident_bytes(pid: int) -> int:
    """Return the tree's resident memory, including mapped files such as the LMDB store."""
    return sum(_read_status(process, "VmRSS") for process in list_process_tree(pid))


def anonymous_bytes(pid: int) -> int:
    """Return the tree's anonymous resident memory: heap and stacks."""
    return sum(_read_status(process, "RssAnon") for process in list_process_tree(pid))


def count_descriptors(pid: int) -> int:
    """Return the number of open files and sockets in the tree."""
    total = 0
    for process in list_process_tree(pid):
        with suppress(OSError):
            total += sum(1 for _ in Path(f"/proc/{process}/fd").iterdir())
    return total


def disk_bytes(folder: Path) -> int:
    """Return the disk space that a directory's files occupy."""
    total = 0
    for path in folder.rglob("*"):
        with suppress(OSError):  # deleted concurrently
            total += path.stat().st_blocks * 512
    return total


def _read_status(pid: int, name: str) -> int:
    with suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith(f"{name}:"):
                return int(line.split()[1]) * 1024
    return 0
