"""A restore leaves transit keys as they are. A snapshot's key returns soft-deleted if one of its versions is gone."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.transit.engine import CONFIG, KEYS, ROTATION_INDEX, VERSIONS, generate_key_id
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.engines.transit.trash import decode_trashed_key, erase_entry
from strongroom_node.engines.transit.wrapping import WRAPPING_KEY
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.internal.trash import TRASH
from strongroom_node.sdk.names.validation import NAME_CHARACTERS_MAX
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_storage.view import StorageView

_SUFFIX: Final = ".restored"

type _Versions = dict[int, bytes]


async def _merge_keys(states: RestoreStates) -> None:
    changed_names = await states.list_changed(KEYS.prefix)
    lost_keys = []
    async for name in iter_time_sliced([*changed_names, *await states.list_deleted(KEYS.prefix)]):
        if (key := KEYS.get(states.restored, name)) is not None:
            versions = await _load_versions(states.restored, key)
            if not await _has_versions(states.current, name, versions):
                lost_keys.append((name, key, versions))
    for outcome, names in ((Outcome.KEPT, await states.list_later(KEYS.prefix)), (Outcome.CHANGED, changed_names)):
        for name in names:
            states.report(outcome, f"keys/{name}")
    await states.copy(KEYS.prefix, VERSIONS)
    trash_keys = await _index_trash(states.restored) if lost_keys else {}
    for name, key, versions in lost_keys:
        later_state = await _take_from_trash(states.restored, trash_keys.get(key.id), versions)
        await _return_key(states, name, *(later_state or (key, versions)))


async def _index_trash(view: StorageView) -> dict[str, str]:
    """Return the storage keys of the trash's entries by the IDs of their keys."""
    return {name.partition("-")[2]: TRASH + name async for name in iter_time_sliced(view.walk(TRASH))}


async def _take_from_trash(
    view: StorageView, storage_key: str | None, versions: _Versions
) -> tuple[TransitKey, _Versions] | None:
    """Remove and return a deleted key that has all these versions. Its later ones would otherwise expire with it."""
    if storage_key is None or (packed := view.get(storage_key)) is None:
        return None
    key = decode_trashed_key(packed).key
    later_versions = await _load_versions(view, key)
    if not versions.items() <= later_versions.items():
        return None
    with view.transaction() as tx:
        erase_entry(tx, storage_key)
    return key, later_versions


async def _load_versions(view: StorageView, key: TransitKey) -> _Versions:
    numbers = iter_time_sliced(range(key.first_version, key.latest_version + 1))
    return {number: view.get(f"{VERSIONS}{key.id}/{number}") or b"" async for number in numbers}


def _build_name(name: str, attempt: int) -> str:
    """Return `name`, `name.restored`, `name.restored2` and so on."""
    suffix = f"{_SUFFIX}{attempt if attempt > 1 else ''}" if attempt else ""
    return name[: NAME_CHARACTERS_MAX - len(suffix)] + suffix


async def _has_versions(view: StorageView, name: str, versions: _Versions) -> bool:
    """Return whether a key has all these versions, or a copy does that an earlier restore has returned."""
    attempt = 0
    while (key := KEYS.get(view, _build_name(name, attempt))) is not None:
        if versions.items() <= (await _load_versions(view, key)).items():
            return True
        attempt += 1
    return False


async def _return_key(states: RestoreStates, name: str, key: TransitKey, versions: _Versions) -> None:
    """Store a key under a free name, or in place of an older snapshot's copy, which has only its first versions."""
    attempt = 0
    while (existing := KEYS.get(states.restored, free_name := _build_name(name, attempt))) is not None:
        existing_versions = await _load_versions(states.restored, existing)
        if existing.first_version == key.first_version and existing_versions.items() <= versions.items():
            break
        attempt += 1
    key = replace(key, id=generate_key_id(), soft_deleted=True) if existing is None else _add_versions(existing, key)
    async for number, version in iter_time_sliced(versions.items()):
        with states.restored.transaction() as tx:
            tx.put(f"{VERSIONS}{key.id}/{number}", version)
    with states.restored.transaction() as tx:
        KEYS.put(tx, free_name, existing, key)
    states.report(Outcome.SOFT_DELETED if key.soft_deleted else Outcome.RETURNED, f"keys/{free_name}")
    if attempt:
        states.report_rename(f"keys/{name}", f"keys/{free_name}")


def _add_versions(existing: TransitKey, later: TransitKey) -> TransitKey:
    """Return a key with the versions of its later state, and the higher minimum versions of the two."""
    decryption = max(existing.min_decryption_version, later.min_decryption_version)
    encryption = max(existing.min_encryption_version, later.min_encryption_version)
    return replace(
        existing,
        creation_times=later.creation_times,
        min_decryption_version=decryption,
        min_encryption_version=encryption and max(encryption, decryption),
    )


RESTORE_RULES: Final = RestoreRules(
    data=(CONFIG.prefix,),
    credentials=(ROTATION_INDEX, WRAPPING_KEY, TRASH),
    merged=(KEYS.prefix, VERSIONS),
    merge=_merge_keys,
)
