"""The events of KV mounts, with Vault's types and metadata."""

from collections.abc import Iterable
from typing import Final

import msgspec

from strongroom_node.engines.kv.engine import METADATA, UNVERSIONED_PREFIX, KVEngine, is_versioned
from strongroom_node.engines.kv.record import SecretMetadata, decode_secret
from strongroom_storage.transaction import Transaction

_PREFIXES: Final = {
    "data-write": ("data/", "data/"),
    "data-patch": ("data/", "data/"),
    "data-delete": ("data/", ""),
    "delete": ("delete/", ""),
    "undelete": ("undelete/", "data/"),
    "destroy": ("destroy/", ""),
    "metadata-write": ("metadata/", "metadata/"),
    "metadata-patch": ("metadata/", "metadata/"),
    "trim": ("destroy/", ""),
    "expire": ("delete/", ""),
    "refresh": ("undelete/", "data/"),
}
"""For each operation on a KV v2 secret, the prefixes of its event's `path` and `data_path`; "" omits `data_path`.

Vault lacks the last three. They have their own types, so that no subscriber takes them for a client's request, and the
paths and version fields by which Vault Proxy, which ignores the type, evicts versions from its cache.
"""

_VERSION_FIELDS: Final = {
    "delete": "deleted_versions",
    "undelete": "undeleted_versions",
    "destroy": "destroyed_versions",
    "trim": "destroyed_versions",
    "expire": "deleted_versions",
    "refresh": "undeleted_versions",
}
"""The metadata that names an operation's versions. Without it, Vault Proxy does not find the secret in its cache."""

VERSIONS_PER_EVENT: Final = 100
"""A longer list of versions takes several events. A hundred numbers of 16 digits leave half of an event for paths."""

UNMOUNT_EVENTS_MAX: Final = 1000
"""A larger mount gets one event instead of one for each secret, which would push the others' events out of the log."""
_UNMOUNT_EVENTS_PER_TRANSACTION: Final = 100

_EVENT_OVERHEAD_BYTES: Final = 400
"""Bytes that an event's keys and fixed fields add to a transaction."""
_DATA_DELETE_OVERHEAD_BYTES: Final = 240
"""Bytes that the second event of a removal adds to a transaction, besides its paths."""


def emit_change(engine: KVEngine, tx: Transaction, event_type: str, path: str, data_path: str = "") -> None:
    """Emit an event without version numbers, such as that of a KV v1 secret or of a mount's configuration."""
    engine.system.events.emit(tx, event_type, _build_metadata(event_type.partition("/")[2], path, data_path))


def emit_secret_change(
    engine: KVEngine, tx: Transaction, operation: str, path: str, secret: SecretMetadata, versions: Iterable[int] = ()
) -> None:
    """Emit the event of a KV v2 secret. `secret` provides the current and the oldest version.

    An operation on versions names those of `versions` that the secret has ever had. This includes trimmed
    versions, which a client may still have in its cache.
    """
    prefix, data_prefix = _PREFIXES[operation]
    metadata = _build_metadata(operation, prefix + path, data_prefix and data_prefix + path)
    metadata |= {"current_version": str(secret.current_version), "oldest_version": str(secret.oldest_version)}
    if (field := _VERSION_FIELDS.get(operation)) is None:
        engine.system.events.emit(tx, f"kv-v2/{operation}", metadata)
        return
    numbers = sorted(number for number in versions if 0 < number <= secret.current_version)
    for start in range(0, len(numbers), VERSIONS_PER_EVENT):
        batch = numbers[start : start + VERSIONS_PER_EVENT]
        engine.system.events.emit(tx, f"kv-v2/{operation}", metadata | {field: msgspec.json.encode(batch).decode()})


def emit_custom_metadata_change(engine: KVEngine, tx: Transaction, path: str, secret: SecretMetadata) -> None:
    """Emit a `refresh` of the stored versions if `secret` changes the custom metadata, which a read of each returns.

    Call this before the record is written.
    """
    before = tx.get_cached(METADATA + path, decode_secret)
    if before is not None and before.custom_metadata != secret.custom_metadata:
        emit_secret_change(engine, tx, "refresh", path, secret, secret.list_stored_versions())


def emit_secret_removal(engine: KVEngine, tx: Transaction, path: str) -> None:
    """Emit the events of a KV v2 secret that no longer exists at `path`.

    Vault sends only `metadata-delete`. Its clients compare an event's `path` with the data path that they have read,
    so without the `data-delete` they would keep serving the removed secret.
    """
    emit_change(engine, tx, "kv-v2/data-delete", f"data/{path}")
    emit_change(engine, tx, "kv-v2/metadata-delete", f"metadata/{path}")


async def emit_unmount(engine: KVEngine) -> None:
    """Emit an event for each secret of a mount that no longer serves requests at its path.

    The single event of a large mount has no `path`. That makes Vault Proxy reconnect after ten seconds, and then read
    everything in its cache again.
    """
    if not engine.system.events.is_enabled:
        return
    event_type = "kv-v2/unmount" if is_versioned(engine.mount) else "kv-v1/unmount"
    paths = [f"data/{name}" for name in engine.view.walk(METADATA, limit=UNMOUNT_EVENTS_MAX + 1)]
    paths += engine.view.walk(UNVERSIONED_PREFIX, limit=UNMOUNT_EVENTS_MAX + 1)
    if len(paths) > UNMOUNT_EVENTS_MAX:
        await engine.system.events.send(event_type, {"modified": "true", "operation": "unmount", "data_path": ""})
        return
    for start in range(0, len(paths), _UNMOUNT_EVENTS_PER_TRANSACTION):
        with engine.view.transaction() as tx:
            for path in paths[start : start + _UNMOUNT_EVENTS_PER_TRANSACTION]:
                emit_change(engine, tx, event_type, path)
        await tx.commit()


def estimate_event_bytes(engine: KVEngine, path: str, *, is_removal: bool = False) -> int:
    """Return an upper bound for the bytes that the events of one change add to a transaction."""
    if not engine.system.events.is_enabled:
        return 0
    namespace, mount = engine.system.namespace.path, engine.mount.path
    if is_removal:
        return _EVENT_OVERHEAD_BYTES + _DATA_DELETE_OVERHEAD_BYTES + 2 * len((namespace + 2 * mount + path).encode())
    return _EVENT_OVERHEAD_BYTES + len((namespace + 3 * mount + 2 * path).encode())


def _build_metadata(operation: str, path: str, data_path: str) -> dict[str, str]:
    metadata = {"modified": "true", "operation": operation, "path": path}
    return metadata | {"data_path": data_path} if data_path else metadata
