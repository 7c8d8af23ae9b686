"""The events of KV mounts, with Vault's types and metadata."""

from typing import Final

from strongroom_node.engines.kv.engine import KVEngine
from strongroom_node.engines.kv.record import SecretMetadata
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
    "metadata-delete": ("metadata/", ""),
}
"""For each operation on a KV v2 secret, the prefixes of its event's `path` and `data_path`; "" omits `data_path`."""

_EVENT_OVERHEAD_BYTES: Final = 400
"""Bytes that an event's keys and fixed fields add to a transaction."""


def emit_change(engine: KVEngine, tx: Transaction, event_type: str, path: str, data_path: str = "") -> None:
    """Emit the event of a KV v1 secret, or of a mount's configuration."""
    engine.system.events.emit(tx, event_type, _build_metadata(event_type.partition("/")[2], path, data_path))


def emit_secret_change(
    engine: KVEngine, tx: Transaction, operation: str, path: str, secret: SecretMetadata | None
) -> None:
    """Emit the event of a KV v2 secret. `secret` is its new record."""
    prefix, data_prefix = _PREFIXES[operation]
    metadata = _build_metadata(operation, prefix + path, data_prefix and data_prefix + path)
    if secret is not None:
        metadata |= {"current_version": str(secret.current_version), "oldest_version": str(secret.oldest_version)}
    engine.system.events.emit(tx, f"kv-v2/{operation}", metadata)


def estimate_event_bytes(engine: KVEngine, path: str) -> int:
    """Return an upper bound for the bytes that the event of one change adds to a transaction."""
    if not engine.system.events.is_enabled:
        return 0
    return _EVENT_OVERHEAD_BYTES + len((engine.system.namespace.path + 3 * engine.mount.path + 2 * path).encode())


def _build_metadata(operation: str, path: str, data_path: str) -> dict[str, str]:
    metadata = {"modified": "true", "operation": operation, "path": path}
    return metadata | {"data_path": data_path} if data_path else metadata
