"""End what a deleted user, role or entity has granted: a tombstone invalidates its tokens, and a task removes them.

See docs/design/access.md#deleted-users-and-roles.
"""

from contextlib import suppress
from typing import Final

import structlog

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.mounts.user_aliases import RETENTION_SECONDS, UserAliases
from strongroom_node.expiration.ended_tokens import remove_tokens
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.tasks import TaskStore, build_task_key
from strongroom_node.identity import entities
from strongroom_node.identity.imported_lockouts import ImportedLockouts
from strongroom_node.identity.lockout import UserLockout
from strongroom_node.identity.records import Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.index import build_detached_directory
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX
from strongroom_node.lease_index.lease import DECODE_ERRORS, decode_lease
from strongroom_node.sdk.internal.login_records import RecordKind
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.tasks import Task
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.batch_tombstones import MOUNT_FIELD, RETENTION_SECONDS_MIN
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.record import decode_entry
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.tombstones import ENTITY_FIELD, PREFIX, TokenSelector, decode_tombstone, hash_key
from strongroom_storage.transaction import Transaction

TASK_KIND: Final = "remove-tokens"
"""A task is named after its auth mount, or has a prefix below. Version 0.10 would fail at a further kind of task."""
_ALIAS_TASK_PREFIX: Final = "sys/alias/"
_BATCH_TASK_PREFIX: Final = "sys/batch/"

_FORMER_TTL_NAME: Final = "former-max-ttl"
"""A batch task without a tombstone. It is due when the tokens of a mount's former, higher max TTL have expired."""

_CLOCK_SKEW_SECONDS: Final = 600.0
"""How much longer a batch token's tombstone stays, because a node whose clock is behind still accepts the token."""

_PERSONAL_MOUNT_TYPES: Final = frozenset({"github", "ldap", "oidc", "okta", "radius", "userpass"})
"""The auth methods whose entities are people. A mount of the type `jwt` usually serves jobs and applications."""

_log = structlog.get_logger("expiration")


class DeletionService:
    """Ends the access of one namespace's deleted users, roles and entities."""

    def __init__(
        self,
        tokens: TokenStore,
        identity: IdentityStore,
        mounts: MountTable,
        tasks: TaskStore,
        lockout: UserLockout,
        imported_lockouts: ImportedLockouts,
    ) -> None:
        self._tokens = tokens
        self._tombstones = tokens.tombstones
        self._identity = identity
        self._mounts = mounts
        self._tasks = tasks
        self._lockout = lockout
        self._imported_lockouts = imported_lockouts
        self.user_aliases = UserAliases(identity, mounts)

    def end_record_access(self, tx: Transaction, mount: Mount, kind: RecordKind, token_field: str, name: str) -> None:
        """End the access of a user or role, in the transaction that deletes or demotes it."""
        self._put_tombstone(tx, TokenSelector(mount.path, token_field), name, keeps_leases=kind.keeps_leases)
        self._put_batch_tombstone(tx, mount, token_field, name)
        if kind is RecordKind.LOCAL_USER:
            self._lockout.unlock(mount.accessor, name)
            self._imported_lockouts.delete_in_transaction(tx, self._tokens.namespace.id, mount.accessor, name)
            if (alias := self.user_aliases.retain(tx, mount, name)) is not None:
                self._schedule(tx, _ALIAS_TASK_PREFIX + alias.id, self._tokens.now() + RETENTION_SECONDS)
        elif kind in {RecordKind.MAPPED_USER, RecordKind.DEMOTED_MAPPED_USER}:
            entity = entities.get_by_alias(tx.for_view(self._identity.view), mount.accessor, name)
            if entity is not None:  # the person may have logged in under another spelling
                self._end_logins(tx, mount, entity, keeps_leases=kind.keeps_leases)
                for entity_id in (entity.id, *entity.merged_ids):
                    self._put_batch_tombstone(tx, mount, ENTITY_FIELD, entity_id)

    async def end_batch_tokens(self, mount: Mount) -> None:
        """End the batch tokens of a tainted auth method, before it is disabled or moved."""
        with self._tombstones.view.transaction() as tx:
            self._put_batch_tombstone(tx, mount, MOUNT_FIELD, MOUNT_FIELD)
        await tx.commit()

    def _put_batch_tombstone(self, tx: Transaction, mount: Mount, field: str, name: str) -> None:
        key = self._tokens.batch_tombstones.put(tx, TokenSelector(mount.path, field), name, self._tokens.now())
        self._schedule_batch_expiry(tx, mount, key)

    async def retain_max_ttl(self, before: Mount, after: Mount) -> None:
        """Keep later tombstones until an auth method's existing batch tokens expire, if a tune lowers its max TTL.

        An earlier expiry would end the tokens of the mount's other users and roles too.
        """
        if before.is_auth and self._get_batch_ttl_bound(after) < self._get_batch_ttl_bound(before):
            with self._tombstones.view.transaction() as tx:
                self._schedule_batch_expiry(tx, before, before.path + _FORMER_TTL_NAME)
            await tx.commit()

    def _get_batch_ttl_bound(self, mount: Mount) -> float:
        return max(mount.config.max_lease_ttl, self._mounts.default_limits.max, RETENTION_SECONDS_MIN)

    def _schedule_batch_expiry(self, tx: Transaction, mount: Mount, key: str) -> None:
        due_time = self._tokens.now() + self._get_batch_ttl_bound(mount) + _CLOCK_SKEW_SECONDS
        for earlier_key in (key, mount.path + _FORMER_TTL_NAME):
            if (task := self._tasks.get(self._build_task_key(_BATCH_TASK_PREFIX + earlier_key))) is not None:
                due_time = max(due_time, task.at)
        self._schedule(tx, _BATCH_TASK_PREFIX + key, due_time)

    def end_entity_access(self, tx: Transaction, entity: Entity) -> None:
        """Revoke the tokens and leases of a person's logins, in the transaction that deletes their entity.

        Its aliases do not show where the person has logged in, because Terraform deletes them first.
        """
        for mount in self._mounts.all().values():
            if mount.is_auth and mount.type in _PERSONAL_MOUNT_TYPES:
                self._end_logins(tx, mount, entity, keeps_leases=False)

    def _end_logins(self, tx: Transaction, mount: Mount, entity: Entity, *, keeps_leases: bool) -> None:
        for entity_id in (entity.id, *entity.merged_ids):
            self._put_tombstone(tx, TokenSelector(mount.path, ENTITY_FIELD), entity_id, keeps_leases=keeps_leases)

    def _put_tombstone(self, tx: Transaction, selector: TokenSelector, name: str, *, keeps_leases: bool) -> None:
        self._tombstones.put(tx, selector, name, self._tokens.now(), keeps_leases=keeps_leases)
        self.schedule_removal(tx, selector.mount_path)

    def schedule_removal(self, tx: Transaction, mount_path: str) -> None:
        """Schedule the task for a mount's tombstones. It belongs to `sys/`, so that it outlasts the mount."""
        self._schedule(tx, mount_path.removesuffix("/"), self._tokens.now())

    def _schedule(self, tx: Transaction, task_name: str, due_time: float) -> None:
        self._tasks.put(tx, self._build_task_key(task_name), Task(at=due_time, system=TASK_KIND))

    def _build_task_key(self, task_name: str) -> str:
        return build_task_key(self._mounts.all()["sys/"].accessor, TASK_KIND, task_name)

    async def run_task(self, task_name: str, leases: LeaseStore) -> float | None:
        """Run a task of `TASK_KIND`, and return its next due time, or None."""
        if task_name.startswith(_ALIAS_TASK_PREFIX):
            await self.user_aliases.remove_expired(task_name.removeprefix(_ALIAS_TASK_PREFIX))
            return None
        if task_name.startswith(_BATCH_TASK_PREFIX):
            await self._tokens.batch_tombstones.delete(task_name.removeprefix(_BATCH_TASK_PREFIX))
            return None
        return await self.remove_invalidated_tokens(task_name, leases)

    async def remove_invalidated_tokens(self, task_name: str, leases: LeaseStore) -> float | None:
        """Remove the tokens of a mount's tombstones in one scan, then the tombstones. It may be interrupted.

        Returns the current time if the mount has later tombstones, and otherwise None.
        """
        mount_path = task_name + "/"
        view = self._tombstones.view.sub_view(PREFIX + mount_path)
        pages = [
            {key: view.get(key) for key in keys} async for keys in iter_key_pages(view, "", FOREGROUND_DELAY_FACTOR)
        ]
        await self._remove_mount_tokens(mount_path)
        for page in pages:
            for key, packed in page.items():
                if packed is not None and not decode_tombstone(packed).keeps_leases:  # a demotion may have left some
                    await leases.expire_detached_leases(build_detached_directory(hash_key(PREFIX + mount_path + key)))
            with view.transaction() as tx:
                for key, packed in page.items():
                    if tx.get(key) == packed:  # otherwise it is a later one, whose tokens the scan may have missed
                        tx.delete(key)
            await tx.commit()
        with view.transaction() as tx:
            is_complete = self._tombstones.delete_selectors(tx, mount_path)
        await tx.commit()
        return None if is_complete else self._tokens.now()

    async def _remove_mount_tokens(self, mount_path: str) -> None:
        prefix = LEASE_ID_PREFIX + mount_path
        count = 0
        async for names in iter_key_pages(self._tombstones.view, prefix, FOREGROUND_DELAY_FACTOR):
            entries = [entry for name in names if (entry := self._read_invalidated_token(prefix + name)) is not None]
            if entries:
                await remove_tokens(self._tokens, entries)
                count += len(entries)
        if count:
            _log.info("tokens of deleted users or roles removed", mount=mount_path, count=count)

    def _read_invalidated_token(self, lease_key: str) -> TokenEntry | None:
        """Read a lease's token past the cache, which holds the tokens in use. A corrupt record cannot be used."""
        view = self._tombstones.view
        with suppress(*DECODE_ERRORS):
            lease = decode_lease(view.get(lease_key) or b"")
            if lease.is_token:
                entry = decode_entry(view.get(TOKEN_ID_PREFIX + lease.token) or b"")
                return None if self._tombstones.find(entry) is None else entry
        return None
