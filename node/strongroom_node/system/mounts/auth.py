"""`sys/auth`: auth methods."""

from typing import TYPE_CHECKING

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import MountPath, Text
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_top_level_response
from strongroom_node.system.mounts.engines import declare_auth_tune, move_to_trash
from strongroom_node.system.mounts.entries import (
    ENABLE_FIELDS,
    build_ignored_settings_response,
    build_mount_entry,
    describe_mount,
    reject_misplaced_limits,
)
from strongroom_node.system.mounts.plugin_fields import resolve_mount_type

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_methods(engine: SystemEngine, _request: Request) -> Response:
    """List the auth methods by their path below `auth/`."""
    mounts = engine.components.mounts.all()
    paths = sorted(path for path, mount in mounts.items() if mount.is_auth)
    data = {
        path.removeprefix("auth/"): pre_encode_if_many_records(
            describe_mount(engine.components, mounts[path]), len(paths)
        )
        async for path in iter_time_sliced(paths)
    }
    return build_top_level_response(data)


async def read_method(engine: SystemEngine, request: Request) -> Response:
    """Return the mount entry of an auth method."""
    path = request.get("path") + "/"
    mount = engine.components.mounts.get("auth/" + path)
    if mount is None:
        raise BadRequest(f"No auth engine at {path}")
    return build_top_level_response(describe_mount(engine.components, mount))


async def enable_method(engine: SystemEngine, request: Request) -> Response | None:
    """Mount an auth method."""
    if resolve_mount_type(request.fields) == "token":
        raise BadRequest("token credential backend cannot be instantiated")
    reject_misplaced_limits(request.data)
    mount = build_mount_entry(engine.components, request.get("path"), request.fields, is_auth=True)
    await engine.mount_manager.enable(mount)
    return build_ignored_settings_response(engine.components, mount, request.fields)


async def disable_method(engine: SystemEngine, request: Request) -> Response | None:
    """Revoke the tokens that an auth method issued, and move it to the trash."""
    path = request.get("path") + "/"
    if path == "token/":
        raise BadRequest("token credential backend cannot be disabled")
    mount = engine.components.mounts.get("auth/" + path)
    return None if mount is None else await move_to_trash(engine, request, mount)


PATHS = allow_in_namespaces(
    Path("auth", read=list_methods, help="List the enabled auth methods."),
    declare_auth_tune("auth/{path+}/tune", sudo=True),
    Path(
        "auth/{path+}",
        fields={
            **ENABLE_FIELDS,
            "path": MountPath("Path of the mount below auth/."),
            "token_type": Text(
                "Type of the tokens that the auth method issues.", ignores_null=True, alias_of=("config",)
            ),
        },
        read=read_method,
        update=enable_method,
        delete=disable_method,
        sudo=True,
        help="Enable, read or disable an auth method.",
    ),
)
