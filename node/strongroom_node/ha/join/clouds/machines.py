"""What a cloud reports about its machines, and whether that proves that no node is missing. No I/O."""

from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

GROUP_SIZE_MIN: Final = 3
"""A smaller group is often one of several, such as one per zone, whose machines may not be listed yet."""

MANUAL_INIT_ADVICE: Final = "remove the initialize stanzas, and run `operator init` on one node"
NO_GROUP_REASON: Final = f"no scaling group confirms that every node was found: {MANUAL_INIT_ADVICE}"


class Machine(NamedTuple):
    """A machine that may have a disk. `addresses` is empty unless a node could be running there."""

    id: str
    addresses: tuple[str, ...]
    group_name: str = ""
    """Set if the listing names the machine's scaling group."""


class MachineListing(NamedTuple):
    """The machines that match a query, including stopped ones."""

    machines: Sequence[Machine]
    gap: str = ""
    """What the cloud says that it could not list, or ""."""


class ScalingGroup(NamedTuple):
    """An Auto Scaling group, a scale set or a managed instance group."""

    name: str
    desired_size: int
    machine_ids: frozenset[str]


class CloudProvider(Protocol):
    """One cloud's API, for one query. The methods raise RequestError."""

    listing_permissions: str
    group_permissions: str

    async def list_machines(self) -> MachineListing:
        """Return the matching machines of all pages."""

    async def fetch_group(self, machine: Machine) -> ScalingGroup | None:
        """Return the scaling group of a listed machine, if it has one."""


def find_group_mismatch(machines: Sequence[Machine], group: ScalingGroup | None) -> str:
    """Return why the listed machines may not be all nodes, or "" if they are exactly one complete group."""
    if group is None:
        return NO_GROUP_REASON
    listed_ids = {machine.id for machine in machines}
    if missing_ids := group.machine_ids - listed_ids:
        return f"the machine {min(missing_ids)} of the group {group.name} is not listed yet, or does not match"
    if extra_ids := listed_ids - group.machine_ids:
        return (
            f"the machine {min(extra_ids)} matches, but is not in the group {group.name}; with several groups,"
            f" {MANUAL_INIT_ADVICE}"
        )
    if len(listed_ids) != group.desired_size:
        return f"the group {group.name} has {len(listed_ids)} machines, and its desired size is {group.desired_size}"
    if group.desired_size < GROUP_SIZE_MIN:
        return f"the group {group.name} has fewer than {GROUP_SIZE_MIN} machines: enlarge it, or {MANUAL_INIT_ADVICE}"
    return ""
