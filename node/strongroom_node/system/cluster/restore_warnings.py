"""Warn of the cluster-wide modes that a restore has changed, which an operator does not think of as data."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from strongroom_node.backup.snapshots.layout import SCHEDULE_PREFIX
from strongroom_node.backup.snapshots.schedule import SCHEDULES_MAX, SnapshotSchedule
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_PATHS, ROOT_KEY_PATH, StoredKeys
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_storage.backend import Backend

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

_NAMES_MAX: Final = 3
"""Maximum number of names in a warning. All warnings must fit in one response header."""

_HOLD_EXPLANATION: Final = (
    "revokes and rotates none of the old cluster's external credentials, and its backups are paused. Only if that"
    " cluster is stopped for good, end the hold with `strongroom operator activate` or"
    " `vault write -f sys/takeover/activate`."
)

FOREIGN_SNAPSHOT_WARNING: Final = (
    f"This cluster does not descend from the snapshot, which may be another cluster's, so it is on hold: it"
    f" {_HOLD_EXPLANATION} Whatever was revoked since the snapshot is valid here."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterModes:
    """The state that decides what a cluster does at all."""

    is_on_hold: bool
    is_sync_disabled: bool
    audit_devices: set[str]
    locked_namespaces: set[str]
    schedules: dict[str, SnapshotSchedule] = field(repr=False)


async def read_modes(core: Core) -> ClusterModes:
    """Read the current modes. Raises StorageError if the node is sealed."""
    namespaces = core.namespaces.store
    locked_namespaces: set[str] = set()
    async for ids in iter_key_pages(namespaces.records_view, "", FOREGROUND_DELAY_FACTOR):
        locked_namespaces.update(record.path for record in map(namespaces.get, ids) if record and record.lock)
    services = core.cluster.snapshot_services
    return ClusterModes(
        is_on_hold=core.components.takeover_hold.is_on_hold(),
        is_sync_disabled=core.components.sync.get_config().disabled,
        audit_devices=set(core.audit_manager.table.all()),
        locked_namespaces=locked_namespaces,
        schedules={} if services is None else dict(services.auto_snapshots.iter_schedules()),
    )


def describe_changes(before: ClusterModes | None, after: ClusterModes, *, is_ancestor: bool) -> Iterator[str]:
    """Yield a sentence for each mode that the restore has changed, and for the hold of an ancestor."""
    if before is None:
        yield "A record was corrupt, so changes to audit devices, schedules, locks, sync and the hold are not listed."
        before = after
    if after.is_on_hold and is_ancestor:
        subject = (
            "The cluster is still on hold, so it"
            if before.is_on_hold
            else "The snapshot was saved on hold, so the cluster"
        )
        yield f"{subject} {_HOLD_EXPLANATION}"
    if before.is_sync_disabled != after.is_sync_disabled:
        yield f"Secret sync is now {'disabled' if after.is_sync_disabled else 'enabled'} (sys/sync/config)."
    yield from _describe_names(
        (
            "Audit devices that the snapshot lacks are disabled, unless declared",
            before.audit_devices - after.audit_devices,
        ),
        ("Audit devices that are enabled again", after.audit_devices - before.audit_devices),
        ("Namespaces that are no longer locked", before.locked_namespaces - after.locked_namespaces),
        ("Namespaces that are locked again", after.locked_namespaces - before.locked_namespaces),
        (
            "Snapshot schedules that have their earlier settings, including retain",
            {name for name, schedule in after.schedules.items() if before.schedules.get(name, schedule) != schedule},
        ),
    )


def list_schedule_names(backend: Backend) -> set[str]:
    """Return the names of the snapshot schedules. This also works after a restore has sealed the node."""
    prefix = SCHEDULE_PREFIX.encode()
    records = backend.scan_records(prefix)(SCHEDULES_MAX)
    return {key.removeprefix(prefix).decode(errors="replace") for key, _ in records if key.startswith(prefix)}


def describe_schedule_changes(before: set[str], after: set[str]) -> Iterator[str]:
    """Yield a sentence for the backups that the restore has stopped, and for those that it has resumed."""
    return _describe_names(
        ("Snapshot schedules that were removed", before - after), ("Snapshot schedules that run again", after - before)
    )


def describe_key_changes(before: StoredKeys, after: StoredKeys) -> Iterator[str]:
    """Yield a sentence for each kind of key that a forced restore has replaced. This works while sealed."""
    if before.get(ROOT_KEY_PATH) != after.get(ROOT_KEY_PATH):
        yield (
            "The snapshot's seals and key holders have replaced the cluster's, and can decrypt new writes and backups."
            " Repeat any rekey or seal change since the snapshot."
        )
    elif any(before.get(path) != after.get(path) for path in RECOVERY_PATHS):
        yield "The snapshot's recovery keys have replaced the cluster's. Replace them again if they were retired."
    seals_before = _list_seals(before)
    seals_after = _list_seals(after)
    if seals_before != seals_after:
        yield f"The cluster now unseals with {', '.join(seals_after)} instead of {', '.join(seals_before)}."
    if after.is_shamir and not before.is_shamir:
        yield "Run operator unseal -migrate with the snapshot's unseal keys."


def _list_seals(keys: StoredKeys) -> list[str]:
    names = sorted(copy.name or f"one {copy.kind} seal" for copy in keys.list_copies())
    return [*names, "the recovery keys"] if keys.has_recovery_unseal else names


def _describe_names(*groups: tuple[str, set[str]]) -> Iterator[str]:
    for text, names in groups:
        if names:
            remainder = f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else ""
            yield f"{text}: {', '.join(sorted(names)[:_NAMES_MAX])}{remainder}."
