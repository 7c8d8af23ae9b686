"""Writes the initial records of a new cluster at its first unseal: its name, ID and default mounts."""

import msgspec

from strongroom_node.core.mounts.table import Mount, MountTable, build_default_mounts, generate_accessor
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.version import VAULT_VERSION, read_build_version
from strongroom_storage.crypto.entropy import random_bytes, random_uuid

PRODUCT_VERSION = f"{VAULT_VERSION}+strongroom.{read_build_version().replace('+', '.')}.ent"
"""The version in API responses. Without `ent` after the `+`, Terraform omits settings that we implement.

See docs/design/migration.md#the-reported-version.
"""


async def write_initial_records(mounts: MountTable, settings: ClusterSettings, cluster_name: str, now: float) -> bool:
    """Write the cluster's name, ID, default mounts and version entry if missing. Return whether the cluster is new."""
    is_new = not settings.read("cluster").get("id")
    if is_new:
        name = cluster_name or f"vault-cluster-{random_bytes(4).hex()}"
        await settings.write("cluster", {"name": name, "id": random_uuid()})
    existing_mounts = mounts.all()
    for mount in build_default_mounts(now):
        if mount.path not in existing_mounts:
            await mounts.add(mount)
    history = settings.read("versions")
    if PRODUCT_VERSION not in history:
        previous_version = next(reversed(history), None)
        install_time = format_rfc3339(now)
        entry = {"build_date": "", "previous_version": previous_version, "timestamp_installed": install_time}
        await settings.write("versions", {**history, PRODUCT_VERSION: entry})
    return is_new


def build_development_mount(now: float, version: str) -> Mount:
    """Return the `secret/` mount of a development server."""
    return msgspec.convert(
        {
            "uuid": random_uuid(),
            "path": "secret/",
            "type": "kv",
            "accessor": generate_accessor("kv"),
            "description": "key/value secret storage",
            "options": {"version": version},
            "created": now,
        },
        Mount,
    )
