"""Tidies the lease store one page at a time, repairing inconsistencies left by past errors."""

import asyncio
from contextlib import suppress
from typing import Final

import structlog

from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.lease_index.index import LeaseIndex, build_due_key
from strongroom_node.lease_index.lease import DECODE_ERRORS, decode_lease
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.transaction import Transaction

PAGE_SIZE: Final = 32
"""Number of records per page. The tidy yields to the event loop after each page, even if it changed nothing."""

_log = structlog.get_logger("expiration")


class LeaseTidy:
    """Removes leases whose token no longer exists, and repairs the indexes."""

    def __init__(self, leases: LeaseStore, tokens: TokenStore, index: LeaseIndex) -> None:
        self._leases = leases
        self._tokens = tokens
        self._index = index

    async def run(self) -> int:
        """Scan all leases once, and return the number of records that were removed or repaired."""
        repaired_count, after = 0, ""
        while lease_ids := self._index.view.walk("id", after, PAGE_SIZE):
            orphaned_ids: list[str] = []
            with self._index.view.transaction() as tx:
                for lease_id in lease_ids:
                    try:
                        repaired_count += self._check_and_repair_lease(tx, lease_id, orphaned_ids)
                    except DECODE_ERRORS:
                        _log.error("lease record is unreadable; skipped by tidy", lease_id=lease_id)
            await tx.commit()
            if orphaned_ids:
                await self._leases.schedule_revocation(*orphaned_ids)
            await asyncio.sleep(0)
            after = lease_ids[-1]
        return repaired_count + await self._repair_token_index()

    def _check_and_repair_lease(self, tx: Transaction, lease_id: str, orphaned_ids: list[str]) -> int:
        """Check and repair one lease. Return 1 if it was inconsistent, otherwise 0."""
        encoded_lease = tx.get("id/" + lease_id)
        if encoded_lease is None:
            return 0
        lease = decode_lease(encoded_lease)
        if lease.is_token:
            if self._tokens.is_stored(tx, lease.token):
                return 0
            tx.delete("id/" + lease_id)
            return 1
        if lease.token and not lease.is_irrevocable and not self._tokens.is_stored(tx, lease.token):
            orphaned_ids.append(lease_id)
            return 1
        # `due` is the time of the next revocation attempt, and `due/` is the index by that time.
        if lease.due and tx.get("due/" + build_due_key(lease.due, lease_id)) is None:
            self._index.set_due(tx, lease_id, 0.0, lease.due)
            return 1
        return 0

    async def _repair_token_index(self) -> int:
        removed_count, after = 0, ""
        while names := self._index.view.walk("token", after, PAGE_SIZE):
            with self._index.view.transaction() as tx:
                for name in names:
                    with suppress(*DECODE_ERRORS):
                        lease_id = (tx.get("token/" + name) or b"").decode()
                        if not lease_id or tx.get("id/" + lease_id) is None:
                            tx.delete("token/" + name)
                            removed_count += 1
            await tx.commit()
            await asyncio.sleep(0)
            after = names[-1]
        return removed_count
