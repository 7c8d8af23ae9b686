"""`sys/settings`: a bulk export of the configuration.

A *setting* is a configuration record, such as a role, at a `Path` that is declared with `setting=True`.
"""

from collections.abc import AsyncIterator, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from strongroom_node.core.mounts.router import Route, Router
from strongroom_node.core.mounts.setting_names import list_setting_names
from strongroom_node.sdk.concurrency.pacing import Pacer, iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.fields import PAGE_FIELDS, Map, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import FrameInvalid

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

SETTINGS_MAX: Final = 1000
"""Maximum number of settings per response. A full response has a few hundred KiB."""

_SETTING_COST: Final = 3
"""The cost of reading a setting through its handler, relative to reading one stored record.

`Pacer` adds up these costs to decide when to yield to the event loop.
"""


class SettingPosition(NamedTuple):
    """A setting's position in the response order: its mount, the index of its path declaration, and its name."""

    mount: str
    path_index: int
    name: str


async def export_settings(engine: SystemEngine, request: Request) -> Response:
    """Return the settings that the token may read, by path and without secret fields."""
    router = engine.components.router
    authorizer = await engine.components.authorizers.load(request)
    after, limit = request.page
    limit = min(limit, SETTINGS_MAX) if limit > 0 else SETTINGS_MAX
    settings: dict[str, Any] = {}
    warnings: list[str] = []
    readable_count, last_path = 0, ""
    pacer = Pacer()
    async for route, path, name in _iter_settings(router, _locate_setting(router, after) if after else None):
        await pacer.add_work(_SETTING_COST)
        full_path = route.mount.path + _fill_pattern(path, name)
        if not (await authorizer.load_decision(Operation.READ, full_path)).allowed:
            continue
        if readable_count == limit:
            return Response(data={"settings": settings, "after": last_path}, warnings=warnings)
        readable_count, last_path = readable_count + 1, full_path
        try:
            values = await _read_setting(route, path, name, request, _list_public_fields(path))
        except FrameInvalid, msgspec.DecodeError:
            warnings.append(f"{last_path} is omitted: its record is corrupt")
            continue
        if values is not None:
            settings[last_path] = values
    return Response(data={"settings": settings}, warnings=warnings)


async def iter_auth_settings(
    engine: SystemEngine, request: Request, fields: Collection[str]
) -> AsyncIterator[tuple[Mount, str, str, dict[str, Any]]]:
    """Yield the mount, path, name and selected fields of each role, user or other setting of an auth method.

    This does not check whether the caller may read them. A corrupt record is skipped.
    """
    pacer = Pacer()
    for mount in sorted(engine.components.mounts.all().values(), key=lambda mount: mount.path):
        if not mount.is_auth or mount.tainted:
            continue
        await pacer.add_work()
        try:
            route = engine.components.router.get_route(mount)
        except RequestError:  # the mount was disabled meanwhile, or its plugin is not installed
            continue
        for path in route.table.paths:
            is_record = not path.captures or (len(path.captures) == 1 and path.pattern.endswith("}"))
            if not is_record or path.side_effects or path.fields.keys().isdisjoint(fields):
                continue
            for name in await list_setting_names(route, path):
                await pacer.add_work(_SETTING_COST)
                with suppress(FrameInvalid, msgspec.DecodeError):
                    if (values := await _read_setting(route, path, name, request, fields)) is not None:
                        yield mount, mount.path + _fill_pattern(path, name), name, values


async def _iter_settings(router: Router, after: SettingPosition | None) -> AsyncIterator[tuple[Route, Path, str]]:
    """Yield all settings in order, starting after the given position."""
    routes = [route async for route in iter_time_sliced(router.iter_routes())]
    async for route in iter_time_sliced(sorted(routes, key=lambda route: route.mount.path)):
        for path_index, path in enumerate(route.table.paths):
            if not path.setting or route.mount.tainted:
                continue
            if after is not None and (route.mount.path, path_index) < after[:2]:
                continue
            for name in await list_setting_names(route, path):
                if after is None or SettingPosition(route.mount.path, path_index, name) > after:
                    yield route, path, name


def _locate_setting(router: Router, full_path: str) -> SettingPosition:
    """Convert a setting's path to its position, even if the setting no longer exists. Raises BadRequest."""
    route = router.find(full_path)
    matched = None if route is None else route.match(full_path[len(route.mount.path) :], Operation.READ)
    if route is None or matched is None or not matched[0].setting:
        raise BadRequest("after must be the path of a setting")
    return SettingPosition(route.mount.path, route.table.paths.index(matched[0]), next(iter(matched[1].values()), ""))


def _fill_pattern(path: Path, name: str) -> str:
    return path.pattern.rpartition("{")[0] + name if name else path.pattern


def _list_public_fields(path: Path) -> set[str]:
    return {name for name, field in path.response_fields.items() if not field.secret}


async def _read_setting(
    route: Route, path: Path, name: str, caller_request: Request, fields: Collection[str]
) -> dict[str, Any] | None:
    """Read a setting and return the given fields, or None if the read fails or returns nothing."""
    relative = _fill_pattern(path, name)
    request = Request(
        Operation.READ,
        route.mount.path + relative,
        mount=route.mount,
        relative=relative,
        declaration=path,
        fields=dict.fromkeys(path.captures, name),
        auth=caller_request.auth,
    )
    try:
        response = None if path.read is None else await path.read(route.engine, request)
    except RequestError:
        return None
    if response is None or response.data is None:
        return None
    return {field: value for field, value in response.data.items() if field in fields}


PATHS = allow_in_namespaces(
    Path(
        "settings",
        fields={
            **PAGE_FIELDS,
            "after": Text("Start after this path; pass `after` from the previous response.", query=True),
        },
        read=export_settings,
        response_fields={
            "settings": Map("The settings, by path."),
            "after": Text("Cursor of the next page; absent on the last page."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Read all settings that the token may read.",
        description=(
            "Each exported setting can be written back to its path. Secret fields are omitted from the export, and "
            "keep their stored values when the setting is written back."
        ),
    ),
)
