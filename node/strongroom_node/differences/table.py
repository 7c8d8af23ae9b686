"""All rows of the table. A row is a constant of one of the sections' modules."""

from collections.abc import Callable, Iterator
from typing import Final

from strongroom_node.differences import api, clients, cluster, engines, limits, logins, policies
from strongroom_node.differences.row import Difference, Effect
from strongroom_node.sdk.mount import Mount

_MODULES: Final = {
    "Policies": policies,
    "Logins and identity": logins,
    "Tokens and limits": limits,
    "Secrets engines": engines,
    "Names and requests": api,
    "Cluster, seals and audit": cluster,
    "CLI and agent": clients,
}
SECTIONS: Final = {
    title: {name: row for name, row in vars(module).items() if isinstance(row, Difference)}
    for title, module in _MODULES.items()
}
"""The rows by name, under their headings in the manual."""

ROWS: Final = {name: row for rows in SECTIONS.values() for name, row in rows.items()}


def iter_mount_changes(
    mount: Mount, product: str, *, get_effect: Callable[[Difference], Effect]
) -> Iterator[tuple[str, str]]:
    """Yield the relative path and the reason of each change that concerns all mounts of a built-in type."""
    mount_type = f"auth/{mount.type}" if mount.is_auth else mount.type
    for row in () if mount.is_external else ROWS.values():
        effect = get_effect(row)
        if mount_type in effect.mount_types and row.applies_to(product):
            yield effect.path, effect.reason.format(product=product)
