"""The index of the times at which versions expire through `delete_version_after`, and their `expire` events.

A read compares a version's deletion time with the clock, so only subscribers depend on this index. Each secret has an
entry for its next expiry: `expiry/<microseconds, 16 hex digits>-<secret ID>` holds its path. Earlier releases did
not maintain the index, so an entry may be stale, and is checked against the secret's record when it is due.
"""

import math
from typing import Final

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA, KVEngine
from strongroom_node.engines.kv.events import emit_secret_change
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_storage.transaction import Transaction

EXPIRY: Final = "expiry/"
ENTRY_OVERHEAD_BYTES: Final = 200
"""Bytes that replacing an index entry adds to a transaction, besides the secret's path."""
_ENTRIES_PER_TRANSACTION: Final = 16
"""A secret with 10,000 expired versions has about 100 kB of events, so these fit into one transaction."""


def update_expiry_index(engine: KVEngine, tx: Transaction, path: str, secret: SecretMetadata | None) -> None:
    """Replace the entry of the secret at `path`. Call this before its new record is written."""
    now = engine.now()
    old_key = _build_next_key(tx.get_cached(METADATA + path, record.decode_secret), now)
    new_key = _build_next_key(secret, now)
    if old_key and old_key != new_key:
        tx.delete(old_key)
    if new_key:
        tx.put(new_key, path.encode())


def _build_next_key(secret: SecretMetadata | None, now: int) -> str:
    """Return the key of a secret's first expiry after `now`, or "" if there is none."""
    if secret is None:
        return ""
    times = [version.deletion_time for version in secret.versions if version.deletion_time > now]
    return _build_key(secret, min(times)) if times else ""


def _build_key(secret: SecretMetadata, deletion_time: int) -> str:
    return f"{EXPIRY}{deletion_time:016x}-{secret.id}"


async def emit_expiries(engine: KVEngine) -> float:
    """Emit the events of the versions that have expired. Return the next expiry in Unix seconds, or infinity."""
    while names := engine.view.walk(EXPIRY, limit=_ENTRIES_PER_TRANSACTION):
        now = engine.now()
        if _parse_time(names[0]) > now:
            return _parse_time(names[0]) / MICROSECONDS
        with engine.view.transaction() as tx:
            for name in names:
                if _parse_time(name) <= now:
                    _process_entry(engine, tx, name, now)
        await tx.commit()
    return math.inf


def _process_entry(engine: KVEngine, tx: Transaction, name: str, now: int) -> None:
    path = (tx.get(EXPIRY + name) or b"").decode()
    tx.delete(EXPIRY + name)
    secret = tx.get_cached(METADATA + path, record.decode_secret) if path else None
    if secret is None:
        return
    numbers = [
        number
        for number, version in enumerate(secret.versions, secret.first_version)
        if _parse_time(name) <= version.deletion_time <= now and not version.destroyed and not version.deleted_by
    ]
    for version in secret.versions:  # a write after this entry was due has added another one
        if _parse_time(name) < version.deletion_time <= now and tx.get(
            key := _build_key(secret, version.deletion_time)
        ):
            tx.delete(key)
    emit_secret_change(engine, tx, "expire", path, secret, numbers)
    if next_key := _build_next_key(secret, now):
        tx.put(next_key, path.encode())


def _parse_time(name: str) -> int:
    return int(name.partition("-")[0], 16)
