"""Load and store KV v2 secrets in a transaction. Every change of a secret passes through `store_secret`."""

from collections.abc import Iterable
from typing import Final
from zlib import crc32

from msgspec.structs import replace

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import CONFIG_STORAGE_KEY, METADATA, KVEngine, build_data_key
from strongroom_node.engines.kv.events import emit_custom_metadata_change, emit_secret_change, emit_secret_removal
from strongroom_node.engines.kv.expiry import update_expiry_index
from strongroom_node.engines.kv.record import Config, SecretMetadata
from strongroom_node.sdk.errors import Internal
from strongroom_storage.transaction import Transaction

SYNC_FILTER_BYTES: Final = 4096
"""Size of the Bloom filter `Config.sync_filter`, which is part of the stored format.

With 1,000 synced secrets in a mount, 3 % of the other paths are false positives and need a lookup.
"""

_CONFIG_DEFAULT: Final = Config()


def load_config(tx: Transaction) -> Config:
    """Read the mount's configuration within a transaction."""
    return tx.get_cached(CONFIG_STORAGE_KEY, record.decode_config) or _CONFIG_DEFAULT


def load_secret(tx: Transaction, path: str) -> SecretMetadata | None:
    """Read a secret's metadata within a transaction."""
    return tx.get_cached(METADATA + path, record.decode_secret)


def store_secret(
    engine: KVEngine,
    tx: Transaction,
    path: str,
    secret: SecretMetadata | None,
    *,
    bodies: Iterable[tuple[int, bytes]] = (),
    erased_keys: Iterable[str] = (),
    config: Config | None = None,
    operation: str = "data-write",
    versions: Iterable[int] = (),
    may_expire: bool = True,
) -> None:
    """Write the metadata of the secret at `path`, or delete it if `secret` is None. `tx` is on the engine's view.

    `bodies` holds the number and JSON of each version whose data is not stored yet. `erased_keys` holds the storage
    keys of the version data to delete, from `build_data_key` or `list_data_keys`. Other version data is not touched, so
    renaming a secret moves only its metadata record.
    A caller that has loaded the mount's `config` in this transaction passes it, which saves a lookup.
    `operation` selects the type of the event to emit; "" emits no event. `versions` are those that the event names.
    A caller whose change adds no deletion time may pass `may_expire=False`, which saves a scan of the versions.
    """
    sync_filter = (config or load_config(tx)).sync_filter
    if sync_filter:
        checksum = crc32(path.encode())
        if sync_filter[checksum % SYNC_FILTER_BYTES] & 1 << (checksum >> 29):
            recoverable_until = _compute_undo_deadline(engine, load_secret(tx, path)) if secret is None else None
            engine.system.queue_sync(tx, path, recoverable_until=recoverable_until)
    if engine.system.events.is_enabled and operation:
        if secret is None:
            emit_secret_removal(engine, tx, path)
        else:
            emit_secret_change(engine, tx, operation, path, secret, versions)
            emit_custom_metadata_change(engine, tx, path, secret)
    if may_expire:
        update_expiry_index(engine, tx, path, secret)
    for key in erased_keys:
        tx.delete(key)
    if secret is None:
        tx.delete(METADATA + path)
        return
    for version_number, body in bodies:
        tx.put(build_data_key(secret, version_number), body)
    tx.put_cached(METADATA + path, record.encode(secret), record.decode_secret, secret)


def _compute_undo_deadline(engine: KVEngine, removed: SecretMetadata | None) -> float:
    """Return until when an undo can return the current version of a secret that is removed now, or 0."""
    window_seconds = engine.system.undo_window()
    has_data = removed is not None and removed.is_version_stored(removed.current_version)
    return engine.system.now() + window_seconds if has_data and window_seconds > 0 else 0.0


def enable_sync_for_path(tx: Transaction, path: str) -> None:
    """Make `store_secret` report every later change at `path` to secret sync. `tx` is on the engine's view."""
    config, checksum = load_config(tx), crc32(path.encode())
    sync_filter = bytearray(config.sync_filter or SYNC_FILTER_BYTES)
    sync_filter[checksum % SYNC_FILTER_BYTES] |= 1 << (checksum >> 29)
    if sync_filter != config.sync_filter:
        tx.put(CONFIG_STORAGE_KEY, record.encode(replace(config, sync_filter=bytes(sync_filter))))


def list_data_keys(secret: SecretMetadata) -> list[str]:
    """Return the storage keys of all versions that have data."""
    return [build_data_key(secret, version_number) for version_number in secret.list_stored_versions()]


def load_version_data(tx: Transaction, path: str, secret: SecretMetadata, version_number: int) -> bytes:
    """Read the JSON of a version that is not destroyed. Raises Internal if it is missing, as in a corrupt store."""
    body = tx.get(build_data_key(secret, version_number))
    if body is None:
        raise Internal(f"the data of version {version_number} of {path} is missing")
    return body
