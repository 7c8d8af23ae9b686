"""The cgroups whose limits apply to this process."""

from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from strongroom_client.common.paths import is_directory

_OWN_CGROUP_FILE: Final = Path("/proc/self/cgroup")
_CGROUP_ROOT: Final = Path("/sys/fs/cgroup")


def walk_up_cgroups(v1_controller: str = "") -> Iterator[Path]:
    """Yield the directories from this process's cgroup, such as a systemd unit's, up to the root.

    Without `v1_controller`, they are those of cgroup v2. In a container, the root is the container's own cgroup, and
    the reported path may lie outside it and not exist.
    """
    try:
        groups = _OWN_CGROUP_FILE.read_text().splitlines()
    except OSError:
        groups = []
    hierarchies = [line.split(":", 2)[1:] for line in groups if line.count(":") >= 2]
    controllers, own_path = next(
        (hierarchy for hierarchy in hierarchies if v1_controller in hierarchy[0].split(",")), (v1_controller, "/")
    )
    # Controllers that share a hierarchy are mounted at a name like `cpu,cpuacct`, not always with a link for each.
    mount = _CGROUP_ROOT / (
        v1_controller if is_directory(_CGROUP_ROOT / v1_controller, on_error=False) else controllers
    )
    group = PurePosixPath("/", own_path)
    for ancestor in (group, *group.parents):
        yield mount / str(ancestor).lstrip("/")
