"""Lease intents: write-ahead records that are stored before a secret is created, and then become its lease.

An intent is a lease with `intent` set, stored under the future lease's key. It is therefore revoked like any lease:
at its revocation time (`due`), when its token is revoked, or when its mount is disabled. `issue_lease` replaces the
intent with the final lease. A revocation first *claims* the intent, after which `issue_lease` fails.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from msgspec.structs import replace

from strongroom_node.expiration.owners import ANCESTOR_TOKEN_ORIGIN, get_token_origin
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import Lease, PendingCreation, encode_lease, generate_lease_id
from strongroom_node.sdk.errors import BadRequest, Internal, PermissionDenied, Unavailable
from strongroom_node.sdk.intents import DUE_SECONDS, Write
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.record import LAST_USE
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import RequestedTTL, TTLLimits, compute_ttl
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

NO_EXTERNAL_CREATION: Final = PendingCreation()
"""The creation parameters of a secret that lives in the store and is written together with its lease."""

INTENT_LOST_MESSAGE: Final = "creating the credentials timed out, or they were revoked concurrently; retry the request"


def require_owning_token(request: Request) -> TokenEntry:
    """Return the token that will own the lease. Raises PermissionDenied or BadRequest if it cannot own one."""
    if request.auth is None:
        raise PermissionDenied
    if request.inline_entry is not None:
        raise BadRequest("requests with inline authentication cannot generate leases")
    if request.auth.num_uses == LAST_USE:
        raise BadRequest(
            "Secret cannot be returned; token had one use left, so leased credentials were immediately revoked."
        )
    return request.auth


def compute_lease(request: Request, secret: Secret, limits: TTLLimits, now: float) -> tuple[Lease, list[str]]:
    """Compute a secret's lease and the warnings for the caller. `limits` are the mount's."""
    owner = require_owning_token(request)
    mount = request.mount
    if mount is None:
        raise Internal("cannot create a lease for a request without a mount")
    granted_ttl = compute_ttl(RequestedTTL(ttl=secret.ttl, max_ttl=secret.max_ttl), limits, now, now)
    expire_time, ttl, expiry_limit = granted_ttl.expire_time, granted_ttl.ttl, 0.0
    if owner.type == "batch":
        # A batch token cannot be revoked, so its leases must not outlive it.
        expiry_limit = owner.expire_time
        expire_time = min(expire_time, expiry_limit)
        ttl = min(ttl, expiry_limit - now)
    path = request.path.rstrip("/")
    is_ancestor_namespace_token = owner.namespace != request.resolved_namespace.token_namespace_id
    lease = Lease(
        id=generate_lease_id(path, now) + request.resolved_namespace.suffix,
        path=path,
        token=owner.parent if owner.type == "batch" else owner.key,
        kind=secret.kind,
        mount=mount.path,
        mount_accessor=mount.accessor,
        issue_time=now,
        expire_time=expire_time,
        ttl=ttl,
        max_ttl=secret.max_ttl,
        expiry_limit=expiry_limit,
        renewable=secret.renewable,
        due=expire_time,
        batch_token_origin=(ANCESTOR_TOKEN_ORIGIN if is_ancestor_namespace_token else get_token_origin(owner))
        if owner.type == "batch"
        else None,
        guest_entity=(owner.namespace, owner.entity_id)
        if is_ancestor_namespace_token and owner.type == "batch" and owner.entity_id
        else None,
    )
    return lease, granted_ttl.warnings


class IntentHold(Protocol):
    """The hold after a takeover, as it applies to the mount that issues a lease."""

    def require_released(self) -> None:
        """Raise ClusterOnHold unless the mount may change its external system now."""

    def mark_own_lease(self, tx: Transaction, lease: Lease) -> Lease:
        """Return a new lease as it must be stored."""


class IntentStore:
    """Prepares leases before their secrets are created. `now` returns Unix seconds.

    `require_active` raises NotActive unless this node is confirmed as the active node.
    """

    def __init__(
        self,
        scope: Scope,
        index: LeaseIndex,
        tokens: TokenStore,
        now: Callable[[], float],
        require_active: Callable[[], Awaitable[None]],
    ) -> None:
        self.index = index
        self.tokens = tokens
        self.require_active = require_active
        self._scope = scope
        self._now = now

    def prepare_intent(
        self,
        request: Request,
        secret: Secret,
        limits: TTLLimits,
        require_live_mount: Callable[[], object],
        pending_creation: PendingCreation = NO_EXTERNAL_CREATION,
        system: str = "",
        due_seconds: float = DUE_SECONDS,
        *,
        hold: IntentHold,
    ) -> LeaseIntent:
        """Prepare the lease of a requested secret; see `sdk/intents.py`. `limits` are the mount's.

        `system` identifies the external system in which the secret is created.
        `require_live_mount` raises if the mount is being disabled or moved. A leftover intent is revoked after
        `due_seconds`. Raises PermissionDenied or BadRequest for a token that cannot own a lease.
        """
        lease, warnings = compute_lease(request, secret, limits, self._now())
        engine_view = self._scope.view("" if request.mount is None else request.mount.storage_prefix)
        lease = replace(lease, system=system)
        return LeaseIntent(
            self, lease, pending_creation, secret, warnings, engine_view, require_live_mount, due_seconds, hold
        )

    def is_stored(self, lease_id: str) -> bool:
        """Return whether a lease or an intent with this ID exists."""
        return bool(lease_id) and self.index.view.get("id/" + lease_id) is not None

    async def retry_irrevocable_leases(self, accessor: str, system: str) -> None:
        """Retry the revocation of the irrevocable leases of a mount's external system."""
        await self.index.retry_irrevocable_leases(
            lambda lease: lease.mount_accessor == accessor and lease.system == system, self._now()
        )


class LeaseIntent:
    """Implements `sdk.intents.Intent` over the lease store."""

    def __init__(
        self,
        intents: IntentStore,
        lease: Lease,
        pending_creation: PendingCreation,
        secret: Secret,
        warnings: list[str],
        engine_view: StorageView,
        require_live_mount: Callable[[], object],
        due_seconds: float,
        hold: IntentHold,
    ) -> None:
        """Create the intent without storing it. `write` callbacks get a transaction on `engine_view`."""
        self._intents = intents
        self._index = intents.index
        self._lease = lease
        self._pending_creation = pending_creation
        self._secret = secret
        self._warnings = warnings
        self._engine_view = engine_view
        self._require_live_mount = require_live_mount
        self._due_seconds = due_seconds
        self._hold = hold
        self._intent_lease: Lease | None = None

    @property
    def lease_id(self) -> str:
        """Return the lease ID."""
        return self._lease.id

    @property
    def ttl(self) -> float:
        """Return the lease's TTL in seconds."""
        return self._lease.ttl

    @property
    def expire_time(self) -> float:
        """Return the lease's expiry in Unix seconds."""
        return self._lease.expire_time

    async def begin(self, write: Write | None = None) -> None:
        """Store the intent before the secret is created."""
        if self._intent_lease is not None:
            raise Internal("the intent has already been started")
        self._hold.require_released()
        intent_lease = replace(
            self._lease,
            intent=self._pending_creation,
            internal=dict(self._secret.internal),
            due=self._lease.issue_time + self._due_seconds,
        )
        self._intent_lease = await self._store_lease(intent_lease, write)

    async def check(self) -> None:
        """Raise unless this node is the active node and the stored intent is unchanged."""
        await self._intents.require_active()
        self._hold.require_released()
        if self._intent_lease is None or self._index.view.get("id/" + self.lease_id) != encode_lease(
            self._intent_lease
        ):
            raise Unavailable(INTENT_LOST_MESSAGE)

    def shorten(self, ttl: float, reason: str) -> None:
        """Reduce the lease's TTL, and add a warning."""
        expire_time = self._lease.issue_time + ttl
        if expire_time < self._lease.expire_time:
            self._lease = replace(self._lease, ttl=ttl, expire_time=expire_time, due=expire_time)
            self._warnings.append(f"TTL is capped at {ttl:.0f} s, because {reason}")

    async def issue_lease(self, data: dict[str, Any], write: Write | None = None) -> Response:
        """Store the lease, replacing the intent if there is one."""
        secret = self._secret
        await self._store_lease(replace(self._lease, internal=dict(secret.internal)), write)
        secret.lease_id, secret.ttl = self._lease.id, self._lease.ttl
        return Response(data=data, secret=secret, warnings=list(self._warnings))

    async def drop(self, write: Write | None = None) -> None:
        """Delete the intent, unless it has been claimed or revoked."""
        with self._index.view.transaction() as tx:
            if self._intent_lease is not None and self._is_intent_unchanged(tx):
                self._index.delete(tx, self._intent_lease)
                self._write_engine_records(tx, write)
        await tx.commit()

    async def _store_lease(self, lease: Lease, write: Write | None) -> Lease:
        with self._index.view.transaction() as tx:
            # Checked atomically with the write: disabling a mount revokes only the leases that already exist.
            self._require_live_mount()
            if lease.token:
                self._intents.tokens.require_existing(tx, lease.token)
            if self._intent_lease is not None and not self._is_intent_unchanged(tx):
                raise Unavailable(INTENT_LOST_MESSAGE)
            lease = self._hold.mark_own_lease(tx, lease)
            self._index.put(tx, lease, self._intent_lease)
            self._write_engine_records(tx, write)
        await tx.commit()
        return lease

    def _is_intent_unchanged(self, tx: Transaction) -> bool:
        """Return whether the stored intent is unchanged, and so neither claimed nor revoked."""
        return self._intent_lease is not None and tx.get("id/" + self.lease_id) == encode_lease(self._intent_lease)

    def _write_engine_records(self, tx: Transaction, write: Write | None) -> None:
        if write is not None:
            write(tx.for_view(self._engine_view))
