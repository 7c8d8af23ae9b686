"""Process hardening: the open file limit, exempting the store from locked memory, and the lifetime of children."""

import asyncio
import contextlib
import ctypes
import os
import resource
import signal
from pathlib import Path
from typing import Final

from strongroom_node.process.environment import OOM_POLICY_VARIABLE
from strongroom_storage.process_memory import load_libc, set_process_option

_PR_SET_PDEATHSIG: Final = 1

FILES_RESERVED: Final = 192
"""Descriptors reserved for storage, logs, the cluster and libraries. A node exits if it cannot open its journal."""

_CONNECTIONS_MIN: Final = 16

UNLOCK_INTERVAL_SECONDS: Final = 60.0
"""Interval at which the store's memory maps, which may have grown, are unlocked again."""


def raise_file_limit() -> int:
    """Raise the soft limit on open files to the hard limit, and return how many are available for connections."""
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        soft_limit = hard_limit
    if soft_limit == resource.RLIM_INFINITY:
        return 1 << 20
    return max(soft_limit - FILES_RESERVED, _CONNECTIONS_MIN)


def unlock_file_mappings(directory: Path) -> int:
    """Unlock the memory maps of files under a directory, and return their number.

    These maps need no `mlock`: they hold only ciphertext, and may be larger than memory.
    """
    prefix = f"{directory.resolve()}/"
    libc = load_libc()
    count = 0
    for line in Path("/proc/self/maps").read_text(errors="replace").splitlines():
        parts = line.split(maxsplit=5)
        if len(parts) == 6 and parts[5].startswith(prefix):
            first, last = (int(part, 16) for part in parts[0].split("-"))
            count += libc.munlock(ctypes.c_void_p(first), ctypes.c_size_t(last - first)) == 0
    return count


async def keep_file_mappings_unlocked(directory: Path) -> None:
    """Call `unlock_file_mappings` periodically, because the maps grow. Runs until canceled."""
    while True:
        unlock_file_mappings(directory)
        await asyncio.sleep(UNLOCK_INTERVAL_SECONDS)


def exit_with_parent() -> None:
    """Have the kernel kill this process when its parent exits."""
    set_process_option(_PR_SET_PDEATHSIG, signal.SIGKILL, failure_event="cannot make the process exit with its parent")


def raise_oom_score() -> None:
    """Make the kernel kill this child before the server when memory runs out, because a restart can seal the node.

    The child becomes the first victim of the whole host. By default, systemd and Kubernetes then stop the server too,
    so the unit must opt in. Call this before `disable_core_dumps`, after which only root can write the file.
    """
    if os.environ.get(OOM_POLICY_VARIABLE) != "continue":
        return
    with contextlib.suppress(OSError):  # not every system has the file
        Path("/proc/self/oom_score_adj").write_text("1000")
