"""The trash of a KV v2 mount: secrets whose metadata was deleted, until their `undo_window` has passed.

An entry at `trash/<expiry>-<id>` holds the secret's record. The version data keeps its storage keys, but no API
path leads to it.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA, KVEngine, TrashIndex
from strongroom_node.engines.kv.record import DeletionPeriod, SecretMetadata
from strongroom_node.engines.kv.shares import ErasedSecret, withdraw_shares
from strongroom_node.engines.kv.store import list_data_keys, store_secret
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.internal.trash import (
    LIST_PAGE_SIZE,
    TRASH,
    build_entry_name,
    erase_expired,
    iter_entry_pages,
    parse_expiry,
)
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.system import ShareSource
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PURGE_KEYS_MAX: Final = 1000
"""Number of deleted keys after which a purge starts another transaction. Deleting them takes a few milliseconds."""

INDEXED_ENTRIES_MAX: Final = 256
"""How many of the latest deletions a mount's `TrashIndex` holds, in about 40 KiB."""
INDEX_PAGE_SIZE: Final = 32
"""How many entries one read of a missing secret adds to that index, in well under a millisecond."""


class TrashedSecret(msgspec.Struct, frozen=True, array_like=True):
    """A secret's last path and record, and the time of its removal in microseconds."""

    path: str
    removed_at: int = msgspec.field(name="removed")
    secret: SecretMetadata
    deleted_by: str = ""


decode_trashed = msgspec.msgpack.Decoder(TrashedSecret).decode


def remove_secret(engine: KVEngine, tx: Transaction, path: str, secret: SecretMetadata, deleted_by: str) -> None:
    """Move a secret to the trash, or erase it if there is no undo window."""
    window_seconds = engine.system.undo_window()
    if window_seconds <= 0:
        store_secret(engine, tx, path, None, erased_keys=list_data_keys(secret))
        return
    now = engine.now()
    tx.put(
        TRASH + build_entry_name(now + seconds_to_micros(window_seconds), secret.id),
        record.encode(TrashedSecret(path, now, secret, deleted_by)),
    )
    store_secret(engine, tx, path, None)


def restore_secret(engine: KVEngine, tx: Transaction, key: str, trashed: TrashedSecret, path: str) -> SecretMetadata:
    """Move the entry at `key` to a free path, and return the secret's record."""
    period_in_trash = DeletionPeriod(0, trashed.removed_at, engine.now())  # version 0 stands for the whole secret
    secret = record.add_deletion_periods(trashed.secret, [period_in_trash])
    if path != trashed.path:
        secret = msgspec.structs.replace(secret, at_path_since=engine.now())
    tx.delete(key)
    store_secret(engine, tx, path, secret)
    return secret


def is_in_trash(engine: KVEngine, path: str) -> bool:
    """Return whether a recently deleted secret had this path. An older or not yet indexed entry is missed.

    The trash is ordered by time, and polling for a missing secret must stay cheap. So it reads each entry once.
    """
    window_seconds = engine.system.undo_window()
    if engine.trash_index.window_seconds != window_seconds:  # new entries may sort before the indexed ones
        engine.trash_index = TrashIndex(window_seconds)
    index = engine.trash_index
    names = index.names_by_path_hash
    for name in engine.view.walk(TRASH, index.last_name, INDEX_PAGE_SIZE):
        index.last_name = name
        if (packed := engine.view.get(TRASH + name)) is not None:
            names[hash(decode_trashed(packed).path)] = name
        if len(names) > INDEXED_ENTRIES_MAX:
            del names[next(iter(names))]
    return hash(path) in names and engine.view.get_modify_index(TRASH + names[hash(path)]) > 0


def iter_trash(engine: KVEngine) -> Iterator[tuple[str, TrashedSecret]]:
    """Yield the storage key and content of each entry that has not expired."""
    for names in iter_entry_pages(engine.view, engine.now()):
        for name in names:
            if (packed := engine.view.get(TRASH + name)) is not None:
                yield TRASH + name, decode_trashed(packed)


async def find_entry_keys(engine: KVEngine, path: str) -> list[str]:
    """Return the storage keys of the unexpired entries that had a path."""
    return [key async for key, trashed in iter_time_sliced(iter_trash(engine)) if trashed.path == path]


def iter_entry_secrets(engine: KVEngine, keys: Iterable[str]) -> Iterator[ErasedSecret]:
    """Yield the secrets of the entries that still exist at these storage keys."""
    for trashed in map(decode_trashed, filter(None, map(engine.view.get, keys))):
        yield trashed.path, trashed.secret, trashed.removed_at


def destroy_trashed_versions(engine: KVEngine, tx: Transaction, key: str, version_numbers: set[int]) -> None:
    """Destroy versions of the entry at `key`, unless it was restored or erased meanwhile."""
    if (packed := tx.get(key)) is None:
        return
    trashed = decode_trashed(packed)
    secret = record.destroy_versions(trashed.secret, version_numbers, engine.now())
    for data_key in set(list_data_keys(trashed.secret)).difference(list_data_keys(secret)):
        tx.delete(data_key)
    tx.put(key, record.encode(msgspec.structs.replace(trashed, secret=secret)))
    if secret.current_version in version_numbers:  # sync keeps its copy while an undo can return that version
        engine.system.queue_sync(tx, trashed.path, recoverable_until=0.0)


async def load_share_filter(view: StorageView) -> Callable[[ShareSource], bool]:
    """Return a test for the links that were created before one of a mount's secrets, even a deleted one, arrived."""
    arrival_times: dict[int, int] = {}
    for prefix in (METADATA, TRASH):
        after = ""
        while names := view.walk(prefix, after, LIST_PAGE_SIZE):
            after = names[-1]
            async for name in iter_time_sliced(names):
                with suppress(FrameInvalid, msgspec.DecodeError):  # a corrupt mount must still be erased
                    packed = view.get(prefix + name) or b""
                    secret = decode_trashed(packed).secret if prefix == TRASH else record.decode_secret(packed)
                    if secret.at_path_since > arrival_times.get(secret.created, 0):
                        arrival_times[secret.created] = secret.at_path_since
            await asyncio.sleep(0)
    return lambda link: link.shared_at < arrival_times.get(link.secret_created, 0)


async def purge_expired(engine: KVEngine) -> float:
    """Erase the expired entries with their data. Return the next expiry in Unix seconds, or infinity."""
    return await erase_expired(engine.view, engine.now, partial(erase_entries, engine))


async def erase_entries(engine: KVEngine, keys: Sequence[str], *, is_superseded: bool = False) -> int:
    """Erase the entries at these storage keys with their data and links, and return how many of them existed.

    With `is_superseded`, the copies of secret sync stay recoverable, because they belong to a later entry of the path.
    """
    await withdraw_shares(engine, iter_entry_secrets(engine, keys))
    remaining_keys = deque(keys)
    erased_count = 0
    while remaining_keys:
        key_count = 0
        with engine.view.transaction() as tx:
            while remaining_keys and key_count < PURGE_KEYS_MAX:
                key = remaining_keys.popleft()
                packed = tx.get(key)  # None if a restore is in flight
                trashed = None if packed is None else decode_trashed(packed)
                data_keys = [] if trashed is None else list_data_keys(trashed.secret)
                # Sync follows an expiry by itself. Its copy may belong to a later entry of the path, which stays.
                if trashed is not None and not is_superseded and parse_expiry(key.removeprefix(TRASH)) > engine.now():
                    engine.system.queue_sync(tx, trashed.path, recoverable_until=0.0)
                for each in (key, *data_keys):
                    tx.delete(each)
                key_count += 1 + len(data_keys)
                erased_count += packed is not None
        await tx.commit()
    return erased_count
