"""Keep the keys in a process's memory out of core dumps and swap."""

import ctypes
import os
import resource
import sys
from pathlib import Path
from typing import Final

_PR_SET_DUMPABLE: Final = 4
_MCL_CURRENT: Final = 1
_MCL_FUTURE: Final = 2
_MCL_ONFAULT: Final = 4
_CAP_IPC_LOCK: Final = 14


class MemoryLockFailed(OSError):
    """Memory could not be locked; the message says why."""


def disable_core_dumps() -> None:
    """Disable core dumps, and block debuggers and `/proc/PID/mem` for other processes of the same user."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":  # the CLI also calls this on macOS, which has no `prctl`
        set_process_option(_PR_SET_DUMPABLE, 0, failure_event="cannot protect the process's memory from debuggers")


def set_process_option(option: int, value: int, *, failure_event: str) -> None:
    """Call `prctl`, and log a warning if it fails, as it may in a sandbox."""
    if load_libc().prctl(option, value, 0, 0, 0) != 0:
        reason = os.strerror(ctypes.get_errno())
        import logging  # noqa: PLC0415  -- the stall reporter keeps its imports to a minimum

        # Until the server log is installed, structlog writes to standard output, which some processes use for data.
        logging.getLogger("server").warning("%s: prctl failed: %s", failure_event, reason)


def require_lockable_memory() -> None:
    """Raise MemoryLockFailed unless memory can be locked without a limit.

    Under a limit, locking would succeed at first, but growing the store's memory map would fail later.
    """
    soft_limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if soft_limit != resource.RLIM_INFINITY and not _has_capability(_CAP_IPC_LOCK):
        raise MemoryLockFailed("the process has neither CAP_IPC_LOCK nor an unlimited RLIMIT_MEMLOCK")


def lock_memory() -> None:
    """Keep every page this process touches out of swap. Raises MemoryLockFailed."""
    require_lockable_memory()
    libc = load_libc()
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) != 0:
        raise MemoryLockFailed(os.strerror(ctypes.get_errno()))


def load_libc() -> ctypes.CDLL:
    """Return the C library of this process."""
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
