"""Process hardening: keeps keys out of core dumps and swap, and raises the open file limit."""

import asyncio
import contextlib
import ctypes
import os
import resource
import signal
from pathlib import Path
from typing import Final

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_DUMPABLE: Final = 4
_MCL_CURRENT: Final = 1
_MCL_FUTURE: Final = 2
_MCL_ONFAULT: Final = 4
_CAP_IPC_LOCK: Final = 14

FILES_RESERVED: Final = 192
"""File descriptors reserved for storage, logs, the cluster and libraries. If the journal gets none, the node exits."""

_CONNECTIONS_MIN: Final = 16

UNLOCK_INTERVAL_SECONDS: Final = 60.0
"""Interval at which the store's memory maps, which may have grown, are unlocked again."""


class MemoryLockFailed(OSError):
    """Memory could not be locked; the message says why."""


def disable_core_dumps() -> None:
    """Disable core dumps, and block debuggers and `/proc/PID/mem` for other processes of the same user."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    _load_libc().prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)


def raise_file_limit() -> int:
    """Raise the soft limit on open files to the hard limit, and return how many are available for connections."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        soft = hard
    if soft == resource.RLIM_INFINITY:
        return 1 << 20
    return max(soft - FILES_RESERVED, _CONNECTIONS_MIN)


def require_lockable_memory() -> None:
    """Raise MemoryLockFailed unless memory can be locked without a limit.

    Under a limit, locking would succeed at first, but growing the store's memory map would fail later.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if soft != resource.RLIM_INFINITY and not _has_capability(_CAP_IPC_LOCK):
        raise MemoryLockFailed("neither CAP_IPC_LOCK nor an unlimited RLIMIT_MEMLOCK")


def lock_memory() -> None:
    """Keep every page this process touches out of swap. Raises MemoryLockFailed."""
    require_lockable_memory()
    libc = _load_libc()
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) != 0:
        raise MemoryLockFailed(os.strerror(ctypes.get_errno()))


def unlock_file_mappings(directory: Path) -> int:
    """Unlock the memory maps of files under a directory, and return their number.

    They hold only ciphertext and may be larger than memory.
    """
    prefix = f"{directory.resolve()}/"
    libc = _load_libc()
    count = 0
    for line in Path("/proc/self/maps").read_text(errors="replace").splitlines():
        parts = line.split(maxsplit=5)
        if len(parts) == 6 and parts[5].startswith(prefix):
            first, last = (int(part, 16) for part in parts[0].split("-"))
            count += libc.munlock(ctypes.c_void_p(first), ctypes.c_size_t(last - first)) == 0
    return count


async def keep_file_mappings_unlocked(directory: Path) -> None:
    """Unlock the maps periodically, because they grow. Runs until canceled."""
    while True:
        unlock_file_mappings(directory)
        await asyncio.sleep(UNLOCK_INTERVAL_SECONDS)


def exit_with_parent() -> None:
    """Have the kernel kill this process when its parent exits."""
    _load_libc().prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def _load_libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _has_capability(number: int) -> bool:
    try:
        status = Path("/proc/self/status").read_text()
    except OSError:
        return False
    for line in status.splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False
