"""Secret sync: a *delivery* is one attempt to make the remote secrets of an association match its KV secret.

1. Read the current version, and compute the remote names and values.
2. Claim those names: record that this association owns them. The commit also confirms that this node is still active.
3. Write the values that differ, and delete the names that are no longer needed.
4. Commit the status. An association that has changed since step 1 stays queued.

A deletion that Strongroom can undo gets a recovery window, if the destination has one. The claim then stays, under a
name with `RECOVERABLE_SUFFIX`, until its copy is restored or erased.
"""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

import structlog
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.kv.engine import KVEngine, build_data_key
from strongroom_node.expiration.revocation import is_fatal_error
from strongroom_node.sdk.errors import (
    BadRequest,
    Internal,
    RequestError,
    SystemRejected,
    SystemThrottled,
    SystemUnreachable,
    Unavailable,
)
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.sync.client import DestinationClient, ForeignSecret, ProviderState
from strongroom_node.sync.copies import KEYS_MAX, SecretCopy, plan_remote_secrets
from strongroom_node.sync.network import require_allowed_address
from strongroom_node.sync.records import SECRET_KEY, Association, Destination, SyncStatus
from strongroom_node.sync.store import RECOVERABLE_SUFFIX, compute_digest

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

OUTAGE_BACKOFF: Final = Backoff(1.0, 60.0)
REJECTION_BACKOFF: Final = Backoff(10.0, 3600.0)
RESEND_DELAY_SECONDS: Final = 600.0
"""Delay before resending a secret after a call with an unknown outcome, which may still overwrite a newer value.

A destination cannot detect that a call is delayed or comes from a former leader. AWS rejects a request signature after
five minutes, so such a call cannot take effect there after this delay.
"""
ERROR_CHARACTERS_MAX: Final = 1024
REMOTE_NAMES_MAX: Final = 2 * KEYS_MAX
"""Above this many names in an association, the copies of removed keys are erased. One version may replace every key."""

_log = structlog.get_logger("sync")


def read_current_version(engine: KVEngine, path: str) -> tuple[bytes | None, float]:
    """Return a secret's current JSON, or None if it is deleted, and the time of its scheduled deletion, or 0."""
    secret = engine.get_secret(path)
    version = secret.get_version(secret.current_version) if secret else None
    if secret is None or version is None or version.is_deleted_or_destroyed(engine.now()):
        return None, 0.0
    body = engine.view.get(build_data_key(secret, secret.current_version))
    if body is None:  # returning None would delete the remote secrets
        raise Internal(f"the data of version {secret.current_version} of {path} is missing")
    return body, version.deletion_time / MICROSECONDS


def classify_error(error: Exception) -> tuple[SyncStatus, Backoff, str]:
    """Return the status, the backoff and the message for a failed delivery."""
    if not isinstance(error, RequestError):  # its message could hold a secret
        return SyncStatus.INTERNAL_VAULT_ERROR, REJECTION_BACKOFF, f"internal error: {type(error).__name__}"
    message = "; ".join(error.messages)[:ERROR_CHARACTERS_MAX]
    if isinstance(error, SystemUnreachable):
        return SyncStatus.EXTERNAL_SERVICE_ERROR, OUTAGE_BACKOFF, message
    if isinstance(error, Unavailable):
        return SyncStatus.PENDING, OUTAGE_BACKOFF, message
    is_internal = isinstance(error, Internal) and not isinstance(error, SystemRejected)
    return SyncStatus.INTERNAL_VAULT_ERROR if is_internal else SyncStatus.CLIENT_SIDE_ERROR, REJECTION_BACKOFF, message


class DestinationSession:
    """The shared state of concurrent deliveries to one destination. `retry_at` is set if the destination failed."""

    def __init__(self, engine: SystemEngine, destination: Destination, owner_tag: str) -> None:
        self.engine = engine
        self.destination = destination
        self.retry_at = 0.0
        self._owner_tag = owner_tag
        self._lock = asyncio.Lock()
        self._client: DestinationClient | None = None

    async def connect(self) -> DestinationClient:
        """Return the destination's client, after checking the service's address."""
        async with self._lock:
            if self._client is None:
                client = await self.engine.sync_clients.get(self.destination, self._owner_tag, self.engine.system)
                await require_allowed_address(client.url, self.destination.settings)
                self._client = client
            return self._client


class Delivery:
    """One attempt to deliver one association."""

    def __init__(self, session: DestinationSession, secret_id: str) -> None:
        self._session = session
        self._components = session.engine.components
        self._store = self._components.sync
        self._destination = session.destination
        self._destination_key = session.destination.key
        self._secret_id = secret_id
        self._is_removed = False
        self._should_retry = True
        self._next_change_time = 0.0
        """When the secret next changes without a write: its version is deleted, or its trash entry expires."""
        self._is_deletion_recoverable = False
        """Whether the secret is deleted, and an undo can return it."""
        self._has_previous_version = False
        """Whether the secret is readable, and a rollback can return a key that its current version lacks."""

    async def run(self) -> None:
        """Deliver the association and store the outcome. Raises only if this node can no longer write."""
        association = self._store.get_association(self._destination_key, self._secret_id)
        if association is None:
            raise Internal(f"the sync queue of {self._destination_key} has an entry without an association")
        try:
            copies = await self._plan_copies(association)
            if not self._destination.keeps_remote_secrets:
                await self._send(copies)
        except Exception as error:
            if is_fatal_error(error):
                raise
            await self._store_failure(association, error)
        else:
            await self._store_success(association, SyncStatus.SYNCED if copies else SyncStatus.UNSYNCED)

    async def _plan_copies(self, association: Association) -> dict[str, SecretCopy]:
        components = self._components
        self._is_removed = association.is_removed or bool(self._destination.purged_at)
        if self._is_removed:
            return {}
        mount = components.mounts.get_by_accessor(association.accessor)
        if mount is None:
            trashed = (entry for entry in components.mounts.trash.list_entries() if entry.expires_at > components.now())
            self._next_change_time = next(
                (entry.expires_at for entry in trashed if entry.mount.accessor == association.accessor), 0.0
            )
            self._is_removed = not self._next_change_time
            self._is_deletion_recoverable = not self._is_removed
            return {}
        engine = components.router.get_route(mount).engine
        if mount.tainted or not isinstance(engine, KVEngine):
            raise Unavailable("the mount is being disabled or moved")
        body, self._next_change_time = read_current_version(engine, association.path)
        secret = engine.get_secret(association.path)
        if secret is None or not secret.versions:
            if association.recoverable_until > components.now() + 0.001:  # the queue's tolerance for due times
                self._is_deletion_recoverable = True
                self._next_change_time = association.recoverable_until
            return {}
        if body is None:
            self._is_deletion_recoverable = secret.is_version_stored(secret.current_version)
            return {}
        self._has_previous_version = secret.is_version_stored(secret.current_version - 1)
        try:
            return await components.engine_pool.run(
                plan_remote_secrets, self._destination, association, components.namespace, body
            )
        except BadRequest:
            self._should_retry = False  # a retry cannot succeed, and a change queues the association again
            raise

    def _list_obsolete_names(self, association: Association, copies: dict[str, SecretCopy]) -> dict[str, bool]:
        """Return the claimed names that need no copy, each with whether Strongroom can undo the copy's deletion."""
        current_keys = {"", *(copy.key for copy in copies.values())}  # "" is the copy of the whole secret
        may_roll_back = (
            self._has_previous_version
            and association.granularity == SECRET_KEY
            and len(association.remote_names.keys() | copies.keys()) <= REMOTE_NAMES_MAX
        )
        return {
            name: self._is_deletion_recoverable or (may_roll_back and key not in current_keys)
            for name, key in association.remote_names.items()
            if name.removesuffix(RECOVERABLE_SUFFIX) not in copies
        }

    async def _send(self, copies: dict[str, SecretCopy]) -> None:
        tags = sorted(self._destination.tags.items())
        digests = {name: compute_digest(repr((copy.value, tags))) for name, copy in copies.items()}
        outdated, obsolete = await self._claim_names(copies, digests)
        if not outdated and not obsolete:
            return
        client = await self._session.connect()
        rejection: RequestError | None = None
        for name in (*outdated, *obsolete):
            try:
                if name in copies:
                    await self._reclaim_name(client, name)
                    await client.put(name, copies[name].value, self._load_provider_state(name))
                    await self._update_remote(name, digest=digests[name])
                else:
                    await self._delete(client, name, is_recoverable=obsolete[name])
            except Unavailable, SystemRejected:
                raise
            except RequestError as error:  # one rejected key must not block the others
                rejection = rejection or error
        if rejection is not None:
            raise rejection

    async def _claim_names(
        self, copies: dict[str, SecretCopy], digests: dict[str, str]
    ) -> tuple[list[str], dict[str, bool]]:
        """Commit the claims to the remote names. Return the names to write, and the obsolete ones to delete."""
        store, key, outdated = self._store, self._destination_key, []
        with store.view.transaction() as tx:
            association = store.get_association(key, self._secret_id, tx)
            if association is None:
                return [], {}
            is_resend = 0 < association.resend_at <= self._components.now() + 0.001
            is_repeated = association.is_forced or is_resend
            for name in copies:
                remote = store.claim_name(tx, key, name, self._secret_id)
                if remote.digest != digests[name] or is_repeated:
                    store.put_remote_secret(tx, key, name, replace(remote, digest=""))
                    outdated.append(name)
            obsolete = {
                name: is_recoverable
                for name, is_recoverable in self._list_obsolete_names(association, copies).items()
                if is_repeated or not (is_recoverable and name.endswith(RECOVERABLE_SUFFIX))
            }
            for name in obsolete:
                store.put_remote_secret(
                    tx, key, name, replace(store.claim_name(tx, key, name, self._secret_id), digest="")
                )
            association = replace(
                association,
                remote_names=association.remote_names | {name: copy.key for name, copy in copies.items()},
                is_forced=False,
                is_sending=association.is_sending or bool(outdated or obsolete),
                resend_at=0.0 if is_resend else association.resend_at,
            )
            store.put_association(tx, key, self._secret_id, association)
        await tx.commit()
        return outdated, obsolete

    def _load_provider_state(self, name: str) -> ProviderState:
        """Return the stored proof, such as an ARN, that secret sync created the remote secret."""
        remote = self._store.get_remote_secret(self._destination_key, name)
        return ProviderState(dict(remote.provider_state) if remote else {}, partial(self._store_provider_state, name))

    async def _store_provider_state(self, name: str, values: dict[str, str]) -> None:
        await self._update_remote(name, provider_state=values)

    async def _update_remote(self, name: str, **changes: object) -> None:
        with self._store.view.transaction() as tx:
            if (remote := self._store.get_remote_secret(self._destination_key, name, tx)) is not None:
                self._store.put_remote_secret(tx, self._destination_key, name, replace(remote, **changes))
        await tx.commit()

    async def _reclaim_name(self, client: DestinationClient, name: str) -> None:
        """Take over a recoverable copy that has this name, so that `put` restores it.

        The copy of another secret is erased instead, if the cloud allows it: its versions and grants are not ours.
        """
        store, key, deleted_name = self._store, self._destination_key, name + RECOVERABLE_SUFFIX
        deleted = store.get_remote_secret(key, deleted_name)
        if deleted is None:
            return
        is_kept = deleted.secret_id == self._secret_id or await client.delete(
            name, self._load_provider_state(deleted_name), is_recoverable=False
        )
        with store.view.transaction() as tx:
            store.release_name(tx, key, deleted_name)
            remote = store.claim_name(tx, key, name, self._secret_id)
            if is_kept and not remote.provider_state:  # 0.10.0 may have created a newer copy
                store.put_remote_secret(tx, key, name, replace(remote, provider_state=deleted.provider_state))
        await tx.commit()

    async def _delete(self, client: DestinationClient, claimed_name: str, *, is_recoverable: bool) -> None:
        name, is_kept = claimed_name.removesuffix(RECOVERABLE_SUFFIX), False
        try:
            is_kept = await client.delete(name, self._load_provider_state(claimed_name), is_recoverable=is_recoverable)
        except ForeignSecret:
            _log.warning("remote secret has another owner; not deleted", destination=self._destination_key, name=name)
        with self._store.view.transaction() as tx:
            renamed_to = name + RECOVERABLE_SUFFIX if is_kept else ""
            self._store.release_name(tx, self._destination_key, claimed_name, renamed_to=renamed_to)
        await tx.commit()

    async def _store_success(self, original: Association, status: SyncStatus) -> None:
        store, now = self._store, self._components.now()
        with store.view.transaction() as tx:
            association = store.get_association(self._destination_key, self._secret_id, tx)
            if association is None:
                return
            resend_at = now + RESEND_DELAY_SECONDS if original.is_sending else association.resend_at
            association = replace(association, error="", failure_count=0, is_sending=False, resend_at=resend_at)
            if association.change_count != original.change_count:
                # Move it to the end of the queue, so that it cannot starve other associations.
                store.put_association(tx, self._destination_key, self._secret_id, replace(association, due_at=now))
            elif self._is_removed:
                store.put_association(tx, self._destination_key, self._secret_id, None)
            else:
                due_at = min(filter(None, (resend_at, self._next_change_time)), default=0.0)
                store.put_association(
                    tx,
                    self._destination_key,
                    self._secret_id,
                    replace(association, status=status, updated_at=now, due_at=due_at),
                )
        await tx.commit()
        self._count_delivery(status)
        if original.status is SyncStatus.PENDING:
            delay = self._components.metrics.summary("secrets_sync.delay", destination_type=self._destination.type)
            delay.observe(max(0.0, now - original.updated_at) * 1000)

    async def _store_failure(self, original: Association, error: Exception) -> None:
        store, now = self._store, self._components.now()
        status, backoff, message = classify_error(error)
        requested_delay = (error.retry_after_seconds or 0.0) if isinstance(error, SystemThrottled) else 0.0
        with store.view.transaction() as tx:
            association = store.get_association(self._destination_key, self._secret_id, tx)
            if association is None:
                return
            failure_count = association.failure_count + 1
            retry_at = now + max(backoff.compute_delay(failure_count), min(requested_delay, backoff.max_seconds))
            is_outcome_unknown = original.is_sending or (
                association.is_sending and status is not SyncStatus.CLIENT_SIDE_ERROR
            )
            association = replace(
                association, error=message, failure_count=failure_count, is_sending=is_outcome_unknown, due_at=now
            )
            if association.change_count == original.change_count:
                due_at = min(
                    filter(None, (retry_at if self._should_retry else 0.0, self._next_change_time)), default=0.0
                )
                association = replace(association, status=status, updated_at=now, due_at=due_at)
            store.put_association(tx, self._destination_key, self._secret_id, association)
        await tx.commit()
        if isinstance(error, SystemUnreachable | SystemRejected):
            self._session.retry_at = min(retry_at, now + OUTAGE_BACKOFF.max_seconds)
        if status is not SyncStatus.PENDING:
            self._count_delivery(status)
            if message != original.error:
                _log.warning(
                    "secret not synced", destination=self._destination_key, secret=self._secret_id, error=message
                )

    def _count_delivery(self, status: SyncStatus) -> None:
        labels = {"destination_type": self._destination.type, "status": status.value}
        self._components.metrics.counter("secrets_sync.deliveries", **labels).add()
