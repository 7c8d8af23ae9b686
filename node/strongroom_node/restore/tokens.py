"""Give the tokens, leases and pending requests that both states have their current state.

Without its later renewals, a token or lease that is in use would expire with the restore. Without its consumed uses,
or its denial, it would work again.
"""

from strongroom_node.core.approvals.store import build_record_key
from strongroom_node.core.components import Components
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import decode_lease
from strongroom_node.namespaces.tokens import BATCH_SALT_KEY
from strongroom_node.restore.comparison import NamespaceComparison
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import tombstones
from strongroom_node.tokens.record import build_expiration_index_id, decode_entry, encode_entry


async def update_tokens_and_leases(namespace: NamespaceComparison) -> None:
    """Update the records. This must precede the revocations, because a token or lease may have left its owner."""
    records = namespace.records
    components = namespace.restored
    async for _, restored, current in records.narrow("token/id/").iter_changed(decode_entry):
        replace_token(components, restored, current)
    await records.copy_all("token/" + BATCH_SALT_KEY, with_deletions=False)  # the namespace's deletion has changed it
    index = LeaseIndex(components.scope)
    async for _, restored_lease, current_lease in records.narrow("lease/id/").iter_changed(decode_lease):
        if not current_lease.is_token:
            with index.view.transaction() as tx:
                index.put(tx, current_lease, restored_lease)
    async for record_key in iter_time_sliced(map(build_record_key, components.approvals.store.list_keys())):
        if records.restored.get_modify_index(record_key) and records.current.get_modify_index(record_key):
            records.copy(record_key)
    await _keep_tombstones(namespace)


async def _keep_tombstones(namespace: NamespaceComparison) -> None:
    """Copy the tombstones of deleted users and roles, whose tokens are still stored in both states."""
    await namespace.records.copy_all(tombstones.PREFIX, with_deletions=False)
    components = namespace.restored
    summary = tombstones.read_summary(namespace.records.current)
    for selector in summary.selectors:
        with components.tokens.view.transaction() as tx:
            components.tokens.tombstones.add_selector(tx, selector, summary.latest_id)
            components.deletions.schedule_removal(tx, selector.mount_path)


def replace_token(components: Components, before: TokenEntry, after: TokenEntry) -> None:
    """Store another version of a token's entry, which may have lost its parent, and update the indexes."""
    index = LeaseIndex(components.scope)
    with components.tokens.view.transaction() as tx:
        if before.parent and not after.parent:
            tx.delete(f"parent/{before.parent}/{before.key}")
        index.entities.delete(tx, before)
        index.entities.put(tx, after)
        index.set_due(tx, build_expiration_index_id(before), before.due, after.due, after.key)
        tx.put("id/" + after.key, encode_entry(after))
