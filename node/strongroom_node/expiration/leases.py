"""The lease store: lookup, renewal and revocation.

The store also holds intents. An intent is a write-ahead record of a secret that is about to be created in an external
system.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final
from weakref import WeakValueDictionary

from msgspec.structs import replace

from strongroom_cluster.write_tracker import wait_for_seen_writes
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.expiration.revocation import LeaseRevoker, OnDeleted, SecretRevoker
from strongroom_node.lease_index.index import DETACHED_INDEX, LeaseIndex
from strongroom_node.lease_index.lease import Lease, decode_lease
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold
from strongroom_node.sdk.response import Response
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import RequestedTTL, TTLLimits, compute_ttl
from strongroom_storage.errors import InputRefused
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

PAGE_SIZE: Final = 256
"""Leases per step of a prefix revocation."""

CONCURRENT_REVOCATIONS_MAX: Final = 8


RenewSecret = Callable[[Lease, float], Awaitable[Response | None]]
ExtendExpiry = Callable[[Lease, float], Awaitable[None]]


async def skip_expiry_extension(_lease: Lease, _expire_time: float) -> None:
    """Do nothing; the `extend_expiry` callback for a secret that has no expiry apart from its lease."""


class LeaseStore:
    """All leases of a namespace. `now` returns Unix seconds, and `sleep` waits for a number of seconds."""

    def __init__(
        self,
        scope: Scope,
        index: LeaseIndex,
        tokens: TokenStore,
        now: Callable[[], float],
        secrets: SecretRevoker,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        on_deleted: OnDeleted | None = None,
        *,
        record_duration: Callable[[str, float], None] = lambda _metric, _seconds: None,
    ) -> None:
        self.now = now
        self.secrets = secrets
        self.revoker = LeaseRevoker(index, now, secrets, sleep, on_deleted, record_duration=record_duration)
        self._index = index
        self._view = scope.view("lease/")
        self._tokens = tokens
        self._renewal_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    # --- reading

    def get(self, lease_id: str) -> Lease | None:
        """Return a lease, or None if it is missing or only an intent. A token's lease uses the token's timestamps."""
        lease = self.get_stored(lease_id)
        if lease is None or not lease.is_token:
            return None if lease is None or lease.intent is not None else lease
        entry = self._tokens.get_stored(lease.token)
        if entry is None or entry.revoked:
            return None
        return replace(
            lease,
            issue_time=entry.creation_time,
            expire_time=entry.expire_time,
            last_renewal=entry.last_renewal,
            renewable=entry.renewable and bool(entry.expire_time),
        )

    def list_page(self, prefix: str = "", after: str = "", limit: int = -1) -> list[str]:
        """List the names one level below a lease ID prefix."""
        return self._view.list_page("id/" + prefix.strip("/"), after, limit)

    def find_first(self, prefix: str) -> Lease | None:
        """Return the first lease or intent at any depth below a prefix that ends with a slash."""
        return next((self.get_stored(prefix + name) for name in self._view.walk("id/" + prefix, limit=1)), None)

    # --- renewing

    async def renew(
        self,
        lease_id: str,
        increment: float,
        renew_secret: RenewSecret,
        limits: Callable[[str], TTLLimits],
        extend_expiry: ExtendExpiry = skip_expiry_extension,
    ) -> Response | None:
        """Renew a secret's lease. Raises BadRequest if it cannot be renewed.

        `renew_secret` calls the engine, which returns the new `Secret`. `limits` returns the limits of the mount that
        serves a path. `extend_expiry` extends the expiry in the external system before the new expiry is stored. If the
        node crashes between these two steps, the secret is still valid until its lease expires, and is then revoked.
        """
        lock = self._renewal_locks.setdefault(lease_id, asyncio.Lock())
        async with lock:  # concurrent renewals could leave different expiries here and in the external system
            return await self._renew_lease(lease_id, increment, renew_secret, limits, extend_expiry)

    async def _renew_lease(
        self,
        lease_id: str,
        increment: float,
        renew_secret: RenewSecret,
        limits: Callable[[str], TTLLimits],
        extend_expiry: ExtendExpiry,
    ) -> Response | None:
        lease = self.get(lease_id)
        if lease is None:
            raise BadRequest("lease not found")
        self._require_renewable(lease)
        response = await renew_secret(lease, increment)
        if response is None or response.secret is None:
            return response
        now = self.now()
        secret = response.secret
        requested_ttl = RequestedTTL(increment, ttl=secret.ttl, max_ttl=secret.max_ttl)
        granted_ttl = compute_ttl(requested_ttl, limits(lease.path), lease.issue_time, now)
        expire_time = (
            min(granted_ttl.expire_time, lease.expiry_limit) if lease.expiry_limit else granted_ttl.expire_time
        )
        ttl = min(granted_ttl.ttl, expire_time - now) if lease.expiry_limit else granted_ttl.ttl
        if expire_time > lease.expire_time:
            await extend_expiry(lease, expire_time)
        with self._view.transaction() as tx:
            packed = tx.get("id/" + lease_id)
            if packed is None:
                raise BadRequest("lease not found")
            stored_lease = decode_lease(packed)
            self._require_renewable(stored_lease)
            renewed_lease = replace(
                stored_lease,
                ttl=ttl,
                max_ttl=secret.max_ttl,
                expire_time=expire_time,
                due=expire_time,
                last_renewal=now,
                internal=secret.internal or stored_lease.internal,
                renewable=secret.renewable,
            )
            self._index.put(tx, renewed_lease, stored_lease)
        await tx.commit()
        secret.lease_id, secret.ttl = lease_id, ttl
        response.warnings.extend(granted_ttl.warnings)
        return response

    def _require_renewable(self, lease: Lease) -> None:
        if not lease.expire_time or not lease.renewable:
            raise BadRequest("lease is not renewable")
        if lease.expire_time <= self.now() or lease.is_irrevocable or lease.intent is not None:
            raise BadRequest("lease expired")
        if lease.is_token:
            raise BadRequest("tokens cannot be renewed through this endpoint")

    # --- revoking

    async def revoke(self, lease_id: str, *, force: bool = False) -> None:
        """Revoke a lease now. An unknown lease counts as already revoked.

        `force` deletes the lease even if the engine fails. Otherwise the engine's error is raised, and the lease stays.
        Raises ClusterOnHold if the cluster may not yet change the external system after a takeover from Vault. `force`
        does not override this, because the lease would be deleted without any attempt to revoke its secret.
        """
        while (revocation := self.revoker.get_running_revocation(lease_id)) is not None:
            # A revocation is already running, and a secret must not be revoked twice concurrently.
            await asyncio.wait([revocation])
        lease = self.get_stored(lease_id)
        if lease is None:
            return
        if lease.is_token:
            await self._tokens.revoke(lease.token)
            return
        if self.secrets.is_blocked_by_hold(lease):
            raise ClusterOnHold
        error = (await self.revoker.revoke_batch([lease])).get(lease_id)
        if error is not None:
            if not force:
                raise error
            await self.revoker.delete_revoked([lease_id], force=True)

    async def schedule_revocation(self, *lease_ids: str) -> None:
        """Make leases due immediately, for the expiration worker to revoke. Tokens are revoked before this returns."""
        tokens = []

        def expire(tx: Transaction, lease_id: str) -> None:
            packed = tx.get("id/" + lease_id)
            lease = None if packed is None else decode_lease(packed)
            if lease is not None and lease.is_token:
                tokens.append(lease.token)
            elif lease is not None:
                self._index.expire(tx, lease, self.now(), include_irrevocable=True)

        await self.revoker.apply_rate_limited(lease_ids, expire)
        self._index.notify_due()
        await self._tokens.revoke(*tokens)

    async def revoke_prefix(self, prefix: str, *, sync: bool = True, force: bool = False) -> None:
        """Revoke every lease below a prefix (`a/ann` does not include `a/anna`), or the one lease with that ID.

        Stops after the first page with a failure, unless `force` is set.
        """
        prefix = prefix.strip("/")
        if self.get_stored(prefix) is not None:
            await (self.revoke(prefix, force=force) if sync or force else self.schedule_revocation(prefix))
            return
        directory = f"{prefix}/" if prefix else ""
        after = ""
        while names := self._view.walk("id/" + prefix, after, PAGE_SIZE):
            lease_ids = [directory + name for name in names]
            if sync or force:
                await self._revoke_leases(lease_ids, force=force)
            else:
                await self.schedule_revocation(*lease_ids)
            after = names[-1]
        await self.expire_detached_leases(directory)

    async def expire_detached_leases(self, directory: str) -> None:
        """Expire the leases of a directory of `DETACHED_INDEX`, which outlive the tokens of a deleted role."""
        await wait_for_seen_writes()  # the caller may have found a token removed by a write that is not applied yet
        prefix = f"{DETACHED_INDEX}/{directory}"
        async for names in iter_key_pages(self._view, prefix, FOREGROUND_DELAY_FACTOR):
            await self.schedule_revocation(*((self._view.get(prefix + name) or b"").decode() for name in names))

    async def expire_all(self) -> None:
        """Revoke all tokens, and make all other leases due, even irrevocable ones.

        Intents and leases that have already expired keep their due times, unless they are irrevocable.
        """
        after = ""
        while lease_ids := self._view.walk("id", after, PAGE_SIZE):
            await self._index.rate_limiter.wait_for_slot()
            now = self.now()
            leases = [lease for lease_id in lease_ids if (lease := self.get_stored(lease_id)) is not None]
            self._index.evict_cached(leases)
            await self.schedule_revocation(
                *(
                    lease.id
                    for lease in leases
                    if lease.is_token or lease.is_irrevocable or (lease.expire_time > now and lease.intent is None)
                )
            )
            after = lease_ids[-1]

    async def _revoke_leases(self, lease_ids: list[str], *, force: bool) -> None:
        leases = [lease for lease_id in lease_ids if (lease := self.get_stored(lease_id)) is not None]
        await self._tokens.revoke(*(lease.token for lease in leases if lease.is_token))
        semaphore = asyncio.Semaphore(CONCURRENT_REVOCATIONS_MAX)

        async def revoke_with_limit(lease: Lease) -> None:
            async with semaphore:
                await self.revoke(lease.id, force=force)

        results = await asyncio.gather(
            *(revoke_with_limit(lease) for lease in leases if not lease.is_token), return_exceptions=True
        )
        for result in results:
            if isinstance(result, BaseException):
                raise result

    # --- irrevocable leases

    def list_irrevocable(self, limit: int = -1) -> list[Lease]:
        """Return at most `limit` irrevocable leases, which are retried only once a day."""
        leases = (self.get_stored(lease_id) for lease_id in self._view.walk("irrevocable", limit=limit))
        return [lease for lease in leases if lease is not None]

    def count_irrevocable(self) -> dict[str, int]:
        """Count the irrevocable leases by mount accessor."""
        counts: dict[str, int] = {}
        after = ""
        while names := self._view.walk("irrevocable", after, PAGE_SIZE):
            for name in names:
                lease = self.get_stored(name)
                if lease is not None:
                    counts[lease.mount_accessor] = counts.get(lease.mount_accessor, 0) + 1
            after = names[-1]
        return counts

    def get_stored(self, lease_id: str) -> Lease | None:
        """Return a lease as it is stored, even if it is only an intent."""
        try:
            return self._index.get_lease(lease_id)
        except InputRefused:  # the ID is not a valid storage key
            return None
