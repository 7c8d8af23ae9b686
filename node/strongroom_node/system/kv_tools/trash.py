"""`sys/trash/mounts`: list, restore and erase the secrets engines that were disabled within the `undo_window`."""

from typing import TYPE_CHECKING, Any, Final

import msgspec
import structlog

from strongroom_node.core.mounts.table import PROTECTED_PATHS, normalize_mount_path
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.core.task_backup import delete_scheduled_task_backup, restore_scheduled_tasks
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import AnyValue, Bool, Int, MountPath, Text
from strongroom_node.sdk.names._equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.location import KVCaller, load_caller

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_log = structlog.get_logger("core")


def _list_restorable(engine: "SystemEngine") -> list[TrashedMount]:
    now = engine.components.now()
    return [entry for entry in engine.components.mounts.trash.list_entries() if entry.expires_at > now]


def _select_entry(engine: "SystemEngine", request: Request) -> TrashedMount:
    """Return the one entry that the request's path and accessor select. Raises NotFound or BadRequest."""
    path, accessor = request.get("path") + "/", request.get("accessor", "")
    entries = [entry for entry in _list_restorable(engine) if entry.mount.path == path]
    selected = [entry for entry in entries if accessor in {"", entry.mount.accessor}]
    if len(selected) > 1:
        choices = ", ".join(f"{entry.mount.accessor} ({format_rfc3339(entry.disabled_at)})" for entry in selected[:10])
        raise BadRequest(f"{len(selected)} mounts were disabled at {path}; select one by its accessor: {choices}")
    if not selected:
        reason = (
            ""
            if entries or engine.components.config.undo_window
            else "; undo_window is not set, so disabled mounts are deleted permanently"
        )
        raise NotFound(f"the trash has no {'such ' if accessor else ''}mount from {path}{reason}")
    return selected[0]


def _describe_entry(entry: TrashedMount) -> dict[str, Any]:
    mount = entry.mount
    return {
        "path": mount.path,
        "type": mount.legacy_type or mount.type,
        "accessor": mount.accessor,
        "description": mount.description,
        "disabled_time": format_rfc3339(entry.disabled_at),
        "expire_time": format_rfc3339(entry.expires_at),
    }


async def list_trash(engine: "SystemEngine", _request: Request) -> Response:
    """List the mounts that can be restored, the most recently disabled first."""
    mounts = [_describe_entry(entry) async for entry in iter_time_sliced(_list_restorable(engine))]
    return Response(data={"mounts": mounts, "undo_window": int(engine.components.config.undo_window)})


async def restore_mount(engine: "SystemEngine", request: Request) -> Response:
    """Enable a disabled mount again, with its data, settings and accessor."""
    components = engine.components
    target = normalize_mount_path(request.get("to", "") or request.get("path"))
    if target.startswith(PROTECTED_PATHS):
        raise BadRequest(f'cannot restore to "{target}"')
    caller = await load_caller(components, request)
    mount_path = f"sys/mounts/{target.removesuffix('/')}"
    entry = _select_entry(engine, request)
    if not (await caller.authorizer.load_decision(Operation.UPDATE, mount_path, {"type": entry.mount.type})).allowed:
        raise caller.deny(f'the token lacks "update" on {mount_path}')
    if target != entry.mount.path:
        _require_remount(caller, entry.mount.path, target)
    components.mounts.check_path_available(target)
    if not request.get("dry_run"):
        await restore_scheduled_tasks(components, entry.mount)
        await components.mounts.restore(entry, msgspec.structs.replace(entry.mount, path=target))
        await delete_scheduled_task_backup(components, entry.mount)
        await components.sync.enqueue_mount(entry.mount.accessor)
        _log.info("mount restored", path=target, type=entry.mount.type)
    return Response(data={**_describe_entry(entry), "to": target})


def _require_remount(caller: KVCaller, source: str, target: str) -> None:
    """Check a restore to another path, which changes the policies that apply to the data."""
    if not caller.authorizer.decide(Operation.UPDATE, "sys/remount", {"from": source, "to": target}).allowed:
        raise caller.deny('restoring to a different path requires "update" and "sudo" on sys/remount')


async def erase_mount(engine: "SystemEngine", request: Request) -> None:
    """Erase a disabled mount's data before its `undo_window` expires."""
    await engine.components.mounts.trash.erase(_select_entry(engine, request))


async def erase_expired_mounts(engine: "SystemEngine") -> float:
    """Erase the mounts whose `undo_window` has expired, and return the next expiry."""
    return await engine.components.mounts.trash.erase_expired(engine.components.now())


PATHS: Final = (
    Path(
        "trash/mounts",
        read=list_trash,
        in_namespaces=True,
        response_fields={
            "mounts": AnyValue("Mounts, with path, type, accessor, description, disabled_time, expire_time."),
            "undo_window": Int("The server's undo_window in seconds."),
        },
        reaches=(Equivalent(Operation.READ, "mounts"),),
        help="List the disabled secrets engines that can be restored.",
    ),
    Path(
        "trash/mounts/{path+}",
        fields={
            "path": MountPath("Path at which the mount was disabled."),
            "accessor": Text("Selects one of several mounts that had this path.", query=True),
            "to": Text("Path to restore the mount to. Default: its original path."),
            "dry_run": Bool("Check the restore, and change nothing.", default=False),
        },
        update=restore_mount,
        delete=erase_mount,
        sudo=True,
        in_namespaces=True,
        reaches=(Equivalent(Operation.DELETE, "mounts/{path}"), Reach.CHECKED_BY_HANDLER),
        help="Restore a disabled secrets engine, or delete it permanently.",
        description="A restore also needs `update` on the target's path below sys/mounts, and permission to "
        "remount if the path differs. Leases stay revoked.",
    ),
)
