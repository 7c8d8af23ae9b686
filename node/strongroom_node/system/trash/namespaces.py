"""`sys/trash/namespaces`: list, restore and erase the deleted children of the request's namespace."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.namespaces.trash import TrashedNamespace
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, MountPath, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.system.kv_tools.location import KVCaller, load_caller
from strongroom_node.system.namespaces import parse_name, require_granting_depth
from strongroom_node.system.trash.keys import has_keys
from strongroom_node.system.trash.mounts import require_remount
from strongroom_node.system.trash.source import (
    END_POSITION,
    WINDOW_FIELD,
    EntryKind,
    TrashEntry,
    TrashOwner,
    TrashSource,
    build_position,
    describe_window,
    may_list_table,
    select_one,
    sort_entries,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class NamespaceSource(TrashSource[TrashedNamespace]):
    """The deleted children of a namespace."""

    kind = EntryKind.NAMESPACE

    def __init__(self, owner: TrashOwner) -> None:
        self._descendants = owner.descendants
        self._mounts = owner.components.mounts

    async def open_scan(self, before: str = END_POSITION) -> Iterator[TrashEntry[TrashedNamespace]]:
        """Return the unexpired entries whose positions are below `before`, the highest first."""
        return await sort_entries((_build_entry(each) async for each in self._descendants.iter_trashed()), before)

    def build_api_path(self, path: str) -> str:
        """Return the API path that restores and erases the entries of a path."""
        return f"sys/trash/namespaces/{path.removesuffix('/')}"

    def is_listed(self, caller: KVCaller, path: str) -> bool:  # noqa: ARG002 -- the interface
        """Return whether the caller may list the existing or the deleted children."""
        return may_list_table(caller, Operation.LIST, "sys/namespaces/", "sys/trash/namespaces")

    def may_restore(self, caller: KVCaller, path: str, entry: TrashEntry[TrashedNamespace] | None) -> bool:  # noqa: ARG002 -- the interface
        """Return whether the caller may use the entry's path, and create the namespace."""
        is_granted = caller.authorizer.decide(Operation.UPDATE, self.build_api_path(path)).is_granted
        return is_granted and caller.is_allowed(Operation.UPDATE, f"sys/namespaces/{path.removesuffix('/')}")

    def may_erase(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller's policies allow erasing the entries of a path. A lock may still prevent it."""
        return caller.authorizer.decide(Operation.DELETE, self.build_api_path(path)).is_granted

    def is_taken(self, path: str) -> bool:
        """Return whether a namespace or a mount has the name now."""
        return not self._mounts.is_path_available(path)

    async def has_keys(self, entry: TrashEntry[TrashedNamespace]) -> bool:
        """Return whether a namespace or one of its deleted descendants has a transit, CA or TOTP key."""
        return await self._is_any_in_subtree(entry.record, self._has_own_keys)

    async def measure_disposable(self, entry: TrashEntry[TrashedNamespace]) -> int:
        """Return the bytes of a namespace and its deleted children, or 0 if one is locked or has keys."""
        is_locked = await self._is_any_in_subtree(entry.record, lambda each: each.record.lock is not None)
        return 0 if is_locked or await self.has_keys(entry) else self._descendants.get_usage(entry.record.record).size

    def _has_own_keys(self, trashed: TrashedNamespace) -> bool:
        return any(has_keys(mount, view) for mount, view in self._descendants.iter_trashed_mounts(trashed))

    async def _is_any_in_subtree(self, trashed: TrashedNamespace, matches: Callable[[TrashedNamespace], bool]) -> bool:
        children = self._descendants.iter_trashed(trashed.record)
        return matches(trashed) or any([await self._is_any_in_subtree(child, matches) async for child in children])

    async def erase(self, entry: TrashEntry[TrashedNamespace]) -> None:
        """Erase an entry. Raises BadRequest if it was restored or erased in the meantime."""
        await self._descendants.erase(entry.record)


def _build_entry(trashed: TrashedNamespace) -> TrashEntry[TrashedNamespace]:
    record = trashed.record
    return TrashEntry(
        path=record.name + "/",
        id=record.id,
        position=build_position(trashed.expires_at, record.id),
        deleted_at=trashed.deleted_at,
        expires_at=trashed.expires_at,
        deleted_by=record.deleted_by,
        record=trashed,
    )


def _select_entry(engine: SystemEngine, request: Request) -> TrashedNamespace:
    """Return the one entry that the request's name and ID select. Raises NotFound or BadRequest."""
    name = parse_name(request)
    entries = [_build_entry(each) for each in engine.descendants.list_trashed_namesakes(name)]
    return select_one(engine.components, entries, "namespace", f"{name}/", "id", request.get("id", "")).record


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
    return Response(data={"namespaces": namespaces, **describe_window(engine.components)})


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
            f'its deleted children stay in the trash: list them with "strongroom trash list '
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
