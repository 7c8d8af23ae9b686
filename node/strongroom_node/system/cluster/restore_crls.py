"""Keep CRL numbers increasing through a restore, because a client may ignore a CRL with a lower number."""

import asyncio
from contextvars import Context

import structlog

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sites.loss_replay import replay_lost_revocations
from strongroom_node.sites.loss_report import LossReport, LostCRL, LostRevocations
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.snapshot")


class PublishedCRLs:
    """The latest CRL number of each CA in the state that a restore replaces."""

    def __init__(self, tree: NamespaceTree) -> None:
        self._tree = tree
        self._crls_by_namespace: dict[str, set[LostCRL]] = {}
        self._has_failed = False

    async def record(self) -> None:
        """Record the current numbers, without opening a namespace or an engine."""
        namespace_ids = [ROOT_ID]
        async for ids in iter_key_pages(self._tree.store.records_view, "", FOREGROUND_DELAY_FACTOR):
            namespace_ids += ids
        for namespace_id in namespace_ids:
            try:
                if crls := await self._read_crls(namespace_id):
                    self._crls_by_namespace[namespace_id] = crls
            except StorageError:  # a corrupt record may be the reason for the restore
                self._has_failed = True

    async def supersede(self) -> list[str]:
        """Publish a CRL for each CA whose number the restore has lowered, and return warnings."""
        try:
            # The request's own writes would be rejected, because it started before the restore.
            await asyncio.create_task(self._publish_crls(), context=Context())
        except (RequestError, StorageError) as error:
            _log.warning("CRL numbers were not raised after the restore", error=str(error))
            self._has_failed = True
        if self._has_failed:
            return ["CRL numbers may have decreased, so clients may ignore new CRLs until their cached ones expire."]
        return []

    async def _publish_crls(self) -> None:
        for namespace_id, crls in self._crls_by_namespace.items():
            if lost_crls := crls - await self._read_crls(namespace_id):
                report = LossReport(revocations={namespace_id: LostRevocations(crls=list(lost_crls))})
                await replay_lost_revocations(self._tree, report)

    async def _read_crls(self, namespace_id: str) -> set[LostCRL]:
        await asyncio.sleep(0)
        scope = self._tree.store.create_scope(namespace_id)
        crls: set[LostCRL] = set()
        for mount in MountTable(scope, self._tree.root.components.mounts.default_limits).all().values():
            if mount.type == "pki" and not mount.is_external:
                # Imported here, because a server loads an engine on first use.
                from strongroom_node.engines.pki.revocation import read_crl_numbers  # noqa: PLC0415

                numbers = read_crl_numbers(scope.view(f"logical/{mount.uuid}/"))
                crls.update(LostCRL(mount.uuid, ca_id, number) for ca_id, number in numbers.items())
                await asyncio.sleep(0)
        return crls
