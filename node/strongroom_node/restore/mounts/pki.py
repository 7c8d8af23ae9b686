"""PKI: the decisions that the replay of revocations lacks, which covers certificates, issuers and CRLs."""

from typing import TYPE_CHECKING, cast

from strongroom_node.engines.pki.acme.records import ACCOUNTS, build_thumbprint_index_key
from strongroom_node.engines.pki.paths.revoke import DEFERRED_REVOCATION_PREFIX, complete_deferred_revocations
from strongroom_node.restore.comparison import MountComparison

if TYPE_CHECKING:
    from strongroom_node.engines.pki.engine import PKIEngine


async def keep_decisions(comparison: MountComparison) -> None:
    """Keep ACME accounts revoked and their keys replaced, and complete the revocations that waited for an issuer."""
    records = comparison.records
    async for account_id, restored, current in records.narrow(ACCOUNTS.prefix).iter_changed(ACCOUNTS.decode):
        if (restored.status, restored.thumbprint) != (current.status, current.thumbprint):
            records.copy(ACCOUNTS.prefix + account_id)
            for account in (restored, current):
                records.copy(build_thumbprint_index_key(account.thumbprint, account.directory))
            records.counts["revoked or rekeyed ACME accounts"] += 1
    await records.copy_all(DEFERRED_REVOCATION_PREFIX, with_deletions=False)
    components = comparison.namespace.restored
    mount = components.mounts.get_by_accessor(comparison.mount.accessor)
    if mount is not None and not mount.tainted and records.restored.list_page(DEFERRED_REVOCATION_PREFIX, limit=1):
        await complete_deferred_revocations(cast("PKIEngine", components.router.get_route(mount).engine))
