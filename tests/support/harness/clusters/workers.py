"""Nodes that serve all clients from worker processes, so that a test knows which process responded."""

import re
import sys
from pathlib import Path

from support.harness.clusters.cluster import Node

_PROGRAM = """#!{python}
import os
import sys
from strongroom_node.cli.main import main
{patch}
sys.exit(main())
"""
_WORKERS_ONLY = """
from strongroom_node.workers.pool import WorkerPool
WorkerPool.core_connections_per_cycle = 0
os.environ["VAULT_WORKERS"] = "2"
"""


def write_patched_command(folder: Path, patch: str, name: str = "patched") -> Path:
    """Return a `strongroom` command that first runs the Python code `patch`."""
    program = folder / name
    program.write_text(_PROGRAM.format(python=sys.executable, patch=patch))
    program.chmod(0o700)
    return program


def write_workers_only_command(folder: Path) -> Path:
    """Return a `strongroom` command whose server has two workers, and serves no client itself while a worker can."""
    return write_patched_command(folder, _WORKERS_ONLY, "only-workers")


def workers(node: Node) -> list[int]:
    """Return the PIDs of the serving workers."""
    return [int(pid) for pid in re.findall(r"worker started: pid=(\d+)", node.log) if is_process_running(int(pid))]


def is_process_running(pid: int) -> bool:
    """Return whether a process is running. An unreaped zombie is not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False
