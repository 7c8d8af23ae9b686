"""Whether memory that is not locked can reach a disk."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from strongroom_node.process.cgroups import walk_up_cgroups

LOCK_REMEDY: Final = (
    "Set LimitMEMLOCK=infinity in the systemd unit, give the container IPC_LOCK, or disable swap. If swap is"
    " encrypted, or on a test machine, set disable_mlock = true."
)

_SWAPS_FILE: Final = Path("/proc/swaps")


def can_be_swapped() -> bool:
    """Return whether the machine has a swap area, and no cgroup of this process forbids its use."""
    for directory in walk_up_cgroups():
        with suppress(OSError):  # the root has no such file
            if (directory / "memory.swap.max").read_text().strip() == "0":
                return False
    try:
        return len(_SWAPS_FILE.read_bytes().splitlines()) > 1  # the first line is a header
    except FileNotFoundError:  # the kernel was built without swap
        return False
