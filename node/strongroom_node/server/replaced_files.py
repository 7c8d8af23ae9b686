"""Report that an update has replaced this process's code. A node never restarts itself, because that may seal it."""

from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_node.version import is_build_replaced
from strongroom_storage.aligned_timers import sleep_aligned

CHECK_INTERVAL_SECONDS: Final = 60.0

_MAPS_FILE: Final = Path("/proc/self/maps")
_DELETED_SUFFIX: Final = " (deleted)"

_log = structlog.get_logger("server")


def list_replaced_code(maps: str) -> set[str]:
    """Return the names of the deleted libraries and interpreters in the contents of `/proc/self/maps`."""
    names = set()
    for line in maps.splitlines():
        if line.endswith(_DELETED_SUFFIX) and "x" in line.split()[1]:
            name = line.removesuffix(_DELETED_SUFFIX).rpartition("/")[2]
            if ".so" in name or name.startswith("python"):  # not libffi's or a JIT compiler's temporary file
                names.add(name)
    return names


async def warn_of_replaced_files() -> None:
    """Log a warning whenever further files are replaced. Runs until canceled."""
    reported: set[str] = set()
    while path_exists(_MAPS_FILE, on_error=False):
        await sleep_aligned(CHECK_INTERVAL_SECONDS)
        names = list_replaced_code(_MAPS_FILE.read_text(errors="replace"))
        if is_build_replaced():
            names.add("strongroom")
        if not names <= reported:
            reported |= names
            _log.warning(
                "an update replaced files that this node still uses",
                files=",".join(sorted(names)),
                advice="restart the nodes one at a time",
            )
