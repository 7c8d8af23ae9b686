"""`sys/locked-users`: users who are locked out after failed logins."""

from typing import TYPE_CHECKING

from strongroom_node.sdk.fields import Text, WrittenName
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_locked_users(engine: "SystemEngine", request: Request) -> Response:
    """List the locked users by mount accessor."""
    accessor_filter = request.get("mount_accessor", "")
    by_mount = engine.parts.lockout.list_locked(engine.parts.now())
    accessors = [
        {"mount_accessor": accessor, "counts": len(aliases), "alias_identifiers": sorted(aliases)}
        for accessor, aliases in sorted(by_mount.items())
        if not accessor_filter or accessor == accessor_filter
    ]
    total = sum(
        len(aliases) for accessor, aliases in by_mount.items() if not accessor_filter or accessor == accessor_filter
    )
    namespace = {
        "namespace_id": engine.parts.namespace.id,
        "namespace_path": engine.parts.namespace.path,
        "counts": total,
        "mount_accessors": accessors,
    }
    return Response(data={"by_namespace": [namespace], "total": total})


async def unlock_user(engine: "SystemEngine", request: Request) -> None:
    """Unlock a user."""
    engine.parts.lockout.unlock(request.get("mount_accessor"), request.get("alias_identifier"))


PATHS = allow_in_namespaces(
    Path(
        "locked-users",
        fields={"mount_accessor": Text("Only this mount's users.", query=True)},
        read=list_locked_users,
        where=Where.ACTIVE,
        help="List the users that are locked out.",
    ),
    Path(
        "locked-users/{mount_accessor}/unlock/{alias_identifier+}",
        fields={
            "mount_accessor": Text("Accessor of the mount."),
            "alias_identifier": WrittenName("Name of the alias; not case-sensitive."),
        },
        update=unlock_user,
        help="Unlock a user.",
    ),
)
