"""The trash of a transit mount: deleted keys, until their `undo_window` has passed.

An entry holds the key's record. Its versions stay at `version/<id>/`, and only a record at `key/<name>` leads to them.
Release 0.10.0 ignores the entries, so it neither uses nor erases these keys.
"""

from collections.abc import Iterable
from functools import partial

import msgspec

from strongroom_node.engines.transit.engine import KEYS, TransitEngine, delete_versions
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.sdk.internal.trash import TRASH, build_entry_name, erase_expired
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_storage.transaction import Transaction


class TrashedKey(msgspec.Struct, frozen=True, kw_only=True):
    """A key's name and record, and the time of its deletion in microseconds."""

    name: str
    key: TransitKey
    deleted_at: int
    deleted_by: str


decode_trashed_key = msgspec.msgpack.Decoder(TrashedKey).decode


def remove_key(engine: TransitEngine, tx: Transaction, name: str, key: TransitKey, deleted_by: str) -> None:
    """Move a key to the trash, or erase it if there is no undo window."""
    KEYS.put(tx, name, key, None)
    window_seconds = engine.system.undo_window()
    if window_seconds <= 0:
        _delete_all_versions(tx, key)
        return
    now = engine.now()
    trashed = TrashedKey(name=name, key=key, deleted_at=now, deleted_by=deleted_by)
    tx.put(TRASH + build_entry_name(now + seconds_to_micros(window_seconds), key.id), msgspec.msgpack.encode(trashed))


def restore_key(tx: Transaction, storage_key: str, trashed: TrashedKey) -> None:
    """Move an entry back to its name, which must be free."""
    tx.delete(storage_key)
    KEYS.put(tx, trashed.name, None, trashed.key)


def erase_entry(tx: Transaction, storage_key: str) -> bool:
    """Erase an entry with its key material, and return whether it existed."""
    if (packed := tx.get(storage_key)) is not None:  # None if a restore is in flight
        _delete_all_versions(tx, decode_trashed_key(packed).key)
    tx.delete(storage_key)
    return packed is not None


async def erase_keys(engine: TransitEngine, storage_keys: Iterable[str]) -> int:
    """Erase entries with their key material, and return how many of them existed."""
    erased_count = 0
    for storage_key in storage_keys:
        with engine.view.transaction() as tx:
            erased_count += erase_entry(tx, storage_key)
        await tx.commit()
    return erased_count


async def purge_expired(engine: TransitEngine) -> float:
    """Erase the expired entries. Return the next expiry in Unix seconds, or infinity."""
    return await erase_expired(engine.view, engine.now, partial(erase_keys, engine))


def _delete_all_versions(tx: Transaction, key: TransitKey) -> None:
    delete_versions(tx, key, range(key.first_version, key.latest_version + 1))
