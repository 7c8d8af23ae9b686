"""Revokes leased secrets through their engines, and deletes the leases.

An *intent* is the write-ahead record of a secret that is about to be created. A revocation first *claims* a lease: it
records that revocation has started, so that an intent can no longer become a lease. A *postponed* lease is due for
revocation, but waits in the store until its external system is reachable and has capacity.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, Protocol

from msgspec.structs import replace

from strongroom_node.expiration.schedule import compute_retry
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import Lease
from strongroom_node.lease_index.time_slices import CommitPipeline
from strongroom_node.sdk.errors import ClusterOnHold, SystemUnreachable
from strongroom_storage.errors import FrameInvalid, InputRefused, StorageError
from strongroom_storage.transaction import Transaction

ERROR_CHARACTERS_MAX: Final = 512

SLICE_SIZE: Final = 16
"""The number of leases processed between yields to the event loop. A slice blocks requests for at most 0.5 ms."""

REVOCATION_TIMEOUT_SECONDS: Final = 60.0
"""The timeout for one engine call. Exceeding it counts as an outage."""

UNFINISHED_RETRY_SECONDS: Final = REVOCATION_TIMEOUT_SECONDS + 5.0
"""The delay after which a requested but unfinished revocation is repeated.

The interrupted revocation may already have deleted the secret. Without a retry, the lease would remain until it
expires.
"""

POSTPONED_RETRY_SECONDS: Final = 3600.0
"""The delay after which a postponed lease becomes due again, whatever the state of its external system."""

OUTAGE_ERRORS: Final = (SystemUnreachable, ConnectionError, TimeoutError, ClusterOnHold)
"""The errors that mean that an external system is unreachable or unresponsive, or that the cluster is on hold.

They do not count as failed attempts. A cluster is on hold, and changes no external system, between its takeover of a
Vault cluster's data and its activation.
"""

Results = Mapping[str, Exception | None]
"""The revocation error of each lease ID, or None if the lease was revoked."""

OnDeleted = Callable[[Transaction, Sequence[Lease]], None]
"""Called in the transaction that deletes revoked leases."""


def is_fatal_error(error: Exception) -> bool:
    """Return whether an error means that this node cannot continue, as opposed to one record being faulty."""
    return isinstance(error, StorageError) and not isinstance(error, FrameInvalid | InputRefused)


class SecretRevoker(Protocol):
    """Revocation of leased secrets by the engines that created them."""

    def is_on_hold(self) -> bool:
        """Return whether the cluster is on hold after a takeover."""

    def is_blocked_by_hold(self, lease: Lease) -> bool:
        """Return whether a lease may not be revoked because the cluster is on hold after a takeover."""

    async def revoke(self, lease: Lease) -> None:
        """Revoke one secret. If this raises, the lease stays."""

    async def revoke_together(self, leases: Sequence[Lease]) -> bool:
        """Revoke secrets of one mount and kind as a batch. Return False if the engine has no batch revocation."""

    def delete_records(self, tx: Transaction, leases: Sequence[Lease]) -> None:
        """Delete the engine's stored records for leases that are being deleted, all of one mount and kind."""


class LeaseRevoker:
    """Revokes leases in steps that are safe to interrupt and repeat. `now` returns Unix seconds."""

    def __init__(
        self,
        index: LeaseIndex,
        now: Callable[[], float],
        secrets: SecretRevoker,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        on_deleted: OnDeleted | None = None,
        *,
        record_duration: Callable[[str, float], None],
    ) -> None:
        self._on_deleted = on_deleted
        self._record_duration = record_duration
        self._index = index
        self._now = now
        self._secrets = secrets
        self._sleep = sleep
        self._running: dict[str, asyncio.Future[None]] = {}

    def is_blocked_by_hold(self, lease: Lease) -> bool:
        """Return whether a lease may not be revoked because its mount is on hold."""
        return self._secrets.is_blocked_by_hold(lease)

    def get_running_revocation(self, lease_id: str) -> asyncio.Future[None] | None:
        """Return a future that completes with the running revocation of this lease, or None if none is running."""
        return self._running.get(lease_id)

    async def claim_intents(self, intents: Sequence[Lease]) -> list[Lease]:
        """Claim intents, wait until nothing can still be creating their secrets, and return those that were claimed.

        Raises StorageError if this node cannot continue.
        """
        claimed_leases = await self._claim_leases(intents, {}, unchanged_only=True)
        await self._wait_for_creation(claimed_leases)
        return claimed_leases

    async def revoke_batch(
        self, leases: Iterable[Lease], *, unchanged_only: bool = False, skip_creation_wait: bool = False
    ) -> Results:
        """Revoke the secrets of leases of one mount and kind, and delete the leases that were revoked.

        Skips leases that are already being revoked and, with `unchanged_only`, those that changed after they were read.
        Set `skip_creation_wait` if `claim_intents` has already waited for the intents.
        Raises StorageError if this node cannot continue.
        """
        started_at = time.perf_counter()
        candidates = [lease for lease in leases if lease.id not in self._running]
        completion: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._running.update((lease.id, completion) for lease in candidates)
        try:
            old_leases: dict[str, Lease] = {}
            claimed_leases = await self._claim_leases(candidates, old_leases, unchanged_only=unchanged_only)
            if not skip_creation_wait:
                await self._wait_for_creation(claimed_leases)
            errors = await self._revoke_secrets(claimed_leases)
            await self.delete_revoked(
                lease.id for lease, error in zip(claimed_leases, errors, strict=True) if error is None
            )
            # A call that failed with an outage error may still have deleted the secret. Such a lease keeps its early
            # retry time, as it does after a crash.
            failed_leases = [
                lease
                for lease, error in zip(claimed_leases, errors, strict=True)
                if error is not None and not isinstance(error, OUTAGE_ERRORS) and lease.id in old_leases
            ]
            await self._restore_due_times(failed_leases, old_leases)
        finally:
            for lease in candidates:
                del self._running[lease.id]
            self._index.evict_cached(candidates)
            completion.set_result(None)
        for lease in claimed_leases:
            if lease.intent is None:
                self._record_duration("expire.revoke", time.perf_counter() - started_at)
        for error in errors:
            if error is not None and is_fatal_error(error):
                raise error
        return {lease.id: error for lease, error in zip(claimed_leases, errors, strict=True)}

    async def _claim_leases(
        self, candidates: Sequence[Lease], old_leases: dict[str, Lease], *, unchanged_only: bool
    ) -> list[Lease]:
        """Claim the leases and return their current versions. Afterwards, no intent among them can become a lease.

        Leases that are due later are rescheduled to `UNFINISHED_RETRY_SECONDS` from now, in case this node stops.
        `old_leases` receives their previous versions.
        """
        retry_at = self._now() + UNFINISHED_RETRY_SECONDS
        claimed_leases: list[Lease] = []

        def claim(tx: Transaction, candidate: Lease) -> None:
            lease = self._index.get_in_transaction(tx, candidate.id)
            if lease is None or (unchanged_only and lease is not candidate and lease != candidate):
                return
            if lease.intent is not None:
                claimed_intent = replace(lease, intent=replace(lease.intent, is_revocation_started=True))
                self._index.put(tx, claimed_intent, lease)
                lease = claimed_intent
            elif not unchanged_only and lease.due > retry_at:
                old_leases[lease.id] = lease
                lease = replace(lease, due=retry_at)
                self._index.put(tx, lease, old_leases[lease.id])
            claimed_leases.append(lease)

        await self.apply_rate_limited(candidates, claim)
        return claimed_leases

    async def _wait_for_creation(self, leases: Sequence[Lease]) -> None:
        """Wait until nothing can still be creating the secrets of the intents among the leases.

        This includes intents that were claimed earlier: the node that claimed them may have stopped since.
        """
        wait_seconds = max((lease.intent.wait_seconds for lease in leases if lease.intent is not None), default=0.0)
        if wait_seconds:
            await self._sleep(wait_seconds)

    async def _restore_due_times(self, failed_leases: Sequence[Lease], old_leases: Mapping[str, Lease]) -> None:
        """Restore the previous due times of leases whose secrets could not be revoked."""

        def restore(tx: Transaction, lease: Lease) -> None:
            if self._index.get_in_transaction(tx, lease.id) == lease:
                self._index.put(tx, old_leases[lease.id], lease)

        await self.apply_rate_limited(failed_leases, restore)

    # --- engines

    async def _revoke_secrets(self, leases: list[Lease]) -> list[Exception | None]:
        """Revoke the secrets through their engine, and return each one's error, or None on success."""
        if len(leases) > 1 and not any(map(self._secrets.is_blocked_by_hold, leases)):
            try:
                async with asyncio.timeout(REVOCATION_TIMEOUT_SECONDS):
                    if await self._secrets.revoke_together(leases):
                        return [None] * len(leases)
            except (SystemUnreachable, ConnectionError) as error:
                return [error] * len(leases)
            except Exception:  # noqa: BLE001, S110  -- individual retries show which lease is at fault
                pass
        return list(await asyncio.gather(*(self._attempt_revocation(lease) for lease in leases)))

    async def _attempt_revocation(self, lease: Lease) -> Exception | None:
        if self._secrets.is_blocked_by_hold(lease):  # a restored snapshot is on hold
            return ClusterOnHold()
        try:
            async with asyncio.timeout(REVOCATION_TIMEOUT_SECONDS):
                await self._secrets.revoke(lease)
        except Exception as error:  # noqa: BLE001  -- an engine may fail in any way; the lease is retried
            return error
        return None

    # --- storing the outcome

    async def delete_revoked(self, lease_ids: Iterable[str], *, force: bool = False) -> None:
        """Delete revoked leases. An intent that needs a second revocation is rescheduled instead.

        With `force` no engine is called, not even to delete its stored records for the secrets.
        """

        def delete_batch(tx: Transaction, lease_ids: Sequence[str]) -> None:
            deleted_leases = []
            for lease_id in lease_ids:
                lease = self._index.get_in_transaction(tx, lease_id)
                if lease is None:
                    continue
                if lease.intent is not None and lease.intent.second_revocation_seconds:
                    due = self._now() + lease.intent.second_revocation_seconds
                    updated_intent = replace(lease.intent, second_revocation_seconds=0.0)
                    self._index.put(
                        tx, replace(lease, intent=updated_intent, due=due, is_revocation_postponed=False), lease
                    )
                else:
                    self._index.delete(tx, lease)
                    deleted_leases.append(lease)
            if deleted_leases and not force:
                self._secrets.delete_records(tx, deleted_leases)
            if self._on_deleted is not None:
                self._on_deleted(tx, deleted_leases)

        await self._change_in_slices(list(lease_ids), delete_batch)

    async def record_failures(self, errors: Mapping[str, str]) -> None:
        """Record the errors of failed revocations, and schedule their retries."""

        def record_failure(tx: Transaction, lease_id: str) -> None:
            lease = self._index.get_in_transaction(tx, lease_id)
            if lease is None:
                return
            attempts = lease.attempts + 1
            due, is_irrevocable = compute_retry(attempts, self._now())
            failed_lease = replace(
                lease,
                attempts=attempts,
                error=errors[lease_id][:ERROR_CHARACTERS_MAX],
                due=due,
                is_irrevocable=is_irrevocable,
                is_revocation_postponed=False,
            )
            self._index.put(tx, failed_lease, lease)

        await self.apply_rate_limited(list(errors), record_failure)

    async def mark_postponed(self, leases: Iterable[Lease]) -> None:
        """Postpone revocations until their external system has capacity, and store the `error` of each given lease.

        This costs one write per lease per hour, and one more for a postponed lease's first error.
        """
        now = self._now()
        postponed_leases = list(leases)

        def mark_lease(tx: Transaction, candidate: Lease) -> None:
            lease = self._index.get_in_transaction(tx, candidate.id)
            if lease is None:
                return
            if not lease.is_revocation_postponed or lease.due <= now or (candidate.error and not lease.error):
                error = candidate.error[:ERROR_CHARACTERS_MAX] or lease.error
                due = now + POSTPONED_RETRY_SECONDS
                self._index.put(tx, replace(lease, is_revocation_postponed=True, due=due, error=error), lease)

        await self.apply_rate_limited(postponed_leases, mark_lease)
        self._index.evict_cached(postponed_leases)

    async def apply_rate_limited[T](self, items: Sequence[T], change: Callable[[Transaction, T], None]) -> None:
        """Apply `change` to each item, in small, rate-limited transactions."""

        def apply_to_slice(tx: Transaction, items: Sequence[T]) -> None:
            for item in items:
                change(tx, item)

        await self._change_in_slices(items, apply_to_slice)

    async def _change_in_slices[T](
        self, items: Sequence[T], change: Callable[[Transaction, Sequence[T]], None]
    ) -> None:
        """Apply `change` to slices of the items, yielding to requests between slices."""
        commits = CommitPipeline(self._index.rate_limiter)
        for start in range(0, len(items), SLICE_SIZE):
            await commits.wait_for_slot()
            with self._index.view.transaction() as tx:
                change(tx, items[start : start + SLICE_SIZE])
            commits.add(tx)
        await commits.finish()
