"""`sys/trash/namespaces`: list, restore and erase the deleted children of the request's namespace."""

from typing import TYPE_CHECKING, Any, Final

from strongroom_node.namespaces.trash import TrashedNamespace
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, MountPath, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.system.kv_tools.location import load_caller
from strongroom_node.system.namespaces import parse_name, require_granting_depth
from strongroom_node.system.trash.mounts import CHOICES_LISTED_MAX, require_remount
from strongroom_node.system.trash.window import WINDOW_FIELD, build_missing_entry_error, describe_window

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def _select_entry(engine: SystemEngine, request: Request) -> TrashedNamespace:
    """Return the one entry that the request's name and ID select. Raises NotFound or BadRequest."""
    name = parse_name(request)
    namespace_id = request.get("id", "")
    entries = engine.descendants.list_trashed_namesakes(name)
    selected = [entry for entry in entries if namespace_id in {"", entry.record.id}]
    if len(selected) > 1:
        choices = ", ".join(
            f"{entry.record.id} ({format_rfc3339(entry.deleted_at)})" for entry in selected[:CHOICES_LISTED_MAX]
        )
        raise BadRequest(f"{len(selected)} namespaces were deleted at {name}/; select one by its id: {choices}")
    if not selected:
        raise build_missing_entry_error(engine, f"{'such ' if namespace_id else ''}namespace {name}/")
    return selected[0]


def _describe_entry(engine: SystemEngine, entry: TrashedNamespace) -> dict[str, Any]:
    record = entry.record
    usage = engine.descendants.get_usage(record)
    return {
        "path": record.name + "/",
        "id": record.id,
        "custom_metadata": record.custom_metadata,
        "bytes": usage.size,
        "mounts": usage.mounts,
        "deleted_time": format_rfc3339(entry.deleted_at),
        "expire_time": format_rfc3339(entry.expires_at),
    }


async def list_trash(engine: SystemEngine, _request: Request) -> Response:
    """List the child namespaces that can be restored, the most recently deleted first."""
    entries = [(each.deleted_at, _describe_entry(engine, each)) async for each in engine.descendants.iter_trashed()]
    namespaces = [description for _, description in sorted(entries, key=lambda pair: -pair[0])]
    return Response(data={"namespaces": namespaces, **describe_window(engine)})


async def restore_namespace(engine: SystemEngine, request: Request) -> Response:
    """Serve a deleted child again, with its ID, data, limits and lock."""
    caller = await load_caller(engine.components, request)
    name = parse_name(request)
    target = request.get("to", "").removesuffix("/") or name
    if not caller.is_allowed(Operation.UPDATE, f"sys/namespaces/{target}"):
        raise caller.deny(f'the token lacks "update" on sys/namespaces/{target}')
    if target != name:
        require_remount(caller, name + "/", target + "/")
    entry = _select_entry(engine, request)
    response = Response(data={**_describe_entry(engine, entry), "to": target + "/"})
    await engine.descendants.restore(entry, target, dry_run=request.get("dry_run"))
    if await anext(engine.descendants.iter_trashed(entry.record), None) is not None:
        response.warn(
            f'its deleted children stay in the trash: list them with "strongroom namespace restore '
            f'-namespace={engine.components.namespace.path}{target}"'
        )
    return response


async def erase_namespace(engine: SystemEngine, request: Request) -> Response | None:
    """Erase a deleted child and its deleted descendants before their `undo_window` expires."""
    depth = require_granting_depth(engine, request, needs_sudo=True)
    entry = _select_entry(engine, request)
    await engine.descendants.require_erasable(entry.record, depth)
    if _select_entry(engine, request) != entry:
        raise BadRequest(f'the deleted namespace "{entry.record.path}" has changed concurrently; retry')
    await engine.descendants.erase(entry)
    if entry.record.tainted:
        return build_warning_response("the namespace will be erased as soon as its leases are revoked")
    return None


PATHS: Final = allow_in_namespaces(
    Path(
        "trash/namespaces",
        read=list_trash,
        response_fields={
            "namespaces": AnyValue(
                "Namespaces, with path, id, custom_metadata, bytes, mounts, deleted_time, expire_time."
            ),
            **WINDOW_FIELD,
        },
        reaches=(Equivalent(Operation.LIST, "namespaces/", applies_to=Operation.READ),),
        help="List the deleted child namespaces that can be restored.",
    ),
    Path(
        "trash/namespaces/{path+}",
        fields={
            "path": MountPath("Name of the deleted child namespace."),
            "id": Text("Selects one of several namespaces that had this name.", query=True),
            "to": Text("Name to restore the namespace under. Default: its original name."),
            "dry_run": Bool("Check the restore, and change nothing.", default=False),
        },
        update=restore_namespace,
        delete=erase_namespace,
        sudo=True,
        reaches=(Equivalent(Operation.DELETE, "namespaces/{path}"), Reach.CHECKED_BY_HANDLER),
        help="Restore a deleted namespace, or erase it permanently.",
        description="A restore also needs `update` on the target's path below sys/namespaces, and the permission to "
        "remount if the name differs. Tokens and leases stay revoked.",
    ),
)
