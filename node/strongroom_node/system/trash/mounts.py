"""`sys/trash/mounts` and `sys/trash/auth`: list, restore and erase disabled secrets engines and auth methods."""

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.mounts.table import PROTECTED_PATHS, normalize_mount_path
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, MountPath, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.location import KVCaller, load_caller
from strongroom_node.system.mounts.policy_check import require_effective_restrictions
from strongroom_node.system.trash.window import WINDOW_FIELD, build_missing_entry_error, describe_window

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CHOICES_LISTED_MAX: Final = 10


def _list_restorable(engine: SystemEngine, *, is_auth: bool) -> list[TrashedMount]:
    now = engine.components.now()
    entries = engine.components.mounts.trash.list_entries()
    return [entry for entry in entries if entry.expires_at > now and entry.mount.is_auth == is_auth]


def _select_entry(engine: SystemEngine, request: Request, *, is_auth: bool) -> TrashedMount:
    """Return the one entry that the request's path and accessor select. Raises NotFound or BadRequest."""
    path = f"{'auth/' if is_auth else ''}{request.get('path')}/"
    accessor = request.get("accessor", "")
    entries = [entry for entry in _list_restorable(engine, is_auth=is_auth) if entry.mount.path == path]
    selected = [entry for entry in entries if accessor in {"", entry.mount.accessor}]
    if len(selected) > 1:
        choices = ", ".join(
            f"{entry.mount.accessor} ({format_rfc3339(entry.disabled_at)})" for entry in selected[:CHOICES_LISTED_MAX]
        )
        raise BadRequest(f"{len(selected)} mounts were disabled at {path}; select one by its accessor: {choices}")
    if not selected:
        raise build_missing_entry_error(engine, f"{'such ' if accessor else ''}mount from {path}")
    return selected[0]


def _describe_entry(entry: TrashedMount) -> dict[str, Any]:
    mount = entry.mount
    return {
        "path": mount.path.removeprefix("auth/"),
        "type": mount.legacy_type or mount.type,
        "accessor": mount.accessor,
        "description": mount.description,
        "disabled_time": format_rfc3339(entry.disabled_at),
        "expire_time": format_rfc3339(entry.expires_at),
    }


async def list_trash(engine: SystemEngine, _request: Request, *, is_auth: bool) -> Response:
    """List the mounts that can be restored, the most recently disabled first."""
    mounts = [_describe_entry(entry) async for entry in iter_time_sliced(_list_restorable(engine, is_auth=is_auth))]
    return Response(data={"mounts": mounts, **describe_window(engine)})


async def restore_mount(engine: SystemEngine, request: Request, *, is_auth: bool) -> Response:
    """Enable a disabled mount again, with its data, settings and accessor."""
    components = engine.components
    target = normalize_mount_path(request.get("to", "") or request.get("path"), is_auth=is_auth)
    if not is_auth and target.startswith(PROTECTED_PATHS):
        raise BadRequest(f'cannot restore to "{target}"')
    caller = await load_caller(components, request)
    mount_path = f"sys/{'' if is_auth else 'mounts/'}{target.removesuffix('/')}"
    entry = _select_entry(engine, request, is_auth=is_auth)
    if not (await caller.authorizer.load_decision(Operation.UPDATE, mount_path, {"type": entry.mount.type})).allowed:
        raise caller.deny(f'the token lacks "update"{" or sudo" if is_auth else ""} on {mount_path}')
    if target != entry.mount.path:
        require_remount(caller, entry.mount.path, target)
    components.mounts.check_path_available(target)
    if components.mounts.get_by_accessor(entry.mount.accessor) is not None:  # an import by release 0.9.0 reuses it
        raise BadRequest(f"the accessor {entry.mount.accessor} is already in use")
    await require_effective_restrictions(components.policies, entry.mount, target)
    if not request.get("dry_run"):
        await engine.mount_manager.restore(entry, target)
    return Response(data={**_describe_entry(entry), "to": target.removeprefix("auth/")})


def require_remount(caller: KVCaller, source: str, target: str) -> None:
    """Check a restore to another path, which changes the policies that apply to the data."""
    if not caller.authorizer.decide(Operation.UPDATE, "sys/remount", {"from": source, "to": target}).allowed:
        raise caller.deny('restoring to a different path requires "update" and "sudo" on sys/remount')


async def erase_mount(engine: SystemEngine, request: Request, *, is_auth: bool) -> None:
    """Erase a disabled mount's data before its `undo_window` expires."""
    entry = _select_entry(engine, request, is_auth=is_auth)
    await engine.components.mounts.trash.erase(entry)
    await engine.components.sync.enqueue_mount(entry.mount.accessor)


def _declare_paths(table: str, noun: str, *, is_auth: bool) -> tuple[Path, ...]:
    """Declare the trash of `sys/mounts` or `sys/auth`."""
    return (
        Path(
            f"trash/{table}",
            read=partial(list_trash, is_auth=is_auth),
            in_namespaces=True,
            response_fields={
                "mounts": AnyValue("Mounts, with path, type, accessor, description, disabled_time, expire_time."),
                **WINDOW_FIELD,
            },
            reaches=(Equivalent(Operation.READ, table),),
            help=f"List the disabled {noun}s that can be restored.",
        ),
        Path(
            f"trash/{table}/{{path+}}",
            fields={
                "path": MountPath("Path at which the mount was disabled."),
                "accessor": Text("Selects one of several mounts that had this path.", query=True),
                "to": Text("Path to restore the mount to. Default: its original path."),
                "dry_run": Bool("Check the restore, and change nothing.", default=False),
            },
            update=partial(restore_mount, is_auth=is_auth),
            delete=partial(erase_mount, is_auth=is_auth),
            sudo=True,
            in_namespaces=True,
            frees_storage=is_auth,  # the aliases only take the space again that they had before
            reaches=(Equivalent(Operation.DELETE, f"{table}/{{path}}"), Reach.CHECKED_BY_HANDLER),
            help=f"Restore a disabled {noun}, or erase it permanently.",
            description=f"A restore also needs the permission to enable the target below sys/{table}, and to "
            f"remount if the path differs. {'Tokens' if is_auth else 'Leases'} stay revoked.",
        ),
    )


PATHS: Final = (
    *_declare_paths("mounts", "secrets engine", is_auth=False),
    *_declare_paths("auth", "auth method", is_auth=True),
)
