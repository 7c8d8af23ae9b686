"""Act on a loss report at the new primary: repeat the lost revocations, and revoke the lost leases. Idempotent."""

from msgspec.structs import replace

from strongroom_node.core.components import Components
from strongroom_node.expiration.index import DUE_IMMEDIATELY, PAGE_SIZE, LeaseIndex
from strongroom_node.expiration.lease import decode_lease
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.loss_report import LossReport, LostChange, LostRevocations
from strongroom_node.sites.loss_scan import iter_yielding
from strongroom_node.sites.object_names import ObjectNames


async def replay_losses(context: SiteContext, report: LossReport) -> LossReport:
    """Revoke what the report lists. Return it without the revocations, and with the names that only this site has."""
    tree = context.core.namespaces
    for namespace_id, lost in report.revocations.items():
        lineage = tree.store.find_by_id(namespace_id)
        if lineage is not None and not lineage.is_tainted:
            with tree.keep_open(namespace_id) as runtime:
                await _revoke_tokens(runtime.parts, lost)
                await _revoke_leases(runtime.parts, lost)
    names = ObjectNames(tree)
    changes: dict[str, LostChange] = {}
    async for change in iter_yielding(report.changes):
        named = change if change.is_named else names.describe(change.path, is_deleted=change.is_deleted)
        if named is not None:
            changes[named.path] = named
    return replace(report, changes=[changes[path] for path in sorted(changes)], revocations={})


async def _revoke_tokens(parts: Components, lost: LostRevocations) -> None:
    """Revoke the tokens, except those that the old primary may have deleted only because an ancestor expired."""
    expired = frozenset(lost.expired_tokens)

    def was_revoked(key: str) -> bool:
        entry = parts.tokens.get_stored(key)
        is_stored = entry is not None
        while entry is not None and entry.parent and entry.parent not in expired:
            entry = parts.tokens.get_stored(entry.parent)
        return is_stored and (entry is None or not entry.parent)

    async for key in iter_yielding(lost.orphaning_tokens):
        if was_revoked(key):
            await parts.tokens.revoke_orphan(key)
    await parts.tokens.revoke(*[key async for key in iter_yielding(lost.tokens) if was_revoked(key)])


async def _revoke_leases(parts: Components, lost: LostRevocations) -> None:
    """Make the leases due that the old primary revoked, and those that only it knew, whose secrets have no owner."""
    revoked = [
        lease_id
        async for lease_id in iter_yielding(lost.lease_ids)
        if (lease := parts.leases.get_stored(lease_id)) is not None and not lease.is_token
    ]
    await parts.leases.schedule_revocation(*revoked)
    index = LeaseIndex(parts.scope)
    for start in range(0, len(lost.leases), PAGE_SIZE):
        with index.view.transaction() as tx:
            for lease in map(decode_lease, lost.leases[start : start + PAGE_SIZE]):
                if tx.get("id/" + lease.id) is None:
                    due = replace(lease, token="", expire_time=parts.now(), due=DUE_IMMEDIATELY, is_held=False)
                    index.put(tx, replace(due, is_irrevocable=False, attempts=0), None)
        await tx.commit()
    parts.expiration.wake()
