"""Enables, tunes, moves and disables mounts."""

from collections import OrderedDict
from contextlib import suppress
from typing import Any

import msgspec
import structlog

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.trash import TrashedMount, erase_mount_data
from strongroom_node.core.task_backup import back_up_tasks
from strongroom_node.sdk.errors import BadRequest, RequestError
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

    async def enable(self, mount: Mount) -> None:
        """Enable a new mount. Raises BadRequest if its external plugin does not start."""
        await self._components.plugins.check_runnable(mount)
        await self._components.mounts.add(mount)
        _log.info("mounted", path=mount.path, type=mount.type)

    async def tune(self, before: Mount, after: Mount) -> None:
        """Write a mount's new settings, and close its engine so that the next instance uses them."""
        if after.plugin_version != before.plugin_version:
            await self._components.plugins.check_runnable(after)
        await self._components.mounts.replace(before, after)
        self._components.router.refresh()

    async def disable(self, mount: Mount, undo_window_seconds: float = 0.0) -> None:
        """Taint a mount, revoke its leases, and delete its data and its entry. Repeat the call after a failure.

        With `undo_window_seconds`, the data stays in the trash for that long.
        """
        components = self._components
        require_removable(components, mount)
        tainted_mount = await self._taint_mount(mount)
        await self._announce_unmount(mount)
        await components.leases.revoke_prefix(mount.path)
        await self.tear_down(mount)
        # Once the mount is gone, secret sync deletes the copies of its secrets from their destinations.
        await components.sync.enqueue_mount(mount.accessor)
        if mount.is_auth:
            await components.identity.delete_mount_aliases(mount.accessor)
            components.lockout.delete_for_mount(mount.accessor)
        if undo_window_seconds > 0:
            await back_up_tasks(components, mount)
            now = components.now()
            untainted_mount = msgspec.structs.replace(mount, tainted=False)
            entry = TrashedMount(mount=untainted_mount, disabled_at=now, expires_at=now + undo_window_seconds)
            await components.mounts.move_to_trash(tainted_mount, entry)
        else:
            await erase_mount_data(components.scope.view(mount.storage_prefix))
            await components.mounts.remove(tainted_mount)
        components.router.refresh()
        _log.info("unmounted", path=mount.path, type=mount.type)

    async def move(self, mount: Mount, target: str, migration_id: str, *, requester: Namespace | None = None) -> None:
        """Taint a mount, revoke the leases of its old path, and serve it at the new path. Its data is not moved.

        After a crash during the move, the mount stays tainted until the move is repeated. If an ancestor namespace is
        the `requester`, the status is reported there.
        """
        components = self._components
        tainted_mount = await self._taint_mount(mount)
        requester = requester or components.namespace
        prefix = requester.build_relative_path(components.namespace)
        info = {"source_mount": prefix + mount.path, "target_mount": prefix + target, "status": "in-progress"}
        self._record_status(requester, migration_id, info)
        try:
            await self._announce_unmount(mount)
            await components.leases.revoke_prefix(mount.path)
            await components.mounts.replace(tainted_mount, msgspec.structs.replace(mount, path=target, tainted=False))
            components.router.refresh()
        except BaseException:
            with suppress(BadRequest):  # the move may commit even though this task was canceled
                await components.mounts.replace(tainted_mount, mount)
            self._record_status(requester, migration_id, {**info, "status": "failure"})
            raise
        self._record_status(requester, migration_id, {**info, "status": "success"})
        _log.info("mount moved", source=mount.path, target=target, migration_id=migration_id)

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

    def warn_of_tainted_mounts(self) -> None:
        """Log mounts whose removal or move was interrupted. They serve no requests until it is repeated."""
        for mount in self._components.mounts.all().values():
            if mount.tainted:
                _log.warning(
                    "mount is unavailable because its removal or move was interrupted",
                    path=mount.path,
                    advice="disable or move it again",
                )

    def _record_status(self, requester: Namespace, migration_id: str, info: dict[str, Any]) -> None:
        self._move_statuses[requester.id, migration_id] = info
        while len(self._move_statuses) > MOVE_STATUSES_MAX:
            self._move_statuses.popitem(last=False)

    def get_move_status(self, migration_id: str) -> dict[str, Any] | None:
        """Return the status of a move, or None if it is unknown."""
        info = self._move_statuses.get((self._components.namespace.id, migration_id))
        return None if info is None else {"migration_id": migration_id, "migration_info": info}
