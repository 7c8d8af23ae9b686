"""Certificates from an external CA: the CA does not forget a revocation or a new account key, so the mount must not."""

from typing import TYPE_CHECKING, cast

from strongroom_node.engines.pki_external_ca.order_store import mark_revoked
from strongroom_node.engines.pki_external_ca.records import ACCOUNTS, ORDERS, SERIES, STAGED_KEYS, Status
from strongroom_node.restore.comparison import MountComparison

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
    async for _, restored_order, order in records.narrow(ORDERS.prefix).iter_changed(ORDERS.decode):
        if (restored_order.status, order.status) == (Status.COMPLETED, Status.REVOKED):
            series = SERIES.get(records.current, order.series_key)
            with engine.view.transaction() as tx:
                mark_revoked(engine, tx, restored_order, stops_renewal=series is not None and series.is_stopped)
            records.counts["revoked certificates"] += 1
