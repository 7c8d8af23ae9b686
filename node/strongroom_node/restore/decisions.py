"""The decisions that only a comparison of both states shows. A restore and a recovery both apply them.

Revocations are not among them: `sites/loss_replay.py` repeats those afterwards.
"""

from collections.abc import AsyncIterator
from contextlib import suppress

from msgspec.structs import replace

from strongroom_node.audit.table import AuditDevice, DeviceTable, require_device_can_be_added
from strongroom_node.backup.snapshots.layout import DISCARDED_KEY
from strongroom_node.namespaces.store import PREFIX, NamespaceRecord, decode_record
from strongroom_node.namespaces.tokens import revoke_batch_tokens
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.restore.comparison import Comparison, NamespaceComparison
from strongroom_node.restore.discards import DiscardedRecords
from strongroom_node.restore.mounts.registry import keep_mount_decisions
from strongroom_node.restore.people import keep_people
from strongroom_node.restore.tokens import update_tokens_and_leases
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_storage.entry import FLAGS_OFFSET, NAMESPACE_PREFIX


async def keep_decisions(restored: NamespaceTree, current: NamespaceTree) -> Comparison:
    """Apply the current state's decisions to the restored state, and return the comparison of the whole stores."""
    discarded = DiscardedRecords(current.node.barrier.root_view.get(DISCARDED_KEY) or b"")
    records = Comparison(restored.node.barrier, current.node.barrier, discarded)
    await _keep_audit_devices(records)
    async for _, _, current_record in records.narrow(PREFIX + "id/").iter_changed(decode_record):
        _keep_lock(restored, current_record, records)
    async for entry in current.trash.iter_entries():
        _keep_lock(restored, entry.record, records)
    async for namespace in iter_changed_namespaces(restored, current, records):
        await update_tokens_and_leases(namespace)
        if not is_served(current, namespace.restored.namespace.id):  # its salt may have been erased with it
            with records.restored.transaction() as tx:
                revoke_batch_tokens(tx, namespace.restored.scope)
        await keep_people(namespace)
        async for mount in iter_time_sliced(namespace.iter_mounts()):
            await keep_mount_decisions(mount)
    with records.restored.transaction() as tx:
        if digests := discarded.encode():
            tx.put(DISCARDED_KEY, digests)
    return records


async def iter_changed_namespaces(
    restored: NamespaceTree, current: NamespaceTree, records: Comparison
) -> AsyncIterator[NamespaceComparison]:
    """Yield the root namespace, and each other restored one that was written to or deleted since the snapshot."""
    yield NamespaceComparison(records, restored.root.components, current.store.create_scope(ROOT_ID))
    async for namespace_id in iter_time_sliced(restored.store.records_view.list_page("")):
        lineage = restored.store.find_by_id(namespace_id)
        ledger_key = f"{PREFIX}ledger/{namespace_id}".encode()  # every write in the namespace changes it
        ledgers = {(tree.node.barrier.backend.get(ledger_key) or b"")[FLAGS_OFFSET:] for tree in (restored, current)}
        if (
            lineage is not None
            and not lineage.is_tainted
            and (len(ledgers) > 1 or not is_served(current, namespace_id))
        ):
            with restored.keep_open(namespace_id) as runtime:
                namespace_records = records.narrow(f"{NAMESPACE_PREFIX}{namespace_id}/")
                yield NamespaceComparison(
                    namespace_records, runtime.components, current.store.create_scope(namespace_id)
                )


def is_served(tree: NamespaceTree, namespace_id: str) -> bool:
    """Return whether a namespace exists and is not being deleted."""
    lineage = tree.store.find_by_id(namespace_id)
    return lineage is not None and not lineage.is_tainted


def _keep_lock(restored: NamespaceTree, current_record: NamespaceRecord, records: Comparison) -> None:
    record = restored.store.get(current_record.id)
    if record is not None and current_record.lock not in {None, record.lock}:
        with restored.store.transaction() as tx:
            restored.store.put(tx, replace(record, lock=current_record.lock))
        records.counts["locked namespaces"] += 1


async def _keep_audit_devices(records: Comparison) -> None:
    """Keep every current device, and enable those of the snapshot again whose paths are free."""
    table = DeviceTable(records.restored_barrier)
    devices: dict[str, AuditDevice] = dict(DeviceTable(records.current_barrier).all())
    for path, device in table.all().items():
        with suppress(BadRequest):
            require_device_can_be_added(path, devices)
            devices[path] = device
    await table.update(lambda _restored_devices: devices)
