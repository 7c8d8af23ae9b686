"""`sys/locked-users`: users who are locked out after failed logins."""

from typing import TYPE_CHECKING, Any

from strongroom_node.core.components import Components
from strongroom_node.sdk.fields import CasePreservingName, Text
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_locked_users(engine: SystemEngine, request: Request) -> Response:
    """List the locked users of this namespace and its descendants, by mount accessor."""
    components = engine.components
    namespaces_with_lockouts = (
        components.descendants.find_within(namespace_id) for namespace_id in components.lockout.list_namespace_ids()
    )
    namespaces = sorted(
        {components.namespace, *filter(None, namespaces_with_lockouts)}, key=lambda namespace: namespace.path
    )
    descriptions = [
        _describe_namespace(components, namespace, request.get("mount_accessor", "")) for namespace in namespaces
    ]
    return Response(
        data={"by_namespace": descriptions, "total": sum(namespace["counts"] for namespace in descriptions)}
    )


def _describe_namespace(components: Components, namespace: Namespace, accessor_filter: str) -> dict[str, Any]:
    by_mount = {
        accessor: aliases
        for accessor, aliases in sorted(components.lockout.list_locked(components.now(), namespace.id).items())
        if not accessor_filter or accessor == accessor_filter
    }
    return {
        "namespace_id": namespace.id,
        "namespace_path": namespace.path,
        "counts": sum(map(len, by_mount.values())),
        "mount_accessors": [
            {"mount_accessor": accessor, "counts": len(aliases), "alias_identifiers": sorted(aliases)}
            for accessor, aliases in by_mount.items()
        ],
    }


async def unlock_user(engine: SystemEngine, request: Request) -> None:
    """Unlock a user."""
    components = engine.components
    accessor, alias = request.get("mount_accessor"), request.get("alias_identifier")
    # A lockout that was imported from a Vault or OpenBao backup is also in storage, not only in memory.
    with engine.view.transaction() as tx:
        components.imported_lockouts.delete_in_transaction(tx, components.namespace.id, accessor, alias)
    await tx.commit()
    components.lockout.unlock(accessor, alias)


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
            "alias_identifier": CasePreservingName("Name of the alias; not case-sensitive."),
        },
        update=unlock_user,
        help="Unlock a user.",
    ),
)
