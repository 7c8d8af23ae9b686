"""The names and metadata of a KV mount's secrets, for tools that work across mounts. No value is read here."""

from typing import Final

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA, UNVERSIONED_PREFIX, is_versioned
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.sdk.mount import Mount
from strongroom_storage.errors import InputRefused
from strongroom_storage.view import StorageView

VERSIONED_PREFIXES: Final = ("data", "metadata", "delete", "undelete", "destroy", "subkeys")
"""The first path segments under which KV v2 serves a secret."""

SECRET_KEY_PREFIXES: Final = (METADATA, UNVERSIONED_PREFIX)
"""The storage prefixes that have one key for each secret."""


def is_kv_mount(mount: Mount) -> bool:
    """Return whether a mount is a KV secrets engine of either version."""
    return mount.type in {"kv", "generic"} and not (mount.is_auth or mount.is_external)


def is_versioned_mount(mount: Mount) -> bool:
    """Return whether a mount is KV v2."""
    return is_kv_mount(mount) and is_versioned(mount)


def list_secret_names(view: StorageView, folder: str, after: str, limit: int) -> list[str]:
    """Return up to `limit` sorted names below a folder that follow `after`. All names are relative to the mount.

    During an upgrade to version 2, a mount has secrets in both layouts.
    """
    relative_cursor = after[len(folder) :]
    names = view.walk(METADATA + folder, relative_cursor, limit)
    if unversioned := view.walk(UNVERSIONED_PREFIX + folder, relative_cursor, limit):
        names = sorted({*names, *unversioned})[:limit]
    return [folder + name for name in names] if folder else names


def has_secret(view: StorageView, name: str) -> bool:
    """Return whether a secret exists. Nothing is decrypted."""
    try:
        return any(view.get_modify_index(prefix + name) for prefix in SECRET_KEY_PREFIXES)
    except InputRefused:  # no record can have this name
        return False


def read_secret_metadata(view: StorageView, name: str) -> SecretMetadata | None:
    """Return a KV v2 secret's record. The read bypasses the cache, so that a scan does not evict records in use."""
    packed = view.get(METADATA + name)
    return None if packed is None else record.decode_secret(packed)
