"""`sys/plugins/pins`: the version of a plugin that all its mounts and connections run."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec.structs import replace

from strongroom_node.core.mounts.external import KINDS, Registration, normalize_version
from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.mounts.plugins import PLUGIN_FIELDS, parse_plugin_type

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_pins(engine: "SystemEngine", _request: Request) -> Response:
    """List the pinned versions of all plugins."""
    pins = [
        {"name": name, "type": kind, "version": registration.pinned_version}
        for kind in KINDS
        for name, registration in engine.components.plugins.external.load_all(kind).items()
        if registration.pinned_version
    ]
    return Response(data={"pinned_versions": pins})


async def read_pin(engine: "SystemEngine", request: Request) -> Response:
    """Return a plugin's pinned version."""
    kind = parse_plugin_type(request)
    registration = engine.components.plugins.external.get(kind, request.get("name"))
    if registration is None or not registration.pinned_version:
        raise NotFound(format_multierror("no pinned version for this plugin"))
    return Response(data={"name": request.get("name"), "type": kind, "version": registration.pinned_version})


async def write_pin(engine: "SystemEngine", request: Request) -> Response:
    """Pin a registered version."""
    kind = parse_plugin_type(request)
    name = request.get("name")
    version = normalize_version(request.get("version", ""))
    if not version:
        raise BadRequest("missing plugin version")

    def pin(before: Registration) -> Registration:
        if version not in before.versions:
            raise BadRequest(
                f'plugin not found in the catalog; {kind} plugin "{name[:128]}" version {version} does not exist'
            )
        return replace(before, pinned_version=version)

    return await _change_pin(engine, kind, name, pin)


async def delete_pin(engine: "SystemEngine", request: Request) -> Response:
    """Remove a pin, so that each mount and connection runs its own `plugin_version` again."""
    kind = parse_plugin_type(request)
    return await _change_pin(engine, kind, request.get("name"), lambda before: replace(before, pinned_version=""))


async def _change_pin(
    engine: "SystemEngine", kind: str, name: str, change: Callable[[Registration], Registration]
) -> Response:
    """Store a changed pin and restart the plugin, so that mounts run the version that they report."""
    plugins = engine.components.plugins
    before = plugins.external.get(kind, name) or Registration()
    if (after := change(before)) != before:
        if version := after.pinned_version:  # a version that does not start would stop every mount at once
            await plugins.external.inspect(after.versions[version].to_binary(kind, name, version))
        await plugins.external.update(kind, name, change)
        await plugins.restart_external(kind, name)
    return Response()


PATHS = (
    Path("plugins/pins", read=list_pins, help="List the pinned plugin versions."),
    Path(
        "plugins/pins/{type}/{name}",
        fields={**PLUGIN_FIELDS, "version": Text("A registered version of the plugin.")},
        read=read_pin,
        update=write_pin,
        delete=delete_pin,
        help="Pin the version that all mounts of a plugin run.",
    ),
)
