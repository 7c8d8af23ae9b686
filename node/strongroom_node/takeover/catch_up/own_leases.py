"""Move the leases that were issued on hold, and that the old state failed to revoke, into the new state.

The source may have rotated the password of a connection, so that only the new state can revoke them.
"""

from collections import defaultdict

from msgspec.structs import replace

from strongroom_node.ha.catch_up.process import CatchUpTask
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import Lease
from strongroom_node.namespaces.store import NamespaceStore
from strongroom_node.recovery.target import TargetStore
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.view import StorageView


def move_own_leases(task: CatchUpTask, live: Barrier, target: TargetStore) -> list[str]:
    """Store the task's unrevoked leases as expired. Return the IDs of those whose mounts the new state lacks."""
    live_namespaces = NamespaceStore(live)
    leases_by_mount: dict[tuple[str, str], list[Lease]] = defaultdict(list)
    for namespace_id, lease_id in task.unrevoked_leases:
        if (lease := LeaseIndex(live_namespaces.create_scope(namespace_id)).get_lease(lease_id)) is not None:
            leases_by_mount[namespace_id, lease.mount_accessor].append(lease)
    orphaned_ids: list[str] = []
    for (namespace_id, accessor), leases in leases_by_mount.items():
        has_namespace = target.namespaces.store.find_by_id(namespace_id) is not None
        components = target.namespaces.open(namespace_id).components if has_namespace else None
        if components is None or (mount := components.mounts.get_by_accessor(accessor)) is None:
            orphaned_ids += [lease.id for lease in leases]
            continue
        reserved_keys = _find_reservations(
            live_namespaces.create_scope(namespace_id).view(mount.storage_prefix), leases
        )
        # A catch-up ends a plugin's trial. Its leases wait for the activation, because a revocation would start it.
        hold_start = 0.0 if mount.is_external else task.now
        index = LeaseIndex(components.scope)
        for lease in leases:
            with components.scope.view(mount.storage_prefix).transaction() as tx:
                for key in reserved_keys[lease.id.encode()]:
                    if tx.get(key) is None:  # otherwise the name now belongs to a lease of the source
                        tx.put(key, lease.id.encode())
                index.put(tx, _expire_lease(lease, task.now, hold_start), None)
                components.takeover_hold.catch_up.record_lease(tx, namespace_id, lease.id)
    return orphaned_ids


def _find_reservations(view: StorageView, leases: list[Lease]) -> dict[bytes, list[str]]:
    """Return the keys of the records that hold each lease's ID. Engines delete only objects with such a record."""
    keys: dict[bytes, list[str]] = {lease.id.encode(): [] for lease in leases}
    for key in view.walk():
        if (value := view.get(key) or b"") in keys:
            keys[value].append(key)
    return keys


def _expire_lease(lease: Lease, now: float, hold_start: float) -> Lease:
    keeps_due_time = lease.intent is not None and lease.due  # its creation may still complete until then
    return replace(
        lease,
        token="",
        expire_time=min(lease.expire_time, now),
        due=lease.due if keeps_due_time else now,
        attempts=0,
        is_irrevocable=False,
        is_revocation_postponed=False,
        hold_start=hold_start,
    )
