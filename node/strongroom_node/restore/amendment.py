"""The steps between the verification of a snapshot and its installation."""

from collections import Counter
from typing import Final

import msgspec

from strongroom_node.backup.snapshots.restore_keys import REKEYED_PATHS
from strongroom_node.backup.snapshots.restorer import RestoreJob
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.restore.caller import EXACT_FLAG, keep_caller
from strongroom_node.restore.comparison import Comparison
from strongroom_node.restore.decisions import keep_decisions
from strongroom_node.restore.draft import open_draft
from strongroom_node.restore.hold import is_from_another_copy, keep_hold, start_hold
from strongroom_node.restore.revocations import find_crl_numbers, find_revocations, revoke_leases_of_later_mounts
from strongroom_node.restore.trash import open_trash, replay_in_trash
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request
from strongroom_node.sites.loss_replay import replay_lost_revocations
from strongroom_node.sites.loss_report import LossReport
from strongroom_storage.errors import FrameInvalid, StoreCorrupt

_UNREADABLE_ERRORS: Final = (FrameInvalid, StoreCorrupt, msgspec.DecodeError)


class Amendment:
    """What one restore changes in its snapshot's state. `warnings` has sentences for the operator afterwards."""

    def __init__(self, current: NamespaceTree, request: Request, *, is_exact: bool) -> None:
        self._current = current
        self._request = request
        self._is_exact = is_exact
        self.warnings: list[str] = []
        self.is_own_snapshot = False

    async def apply(self, job: RestoreJob) -> None:
        """Keep the decisions in one of this cluster's snapshots, and put any other on hold. Raises BadRequest."""
        async with open_draft(job, self._current.node) as restored:
            try:
                if restored is not None:
                    await self._amend_if_own(job, restored)
            except _UNREADABLE_ERRORS as error:
                if not self._is_exact:
                    raise BadRequest(
                        "the snapshot was not restored: a corrupt record hides what was revoked, deleted or locked"
                        f" since it was saved. To restore it anyway and revive all of that, use {EXACT_FLAG}"
                    ) from error
                self.warnings.append(
                    "A record was corrupt, so CRL numbers may have decreased, and clients may ignore new CRLs until"
                    " their cached ones expire."
                )
        if not self.is_own_snapshot:
            start_hold(job, self._current.node.now())

    async def _amend_if_own(self, job: RestoreJob, restored: NamespaceTree) -> None:
        current = self._current
        restored_hold, current_hold = (tree.node.takeover_hold.get_state() for tree in (restored, current))
        if is_from_another_copy(restored_hold, current_hold, job.archive.contents.index):
            return
        if not self._is_exact:
            await revoke_leases_of_later_mounts(restored, current)
            await job.pause_writes()
        records = Comparison(restored.node.barrier, current.node.barrier)
        await keep_hold(records)
        self.is_own_snapshot = True
        if self._is_exact:
            await replay_lost_revocations(restored, await find_crl_numbers(restored, current, records))
        else:
            await self._keep_decisions(restored)

    async def _keep_decisions(self, restored: NamespaceTree) -> None:
        current = self._current
        async with open_trash(restored, current) as is_trash_open:
            records = await keep_decisions(restored, current)
            losses = await find_revocations(restored, current, records)
            if is_trash_open:
                await replay_in_trash(restored, losses)
        for path in REKEYED_PATHS:  # a forced restore would otherwise undo this part of a rekey
            records.copy(path)
        report = await replay_lost_revocations(restored, losses)
        self.warnings += await keep_caller(restored.root.components, current.root.components, self._request)
        self.warnings += _describe_results(records.counts, report, is_on_hold=current.node.takeover_hold.is_on_hold())


def _describe_results(counts: Counter[str], report: LossReport, *, is_on_hold: bool) -> list[str]:
    sentences = []
    if kept := ", ".join(f"{kind} ({count})" for kind, count in sorted(counts.items()) if count):
        sentences.append(f"These stay as they were before the restore: {kept}. To undo them too, use {EXACT_FLAG}.")
    if report.unrevoked:
        condition = ", but only if the old cluster is stopped for good" if is_on_hold else ""
        sentences.append(
            f"{len(report.unrevoked)} lease(s) of mounts that the snapshot lacks could not be revoked. Delete their"
            f" accounts yourself{condition}; the active node has logged them."
        )
    return sentences
