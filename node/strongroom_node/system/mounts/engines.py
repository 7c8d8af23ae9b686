"""`sys/mounts` and `sys/remount`: secrets engines."""

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.table import PROTECTED_PATHS, Mount, normalize_mount_path
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest, PolicyDenied
from strongroom_node.sdk.fields import MountPath, Text
from strongroom_node.sdk.internal.trash import describe_deletion, get_caller_name
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_top_level_response, build_warning_response
from strongroom_node.system.mounts.entries import (
    ENABLE_FIELDS,
    TUNE_FIELDS,
    build_ignored_settings_response,
    build_mount_entry,
    build_tuned_entry,
    describe_mount,
    describe_tune,
    reject_misplaced_limits,
    reject_nested_limits,
)
from strongroom_node.system.mounts.policy_check import require_effective_restrictions
from strongroom_node.system.mounts.use_limits import require_enforceable_use_limits
from strongroom_storage.crypto.entropy import random_uuid

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_mounts(engine: SystemEngine, _request: Request) -> Response:
    """List the secrets engines by path."""
    mounts = engine.components.mounts.all()
    data = {
        path: pre_encode_if_many_records(describe_mount(engine.components, mounts[path]), len(mounts))
        async for path in iter_time_sliced(sorted(mounts))
        if not mounts[path].is_auth
    }
    return build_top_level_response(data)


async def read_mount(engine: SystemEngine, request: Request) -> Response:
    """Read a mount entry. Terraform reads auth methods here as `auth/<path>`, because `sys/auth` needs sudo."""
    path = request.get("path") + "/"
    mount = engine.components.mounts.get(path)
    if mount is None:
        raise BadRequest(f"No secret engine mount at {path}")
    return build_top_level_response(describe_mount(engine.components, mount))


async def enable_mount(engine: SystemEngine, request: Request) -> Response | None:
    """Mount a secrets engine."""
    reject_misplaced_limits(request.data)
    mount = build_mount_entry(engine.components, request.get("path"), request.fields, is_auth=False)
    await require_effective_restrictions(engine.components.policies, mount, mount.path)
    await engine.mount_manager.enable(mount)
    return build_ignored_settings_response(engine.components, mount, request.fields)


async def disable_mount(engine: SystemEngine, request: Request) -> Response | None:
    """Revoke a mount's leases and move it to the trash."""
    path = request.get("path") + "/"
    if path in PROTECTED_PATHS:
        raise BadRequest(f'cannot unmount "{path}"')
    mount = engine.components.mounts.get(path)
    if mount is not None and mount.is_auth:
        # Auth methods are disabled through sys/auth, which requires sudo and protects the token store.
        raise BadRequest(f'cannot unmount "{path}"')
    return None if mount is None else await move_to_trash(engine, request, mount)


async def move_to_trash(engine: SystemEngine, request: Request, mount: Mount) -> Response:
    """Disable a secrets engine or an auth method, and return a warning that says whether that can be undone."""
    window_seconds = engine.components.config.undo_window
    await engine.mount_manager.disable(mount, window_seconds, get_caller_name(request))
    return build_warning_response(
        describe_deletion("the mount", window_seconds, "auth/PATH" if mount.is_auth else "PATH")
    )


async def _find_tunable_mount(prefix: str, engine: SystemEngine, request: Request) -> Mount:
    """Return the mount that contains the request's path. Terraform tunes `auth/gcp` through `auth/gcp/config`."""
    path = f"{prefix}{request.get('path')}/"
    mount = engine.components.mounts.get(path)
    if mount is not None:
        return mount
    if (route := engine.components.router.find(path)) is not None:
        # Without this check, a longer path would bypass a `deny` on the mount's own tune path.
        mount_tune_path = f"{request.relative.removesuffix(f'{path}tune')}{route.mount.path}tune"
        if not await engine.system.is_allowed_at(request, mount_tune_path):
            raise PolicyDenied
        mount = engine.components.mounts.get(route.mount.path)
    if mount is None:
        raise BadRequest(f'cannot fetch sysview for path "{path}"')
    return mount


async def read_tune(prefix: str, engine: SystemEngine, request: Request) -> Response:
    """Read the effective settings of a mount."""
    mount = await _find_tunable_mount(prefix, engine, request)
    return build_top_level_response(describe_tune(engine.components, mount))


async def write_tune(prefix: str, engine: SystemEngine, request: Request) -> Response | None:
    """Change the settings that the request contains. Nothing is written if they are unchanged."""
    mount = await _find_tunable_mount(prefix, engine, request)
    reject_nested_limits(request.data)
    tuned = build_tuned_entry(engine.components, mount, request.fields)
    if tuned.config.token_type == "batch" and mount.config.token_type != "batch":
        await require_enforceable_use_limits(engine.components, tuned)
    if (tuned.options or {}).get("version") != (mount.options or {}).get("version"):
        await require_effective_restrictions(engine.components.policies, tuned, tuned.path)
    if tuned != mount:
        await engine.mount_manager.tune(mount, tuned)
    return build_ignored_settings_response(engine.components, tuned, request.fields)


def declare_auth_tune(pattern: str, *, sudo: bool) -> Path:
    """Declare a path that tunes auth methods. Vault has two, and only the one below `sys/auth` needs sudo."""
    return Path(
        pattern,
        fields={**TUNE_FIELDS, "path": Text("Path of the mount below auth/.")},
        read=partial(read_tune, "auth/"),
        update=partial(write_tune, "auth/"),
        sudo=sudo,
        help="Tune an auth method's mount.",
    )


async def remount(engine: SystemEngine, request: Request) -> Response:
    """Move a mount within this namespace or a descendant. Its data is preserved and its leases are revoked."""
    requested_from, requested_to = request.get("from", ""), request.get("to", "")
    namespace_id, relative_from = engine.descendants.locate(requested_from.lstrip("/"))
    migration_id = random_uuid()
    if namespace_id == engine.components.namespace.id or not requested_to:
        mount, target = await _validate_move(engine.components, requested_from, requested_to)
        await engine.mount_manager.move(mount, target, migration_id)
    else:
        target_namespace_id, relative_to = engine.descendants.locate(requested_to.lstrip("/"))
        if target_namespace_id != namespace_id:
            raise BadRequest("'from' and 'to' are in different namespaces: a mount cannot move to another namespace")
        with engine.descendants.keep_runtime_open(namespace_id) as child:
            child_request = replace(request, data={**request.data, "from": relative_from, "to": relative_to})
            # Otherwise a rule for the caller's own `sys/remount` would extend to every descendant.
            if not await child.components.authorizers.is_allowed_at(child_request, request.path):
                request.is_allowed = False
                raise PolicyDenied
            child.descendants.require_unlocked()
            mount, target = await _validate_move(child.components, relative_from, relative_to)
            await child.mount_manager.move(mount, target, migration_id, requester=engine.components.namespace)
    response = Response(data={"migration_id": migration_id})
    response.warn(
        "Mount move has been queued. Progress will be reported in Vault's server log, "
        "tagged with the returned migration_id"
    )
    return response


async def _validate_move(components: Components, requested_from: str, requested_to: str) -> tuple[Mount, str]:
    """Return the mount to move, and its normalized new path. Raises BadRequest."""
    if not requested_from or not requested_to:
        raise BadRequest("both 'from' and 'to' path must be specified as a string")
    source, target = (_normalize_remount_path(path) for path in (requested_from, requested_to))
    for path, field_name in ((source, "from"), (target, "to")):
        if (
            path in PROTECTED_PATHS
            or path.startswith(("sys/", "cubbyhole/", "identity/", "audit/"))
            or path == "auth/token/"
        ):
            raise BadRequest(f'cannot remount "{path}"' if field_name == "from" else f'cannot remount to "{path}"')
    mount = components.mounts.get(source)
    if mount is None:
        raise BadRequest(f'no matching mount at "{source}"')
    if source.startswith("auth/") != target.startswith("auth/"):
        raise BadRequest("cannot remount between auth methods and secrets engines")
    components.mounts.check_path_available(target)
    await require_effective_restrictions(components.policies, mount, target)
    return mount, target


def _normalize_remount_path(path: str) -> str:
    stripped = path.strip("/")
    is_auth = stripped.startswith("auth/")
    return normalize_mount_path(stripped.removeprefix("auth/"), is_auth=is_auth)


async def read_remount_status(engine: SystemEngine, request: Request) -> Response | None:
    """Return the status of a mount migration."""
    status = engine.mount_manager.get_move_status(request.get("migration_id"))
    return None if status is None else Response(data=status)


PATHS = allow_in_namespaces(
    Path("mounts", read=list_mounts, help="List the mounted secrets engines."),
    declare_auth_tune("mounts/auth/{path+}/tune", sudo=False),
    Path(
        "mounts/{path+}/tune",
        fields={**TUNE_FIELDS, "path": Text("Path of the mount.")},
        read=partial(read_tune, ""),
        update=partial(write_tune, ""),
        help="Tune a secrets engine's mount.",
    ),
    Path(
        "mounts/{path+}",
        fields={**ENABLE_FIELDS, "path": MountPath("Path of the mount.")},
        read=read_mount,
        update=enable_mount,
        delete=disable_mount,
        help="Mount, read or unmount a secrets engine.",
    ),
    Path(
        "remount",
        fields={
            "from": Text("Current path of the mount.", required=True),
            "to": Text("New path of the mount.", required=True),
        },
        update=remount,
        sudo=True,
        help="Move a mount to another path.",
    ),
    Path(
        "remount/status/{migration_id}",
        usage_omits_path_params=True,
        fields={"migration_id": Text("Migration ID that the remount returned.")},
        read=read_remount_status,
        where=Where.ACTIVE,
        help="Show the status of a mount migration.",
    ),
)
