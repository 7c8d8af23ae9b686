"""`sys/namespaces`: create, list, lock and delete the descendants of the request's namespace."""

from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.namespaces.acl import find_granting_depth
from strongroom_node.namespaces.names import validate_name
from strongroom_node.namespaces.store import NamespaceRecord
from strongroom_node.namespaces.visibility import list_accessible_paths
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Field, Int, Map, MountPath, StringList, Text, Unsupported
from strongroom_node.sdk.internal.trash import describe_deletion, get_caller_name
from strongroom_node.sdk.path import Exposure, Path, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.system.self_service import deny_request

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

METADATA_KEYS_MAX: Final = 64
METADATA_KEY_BYTES_MAX: Final = 128
METADATA_VALUE_BYTES_MAX: Final = 512
"""The limits on a namespace's custom metadata, which equal those for a KV secret."""

_KEY_NOT_SET: Final = "(not set)"  # what Vault's CLI sends without -unlock-key


def _describe_namespace(engine: SystemEngine, record: NamespaceRecord) -> dict[str, Any]:
    data: dict[str, Any] = {
        "custom_metadata": record.custom_metadata,
        "id": record.id,
        "locked": record.lock is not None,
        "path": record.path,
        "tainted": record.tainted,
        "uuid": record.uuid,
    }
    if record.tainted:
        data["leases_left"] = engine.descendants.get_usage(record).leases
    return data


def parse_name(request: Request) -> str:
    """Return the name of the request's child namespace. Raises BadRequest for the path of a deeper namespace."""
    name: str = request.get("path")
    if "/" in name or not name:
        validate_name(name)
    return name


async def read_namespace(engine: SystemEngine, request: Request) -> Response | None:
    """Return a child namespace."""
    record = engine.descendants.get_child(parse_name(request))
    return None if record is None else Response(data=_describe_namespace(engine, record))


async def write_namespace(engine: SystemEngine, request: Request) -> Response:
    """Create a child namespace, or replace its metadata."""
    metadata = _validate_metadata(request.get("custom_metadata", {}))
    record = await engine.descendants.create_or_update(request.get("path"), metadata)
    return Response(data=_describe_namespace(engine, record))


async def patch_namespace(engine: SystemEngine, request: Request) -> Response:
    """Merge into a child's metadata. A null value deletes its key, and null metadata deletes all keys."""
    name, descendants = parse_name(request), engine.descendants
    is_cleared = request.data.get("custom_metadata", {}) is None

    def merge(record: NamespaceRecord) -> NamespaceRecord:
        merged = {} if is_cleared else {**record.custom_metadata, **request.get("custom_metadata", {})}
        metadata = _validate_metadata({key: value for key, value in merged.items() if value is not None})
        return replace(record, custom_metadata=metadata)

    return Response(data=_describe_namespace(engine, await descendants.update_record(name, merge)))


def _validate_metadata(metadata: dict[str, Any]) -> dict[str, str]:
    if len(metadata) > METADATA_KEYS_MAX:
        raise BadRequest(f"custom_metadata can have at most {METADATA_KEYS_MAX} keys")
    for key, value in metadata.items():
        if not isinstance(value, str):
            raise BadRequest("custom_metadata values must be strings")
        if not 0 < len(key.encode()) <= METADATA_KEY_BYTES_MAX or len(value.encode()) > METADATA_VALUE_BYTES_MAX:
            raise BadRequest(
                f"a custom_metadata key has 1 to {METADATA_KEY_BYTES_MAX} bytes, "
                f"and a value at most {METADATA_VALUE_BYTES_MAX}"
            )
    return metadata


async def delete_namespace(engine: SystemEngine, request: Request) -> Response:
    """Start revoking the leases of a child namespace, after which it moves to the trash."""
    name, force = parse_name(request), request.get("force", False)
    depth = require_granting_depth(engine, request, needs_sudo=force)
    window_seconds = await engine.descendants.delete(name, depth, force=force, deleted_by=get_caller_name(request))
    if window_seconds is None:
        return Response(warnings=["requested namespace does not exist"])
    warning = describe_deletion("the namespace", window_seconds, "NAME")
    return Response(data={"status": "in-progress"}, warnings=[warning])


async def list_children(engine: SystemEngine, request: Request) -> Response | None:
    """List the child namespaces."""
    after = request.page[0].removesuffix("/")
    return await _list_records(engine, request, engine.descendants.iter_children(after))


async def scan_descendants(engine: SystemEngine, request: Request) -> Response | None:
    """List all descendants, each before its own children."""
    after = (engine.components.namespace.path + request.page[0]).removesuffix("/").split("/")
    records = engine.descendants.iter_descendants()
    return await _list_records(
        engine, request, (record async for record in records if record.path[:-1].split("/") > after)
    )


async def _list_records(
    engine: SystemEngine, request: Request, records: AsyncIterator[NamespaceRecord]
) -> Response | None:
    key_info: dict[str, Any] = {}
    async for record in records:
        key_info[record.path.removeprefix(engine.components.namespace.path)] = _describe_namespace(engine, record)
        if len(key_info) == request.page[1]:
            break
    return listing(list(key_info), key_info)


async def list_accessible(engine: SystemEngine, request: Request) -> Response:
    """List the descendants in which the caller has a permission."""
    if request.auth is None:
        raise PermissionDenied
    return Response(
        data={
            "keys": await list_accessible_paths(
                engine.components, engine.descendants, request.auth, request.identity_policies
            )
        }
    )


async def lock_namespace(engine: SystemEngine, request: Request) -> Response:
    """Lock the API of the request's namespace or of a descendant, and return the unlock key."""
    depth = require_granting_depth(engine, request, needs_sudo=False)
    return Response(data={"unlock_key": await engine.descendants.lock(request.get("path", ""), depth)})


async def unlock_namespace(engine: SystemEngine, request: Request) -> None:
    """Unlock the API of the request's namespace or of a descendant."""
    sudo_depth = _find_granting_depth(engine, request, needs_sudo=True)
    key = request.get("unlock_key", "")
    await engine.descendants.unlock(request.get("path", ""), "" if key == _KEY_NOT_SET else key, sudo_depth)


def _find_granting_depth(engine: SystemEngine, request: Request, *, needs_sudo: bool) -> int | None:
    """Return the nesting depth of the outermost namespace whose policies allow the request (0 for root), or None."""
    if request.auth is None:
        return None
    return engine.components.authorizers.get(request).evaluate(
        request, partial(find_granting_depth, needs_sudo=needs_sudo)
    )


def require_granting_depth(engine: SystemEngine, request: Request, *, needs_sudo: bool) -> int:
    """Return the depth of the outermost namespace whose policies allow the request. Raises PermissionDenied."""
    depth = _find_granting_depth(engine, request, needs_sudo=needs_sudo)
    if depth is None:
        raise deny_request(request)
    return depth


_DESCENDANT_PATH_FIELDS: Final[dict[str, Field]] = {"path": MountPath("Path of a descendant namespace.")}
_UNLOCK_KEY_FIELDS: Final[dict[str, Field]] = {
    "unlock_key": Text("The unlock key returned when the namespace was locked.", secret=True)
}
_NAMESPACE_RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "id": Text("ID of the namespace, used as the suffix of its tokens and lease IDs."),
    "uuid": Text("Unique ID of the namespace."),
    "path": Text("Path from the root namespace."),
    "custom_metadata": Map("Metadata of the namespace."),
    "locked": Bool("Whether the namespace itself is locked."),
    "tainted": Bool("Whether the namespace is being deleted."),
    "leases_left": Int("During deletion, the number of leases that are not revoked yet."),
}
_NO_PATH_FIELDS: Final[dict[str, Field]] = {"path": Unsupported("name the descendant namespace in the URL")}
"""Ignoring a `path` in the body would lock or unlock the request's own namespace instead."""
_LOCK_HELP: Final = "Reject all requests to a namespace and its descendants."
_UNLOCK_HELP: Final = "Unlock a namespace with its key, or with sudo."

PATHS: Final = allow_in_namespaces(
    Path(
        "namespaces",
        fields=PAGE_FIELDS,
        list=list_children,
        scan=scan_descendants,
        help="List the child namespaces, or scan all descendants.",
    ),
    Path(
        "namespaces/api-lock/lock",
        fields=_NO_PATH_FIELDS,
        update=lock_namespace,
        response_fields=_UNLOCK_KEY_FIELDS,
        write_exposure=Exposure.CREDENTIAL,
        help=_LOCK_HELP,
    ),
    Path(
        "namespaces/api-lock/lock/{path+}",
        fields=_DESCENDANT_PATH_FIELDS,
        update=lock_namespace,
        response_fields=_UNLOCK_KEY_FIELDS,
        write_exposure=Exposure.CREDENTIAL,
        help=_LOCK_HELP,
    ),
    Path(
        "namespaces/api-lock/unlock",
        fields={**_NO_PATH_FIELDS, **_UNLOCK_KEY_FIELDS},
        update=unlock_namespace,
        help=_UNLOCK_HELP,
    ),
    Path(
        "namespaces/api-lock/unlock/{path+}",
        fields={**_DESCENDANT_PATH_FIELDS, **_UNLOCK_KEY_FIELDS},
        update=unlock_namespace,
        help=_UNLOCK_HELP,
    ),
    Path(
        "namespaces/{path+}",
        fields={
            "path": MountPath("Name of the child namespace."),
            "custom_metadata": Map("Metadata of the namespace, as string key-value pairs."),
            "seal": Unsupported("a namespace has no seal of its own; lock its API instead"),
            "pgp_keys": Unsupported("a namespace has no unseal keys"),
            "force": Bool("For a deletion: abandon the leases that cannot be revoked. Needs sudo.", query=True),
        },
        read=read_namespace,
        update=write_namespace,
        patch=patch_namespace,
        delete=delete_namespace,
        response_fields=_NAMESPACE_RESPONSE_FIELDS,
        help="Create, read, change or delete a child namespace.",
    ),
    Path(
        "internal/ui/namespaces",
        read=list_accessible,
        any_token=True,
        response_fields={"keys": StringList("Paths of the namespaces, relative to the request's namespace.")},
        help="List the namespaces in which the caller has a permission.",
    ),
)
