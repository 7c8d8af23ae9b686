"""`sys/trash` and `sys/trash/entries`: what a deletion would allow afterwards, and the list of all kinds of entries."""

import heapq
import math
from collections.abc import Iterator
from itertools import repeat
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.engines.kv.catalog import is_kv_mount, is_versioned_mount
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, Duration, Int, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.location import PATH_CHARACTERS_MAX, KVCaller
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.system.trash.engine_source import POSITION_PATTERN, EngineSource
from strongroom_node.system.trash.keys import KeySource, is_transit_mount
from strongroom_node.system.trash.mounts import MountSource
from strongroom_node.system.trash.namespaces import NamespaceSource
from strongroom_node.system.trash.secrets import SecretSource
from strongroom_node.system.trash.source import (
    END_POSITION,
    WINDOW_FIELD,
    EntryKind,
    TrashEntry,
    TrashOwner,
    TrashSource,
    describe_window,
    find_restriction,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PAGE_ENTRIES_DEFAULT: Final = 100
PAGE_ENTRIES_MAX: Final = 1000
"""Each entry of a page costs about ten access decisions, so a full page takes about 0.3 s."""

_KINDS: Final = tuple(kind.value for kind in EntryKind)

type SourceEntry = tuple[TrashSource[Any], TrashEntry[Any]]


def _create_engine_source(owner: TrashOwner, mount: Mount, prefix: str) -> TrashSource[Any] | None:
    if mount.tainted or not (mount.path.startswith(prefix) or prefix.startswith(mount.path)):
        return None
    if is_kv_mount(mount) and is_versioned_mount(mount):
        return SecretSource(owner.components, mount, prefix)
    return KeySource(owner.components, mount) if is_transit_mount(mount) else None


async def list_sources(owner: TrashOwner, kind: str = "", prefix: str = "") -> list[TrashSource[Any]]:
    """Return the sources of a namespace that may have entries of a kind whose paths start with a prefix."""
    mounts = iter_time_sliced(list(owner.components.mounts.all().values()))
    sources = [source async for mount in mounts if (source := _create_engine_source(owner, mount, prefix))]
    sources += (MountSource(owner, is_auth=False), MountSource(owner, is_auth=True), NamespaceSource(owner))
    return [source for source in sources if kind in {"", source.kind}]


async def merge_sources(sources: list[TrashSource[Any]], before: str = END_POSITION) -> Iterator[SourceEntry]:
    """Return the entries of several sources whose positions are below `before`, the latest expiry first."""
    scans = [zip(repeat(source), await source.open_scan(before)) async for source in iter_time_sliced(sources)]
    return heapq.merge(*scans, key=lambda pair: pair[1].position, reverse=True)


def _parse_kind(request: Request) -> str:
    kind: str = request.get("kind", "")
    if kind and kind not in _KINDS:
        raise BadRequest(f'"kind" must be one of {", ".join(_KINDS)}')
    return kind


def _describe_if_visible(
    caller: KVCaller, source: TrashSource[Any], entry: TrashEntry[Any], *, is_named: bool
) -> dict[str, Any] | None:
    """Describe an entry that the caller could list. If the caller has named it, the right to act on it is enough."""
    is_listed = source.is_listed(caller, entry.path)
    if not (is_listed or is_named):
        return None
    can_restore = source.may_restore(caller, entry.path, entry)
    can_erase = source.may_erase(caller, entry.path)
    if not (is_listed or can_restore or can_erase):
        return None
    shows_author = not isinstance(source, SecretSource) or source.may_see_author(caller, entry.path)
    return {
        **source.describe(entry),
        "deleted_by": entry.deleted_by if shows_author else "",
        "api_path": source.build_api_path(entry.path),
        "is_path_taken": source.is_taken(entry.path),
        "can_restore": can_restore,
        "can_erase": can_erase,
    }


async def list_entries(engine: SystemEngine, request: Request) -> Response:
    """Return a page of the entries that the caller may see. The cursor is a visible entry's position."""
    components = engine.components
    caller = KVCaller(request, await authorize_self_service(components, request))
    path = request.get("path", "")
    if path and request.get("prefix", ""):
        raise BadRequest('specify "path" or "prefix", not both')
    prefix = path or request.get("prefix", "")
    limit = request.get("limit")
    if not 0 < limit <= PAGE_ENTRIES_MAX:
        raise BadRequest(f'"limit" must be between 1 and {PAGE_ENTRIES_MAX}')
    if (cursor := request.get("after", "")) and not POSITION_PATTERN.fullmatch(cursor):
        raise BadRequest('"after" is not the "next" of an earlier response')
    deleted_before = components.now() - age if (age := request.get("older_than", 0)) else math.inf
    sources = [
        source
        async for source in iter_time_sliced(await list_sources(engine, _parse_kind(request), prefix))
        if source.kind not in {EntryKind.SECRET, EntryKind.KEY} or caller.authorizer.has_mount_access(source.prefix)
    ]
    page: list[tuple[TrashSource[Any], TrashEntry[Any], dict[str, Any]]] = []

    def fill_page(entries: Iterator[SourceEntry]) -> Iterator[None]:
        for source, entry in entries:
            yield
            is_named = entry.path in {prefix, prefix + "/"}
            is_selected = (
                entry.path.startswith(prefix) and (is_named or not path) and entry.deleted_at <= deleted_before
            )
            if is_selected and (description := _describe_if_visible(caller, source, entry, is_named=is_named)):
                page.append((source, entry, description))
                if len(page) > limit:
                    return

    await engine.scans.run_steps(fill_page(await merge_sources(sources, cursor or END_POSITION)))
    next_cursor = page[limit - 1][1].position if len(page) > limit else ""
    entries = [
        description | {"erases_keys": description["can_erase"] and await source.has_keys(entry)}
        async for source, entry, description in iter_time_sliced(page[:limit])
    ]
    return Response(data={"entries": entries, "next": next_cursor, **describe_window(components)})


async def read_window(engine: SystemEngine, request: Request) -> Response:
    """Return the window of the active node, which handles every deletion, and the caller's rights after one."""
    caller = KVCaller(request, await authorize_self_service(engine.components, request))
    data: dict[str, Any] = describe_window(engine.components)
    kind = _parse_kind(request)
    path = request.get("path", "")
    if bool(kind) != bool(path):
        raise BadRequest('specify "kind" and "path" together')
    if path:
        source = next((each for each in await list_sources(engine, kind) if path.startswith(each.prefix)), None)
        data["is_listed"] = source is not None and source.is_listed(caller, path)
        data["can_restore"] = source is not None and source.may_restore(caller, path, None)
        data["can_erase"] = source is not None and source.may_erase(caller, path)
        data["can_list"] = find_restriction(caller, Operation.READ, "sys/trash/entries") is None
        data["id"] = source.find_object_id(path) if data["can_erase"] and isinstance(source, EngineSource) else ""
        data["synced_paths"] = await source.list_synced_paths(caller, path) if isinstance(source, SecretSource) else []
    return Response(data=data)


PATHS: Final = (
    Path(
        "trash",
        fields={
            "kind": Text("With `path`: the kind of the object.", choices=_KINDS, query=True),
            "path": Text("Path of an object that the caller may delete.", max_length=PATH_CHARACTERS_MAX, query=True),
        },
        read=read_window,
        any_token=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **WINDOW_FIELD,
            "is_listed": Bool("With `path`: whether the caller's list of the trash would show the object."),
            "can_restore": Bool("With `path`: whether the caller could restore it."),
            "can_erase": Bool("With `path`: whether the caller could erase it."),
            "can_list": Bool("With `path`: whether the caller may list the trash at all."),
            "id": Text("With `can_erase`, for a secret or key: the `id` that erases it, and no earlier namesake."),
            "synced_paths": AnyValue(
                "For a secret, or a folder of them: those that the caller may delete, and that sync copies to a cloud."
            ),
        },
        reaches=Reach.OWN_OBJECTS,
        help="Read for how long a deletion can be undone, and whether the caller could undo it.",
    ),
    Path(
        "trash/entries",
        fields={
            "kind": Text("List only this kind.", choices=_KINDS, query=True),
            "path": Text("List only the entries of this path.", max_length=PATH_CHARACTERS_MAX, query=True),
            "prefix": Text("List only paths that start with this text.", max_length=PATH_CHARACTERS_MAX, query=True),
            "older_than": Duration("List only what was deleted at least this long ago.", query=True),
            "limit": Int(f"Entries per page, at most {PAGE_ENTRIES_MAX}.", default=PAGE_ENTRIES_DEFAULT, query=True),
            "after": Text("The `next` cursor of the previous response.", max_length=512, query=True),
        },
        read=list_entries,
        any_token=True,
        in_namespaces=True,
        response_fields={
            "entries": AnyValue(
                "Entries, with kind, path, id, type, deleted_by, deleted_time, expire_time, api_path, is_path_taken, "
                "can_restore, can_erase, and erases_keys: whether the caller would erase a transit, CA or TOTP key."
            ),
            "next": Text("The cursor for `after`; empty on the last page."),
            **WINDOW_FIELD,
        },
        unaudited_fields=frozenset({"entries"}),
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the deleted secrets, transit keys, mounts and namespaces, the latest expiry first.",
        description="Shows only what the caller could list before its deletion. A `deny` on this path forbids it.",
    ),
)
