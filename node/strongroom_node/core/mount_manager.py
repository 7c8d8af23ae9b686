"""Enables, tunes, moves, disables and restores mounts."""

import asyncio
import math
from collections import OrderedDict
from contextlib import suppress
from typing import Any
from weakref import WeakValueDictionary

import msgspec
import structlog

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, RequestError, TooManyRequests
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import Namespace

MOVE_STATUSES_MAX = 1000
"""The number of recent moves whose status is kept in memory, for all namespaces together."""

_log = structlog.get_logger("core")


def require_removable(components: Components, mount: Mount) -> None:
    """Raise ClusterOnHold if the cluster is on hold and a removal could change an external system or orphan a lease.

    A cluster that was converted from a Vault backup is on hold until it is activated, and changes no external system.
    """
    if not components.takeover_hold.is_mount_on_hold(mount):
        return
    lease = components.leases.find_first(mount.path)
    if lease is not None and not lease.is_token and components.secrets.has_external_secrets(mount):
        raise components.takeover_hold.create_error()
    with suppress(BadRequest):  # its plugin is not installed
        if components.plugins.find_mount_type(mount).tear_down is not None:
            raise components.takeover_hold.create_error()


class MountManager:
    """Mount operations. Disabling and moving run in steps that are safe to interrupt and repeat."""

    def __init__(self, components: Components, statuses: OrderedDict[tuple[str, str], dict[str, Any]]) -> None:
        """Create the manager.

        `statuses` has the status of each move, by namespace and migration ID. The node owns it, so that it outlives an
        evicted namespace.
        """
        self._components = components
        self._move_statuses = statuses
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """One lock per accessor, so that a call that fails cannot untaint a mount that another one is removing."""

    async def enable(self, mount: Mount) -> None:
        """Enable a new mount. Raises BadRequest if its external plugin does not start."""
        await self._components.plugins.check_runnable(mount)
        await self._components.mounts.add(mount)
        _log.info("mounted", path=mount.path, type=mount.type)

    async def tune(self, before: Mount, after: Mount) -> None:
        """Write a mount's new settings, and close its engine so that the next instance uses them."""
        if after.plugin_version != before.plugin_version:
            await self._components.plugins.check_runnable(after)
        await self._components.deletions.retain_max_ttl(before, after)
        await self._components.mounts.replace(before, after)
        self._components.router.refresh()

    async def disable(self, mount: Mount, undo_window_seconds: float = 0.0, deleted_by: str = "") -> None:
        """Taint a mount, revoke its leases, and move it to the trash. Without `undo_window_seconds`, erase it there.

        If a revocation fails, the mount serves again. After an interruption, it stays tainted until the call is
        repeated.
        """
        components = self._components
        require_removable(components, mount)
        async with self._locks.setdefault(mount.accessor, asyncio.Lock()):
            current_mount = components.mounts.get_by_accessor(mount.accessor)
            if current_mount is None or current_mount.path != mount.path:
                return  # the call that held the lock has disabled or moved it
            entry = await self._move_to_trash(current_mount, undo_window_seconds, deleted_by)
        components.router.refresh()
        _log.info("unmounted", path=mount.path, type=mount.type)
        if not entry.expires_at:
            await self.erase(entry)

    async def _move_to_trash(self, mount: Mount, undo_window_seconds: float, deleted_by: str) -> TrashedMount:
        components = self._components
        tainted_mount = await self._taint_mount(mount)
        try:
            await self._revoke_leases(mount)
        except Exception:
            with suppress(BadRequest):  # it was tuned in the meantime
                await components.mounts.replace(tainted_mount, mount)
            raise
        await self.tear_down(mount)
        # Once the mount is gone, secret sync deletes the copies of its secrets from their destinations.
        await components.sync.enqueue_mount(mount.accessor)
        if mount.is_auth:
            # A deleted user's alias in the trash would keep a restore from returning the snapshot's users.
            is_obsolete = components.deletions.user_aliases.is_obsolete
            await components.identity.delete_mount_aliases(mount, is_obsolete=is_obsolete)
            components.lockout.delete_for_mount(mount.accessor)
        now = components.now()
        entry = TrashedMount(
            mount=msgspec.structs.replace(mount, tainted=False),
            disabled_at=now,
            expires_at=now + undo_window_seconds if undo_window_seconds > 0 else 0.0,
            deleted_by=deleted_by,
        )
        await components.mounts.move_to_trash(tainted_mount, entry)
        return entry

    async def restore(self, entry: TrashedMount, target: str) -> None:
        """Serve a mount of the trash at a free path.

        An auth method gets its aliases back first, so that it never serves a login without them. After an interruption,
        it is still in the trash, and the call can be repeated.
        """
        components = self._components
        mount = msgspec.structs.replace(entry.mount, path=target)
        async with self._locks.setdefault(mount.accessor, asyncio.Lock()):
            try:
                if mount.is_auth and components.mounts.trash.is_unchanged(entry):
                    await components.identity.restore_mount_aliases(mount)
                await components.mounts.restore(entry, mount)
            except BadRequest, TooManyRequests:
                await self._delete_stray_aliases(entry)
                raise
        await components.sync.enqueue_mount(mount.accessor)
        _log.info("mount restored", path=target, type=mount.type)

    async def erase(self, entry: TrashedMount) -> None:
        """Erase a mount of the trash, and withdraw its share links. Raises BadRequest if it has left the trash."""
        components = self._components
        accessor = entry.mount.accessor
        async with self._locks.setdefault(accessor, asyncio.Lock()):
            if components.mounts.trash.is_unchanged(entry):  # otherwise it may serve again
                await self._delete_stray_aliases(entry)
                if entry.mount.is_auth:
                    await components.deletions.user_aliases.erase_blocks(entry.mount)
                await self._withdraw_shares(entry.mount)
            await components.mounts.trash.erase(entry)

    async def _withdraw_shares(self, mount: Mount) -> None:
        """Withdraw the links that were created in a mount, and those to the secrets that were moved into it."""
        components = self._components
        await components.wrapping.withdraw_mount_shares(mount.accessor, lambda link: bool(link.path))
        try:
            load_share_filter = components.plugins.find_mount_type(mount).load_share_filter
        except BadRequest:
            return  # its plugin is not installed
        if load_share_filter is not None:
            is_erased = await load_share_filter(components.scope.view(mount.storage_prefix))
            await components.wrapping.withdraw_mount_shares(mount.accessor, is_erased)

    async def erase_expired(self) -> float:
        """Erase the expired entries of the trash, and return the next expiry; infinity if there is none."""
        trash = self._components.mounts.trash
        for entry in trash.list_entries():
            if entry.expires_at <= self._components.now():
                await self.erase(entry)
        return min((entry.expires_at for entry in trash.list_entries()), default=math.inf)

    async def _delete_stray_aliases(self, entry: TrashedMount) -> None:
        """Delete the aliases that an incomplete restore has returned, unless the entry has left the trash."""
        if entry.mount.is_auth and self._components.mounts.trash.is_unchanged(entry):
            await self._components.identity.delete_mount_aliases(entry.mount)

    async def cancel_interrupted_changes(self) -> None:
        """Serve the mounts again that were being disabled or moved when their namespace was deleted.

        A change that is still running is skipped, because the namespace's deletion must not wait for it.
        """
        mounts = self._components.mounts
        for accessor in [mount.accessor for mount in mounts.all().values() if mount.tainted]:
            if (lock := self._locks.setdefault(accessor, asyncio.Lock())).locked():
                continue
            async with lock:
                if (mount := mounts.get_by_accessor(accessor)) is not None and mount.tainted:
                    await self._untaint_mount(mount, mount.path)

    async def move(self, mount: Mount, target: str, migration_id: str, *, requester: Namespace | None = None) -> None:
        """Taint a mount, revoke the leases of its old path, and serve it at the new path. Its data is not moved.

        After a crash during the move, the mount stays tainted until the move is repeated. If an ancestor namespace is
        the `requester`, the status is reported there.
        """
        components = self._components
        requester = requester or components.namespace
        prefix = requester.build_relative_path(components.namespace)
        info = {"source_mount": prefix + mount.path, "target_mount": prefix + target, "status": "in-progress"}
        async with self._locks.setdefault(mount.accessor, asyncio.Lock()):
            tainted_mount = await self._taint_mount(mount)
            self._record_status(requester, migration_id, info)
            try:
                await self._revoke_leases(mount)
                await self._untaint_mount(tainted_mount, target)
            except BaseException:
                with suppress(BadRequest):  # the move may commit even though this task was canceled
                    await components.mounts.replace(tainted_mount, mount)
                self._record_status(requester, migration_id, {**info, "status": "failure"})
                raise
        self._record_status(requester, migration_id, {**info, "status": "success"})
        _log.info("mount moved", source=mount.path, target=target, migration_id=migration_id)

    async def _revoke_leases(self, mount: Mount) -> None:
        """Revoke the leases and tokens of a tainted mount. Raises BadRequest if its external system fails."""
        await self._announce_unmount(mount)
        try:
            await self._components.leases.revoke_prefix(mount.path)
        except ClusterOnHold:
            raise
        except (RequestError, OSError) as error:
            reason = "; ".join(error.messages) if isinstance(error, RequestError) else type(error).__name__
            raise BadRequest(
                f'failed to revoke a lease of "{mount.path}", so the mount stays: {reason}. Retry once the cause is '
                f'fixed, or first abandon the leases with "strongroom lease revoke -force -prefix {mount.path}"'
            ) from error
        if mount.is_auth:
            await self._components.deletions.end_batch_tokens(mount)

    async def _untaint_mount(self, tainted_mount: Mount, path: str) -> None:
        components = self._components
        if tainted_mount.is_auth:
            await components.identity.restore_mount_aliases(tainted_mount)
        await components.mounts.replace(tainted_mount, msgspec.structs.replace(tainted_mount, path=path, tainted=False))
        components.router.refresh()

    async def tear_down(self, mount: Mount) -> None:
        """Let the engine delete its external objects. A failure is only logged, so that the mount can be disabled."""
        try:
            tear_down = self._components.plugins.find_mount_type(mount).tear_down
        except BadRequest:
            return  # its plugin is not installed
        if tear_down is not None:
            try:
                await tear_down(self._components.router.get_route(mount).engine)
            except RequestError as error:
                _log.error("cannot delete the external objects of a disabled mount", path=mount.path, error=str(error))

    async def _announce_unmount(self, mount: Mount) -> None:
        try:
            announce_unmount = self._components.plugins.find_mount_type(mount).announce_unmount
        except BadRequest:
            return  # its plugin is not installed
        if announce_unmount is not None:
            await announce_unmount(self._components.router.get_route(mount).engine)

    async def _taint_mount(self, mount: Mount) -> Mount:
        """Make the mount reject new requests, so that no lease is issued during the revocation."""
        tainted_mount = msgspec.structs.replace(mount, tainted=True)
        await self._components.mounts.replace(mount, tainted_mount)
        # Writes that started before the taint was applied precede this second write in the log, so they are applied
        # once it completes.
        await self._components.mounts.replace(tainted_mount, tainted_mount)
        return tainted_mount

    def _record_status(self, requester: Namespace, migration_id: str, info: dict[str, Any]) -> None:
        self._move_statuses[requester.id, migration_id] = info
        while len(self._move_statuses) > MOVE_STATUSES_MAX:
            self._move_statuses.popitem(last=False)

    def get_move_status(self, migration_id: str) -> dict[str, Any] | None:
        """Return the status of a move, or None if it is unknown."""
        info = self._move_statuses.get((self._components.namespace.id, migration_id))
        return None if info is None else {"migration_id": migration_id, "migration_info": info}
