"""Certificates from an external CA: the CA does not forget a revocation or a new account key, so the mount must not."""

from typing import TYPE_CHECKING, cast

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import order_store
from strongroom_node.engines.pki_external_ca.records import ACCOUNTS, ORDERS, REVOCATIONS, SERIES, STAGED_KEYS, Status
from strongroom_node.restore.comparison import Comparison, MountComparison

if TYPE_CHECKING:
    from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine


async def keep_decisions(comparison: MountComparison) -> None:
    """Keep the rotated account keys, and mark the revoked certificates, which clients would fetch again."""
    records = comparison.records
    await records.copy_all(STAGED_KEYS.prefix, with_deletions=False)
    async for name, restored, current in records.narrow(ACCOUNTS.prefix).iter_changed(ACCOUNTS.decode):
        if restored.url == current.url and restored.key != current.key:
            records.copy(ACCOUNTS.prefix + name)
            records.copy(STAGED_KEYS.prefix + name)
            records.counts["rotated credentials"] += 1
    components = comparison.namespace.restored
    if (mount := components.mounts.get_by_accessor(comparison.mount.accessor)) is None or mount.tainted:
        return
    engine = cast("ExternalCAEngine", components.router.get_route(mount).engine)
    for prefix in (ORDERS.prefix, REVOCATIONS.prefix):
        async for difference in records.narrow(prefix).iter_differences():
            _keep_revocation(engine, records, difference.key)


def _keep_revocation(engine: ExternalCAEngine, records: Comparison, order_id: str) -> None:
    current_order = ORDERS.get(records.current, order_id)
    if (revocation := order_store.find_revocation(records.current, order_id, current_order)) is None:
        return
    with engine.view.transaction() as tx:
        order = ORDERS.get(tx, order_id)
        if order is not None and order.status is Status.REVOKED:
            return
        if order is None or order.status is not Status.COMPLETED:  # the restore of a later snapshot needs it
            order_store.retain_revocation(engine, tx, order_id, revocation)
        if order is not None and order.status is Status.COMPLETED:
            series = SERIES.get(records.current, order.series_key)
            order_store.mark_revoked(engine, tx, order, stops_renewal=series is not None and series.is_stopped)
            records.counts["revoked certificates"] += 1
        elif order is not None and not order.status.is_final:  # it would download that certificate again
            reason = "its certificate was revoked after the snapshot"
            order = replace(order, status=Status.ERROR, last_error=reason, private_key=b"")
            order_store.put_order(engine, tx, order)
            order_store.fail_renewal(engine, tx, order, 0.0)
            records.counts["revoked certificates"] += 1
