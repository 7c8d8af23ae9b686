"""Transit: a key stays rotated, and its retired versions stay retired."""

from msgspec.structs import replace

from strongroom_node.engines.transit.engine import KEYS, VERSIONS, delete_versions
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.restore.comparison import MountComparison
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced


async def keep_decisions(comparison: MountComparison) -> None:
    """Add the later versions to each key that both states have, and raise its minimum versions."""
    records = comparison.records
    async for name, restored, current in records.narrow(KEYS.prefix).iter_changed(KEYS.decode):
        if restored.id != current.id or (merged := merge_keys(restored, current)) == restored:
            continue
        later_numbers = range(max(restored.latest_version + 1, merged.first_version), merged.latest_version + 1)
        async for number in iter_time_sliced(later_numbers):
            records.copy(f"{VERSIONS}{merged.id}/{number}")
        with records.restored.transaction() as tx:
            if merged.first_version > restored.first_version:
                delete_versions(tx, restored, range(restored.first_version, restored.latest_version + 1))
            KEYS.put(tx, name, restored, merged)
        records.counts["rotated or restricted transit keys"] += 1


def merge_keys(restored: TransitKey, current: TransitKey) -> TransitKey:
    """Return the restored key with the later versions. Trimmed versions return, unless a gap would follow them."""
    latest = restored.latest_version
    merged = restored
    if current.first_version > latest + 1:
        merged = replace(
            restored, creation_times=current.creation_times, min_available_version=current.min_available_version
        )
    elif current.latest_version > latest and (
        current.first_version > latest or current.get_creation_time(latest) == restored.get_creation_time(latest)
    ):  # otherwise the key was rotated in two histories, and a number has two meanings
        later_times = current.creation_times[latest + 1 - current.first_version :]
        merged = replace(restored, creation_times=restored.creation_times + later_times)
    decryption = min(max(restored.min_decryption_version, current.min_decryption_version), merged.latest_version)
    encryption = min(max(restored.min_encryption_version, current.min_encryption_version), merged.latest_version)
    return replace(
        merged,
        imported=current.imported if merged.latest_version > latest else restored.imported,
        min_decryption_version=decryption,
        min_encryption_version=encryption and max(encryption, decryption),
    )
