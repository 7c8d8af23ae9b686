"""`sys/plugins/*`: the catalog of mountable types, all of them built in."""

from typing import TYPE_CHECKING, Any

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.mount import RUNNING_VERSION
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

KINDS = ("auth", "database", "secret")


async def read_catalog(engine: "SystemEngine", _request: Request) -> Response:
    """Return the plugin catalog, by type and as a detailed list."""
    data: dict[str, Any] = {kind: engine.components.plugins.list_names(kind) for kind in KINDS}
    data["detailed"] = [
        {"builtin": True, "deprecation_status": "supported", "name": name, "type": kind, "version": RUNNING_VERSION}
        for kind in KINDS
        for name in data[kind]
    ]
    return Response(data=data)


async def list_plugins(engine: "SystemEngine", request: Request) -> Response | None:
    """List the plugins of one type."""
    return listing(engine.components.plugins.list_names(_parse_plugin_type(request)))


def _parse_plugin_type(request: Request) -> str:
    kind: str = request.get("type")
    if kind not in KINDS:
        raise BadRequest(f'"{kind[:64]}" is not a supported plugin type')
    return kind


async def read_plugin(engine: "SystemEngine", request: Request) -> Response | None:
    """Return a plugin's catalog entry."""
    name = request.get("name")
    if name not in engine.components.plugins.list_names(_parse_plugin_type(request)):
        return None
    return Response(
        data={
            "args": [],
            "builtin": True,
            "command": "",
            "deprecation_status": "supported",
            "name": name,
            "sha256": "",
            "version": RUNNING_VERSION,
        }
    )


async def reject_catalog_change(_engine: "SystemEngine", _request: Request) -> None:
    """Reject changes to the catalog. Engines are installed as Python packages, not as external plugins."""
    raise BadRequest("external plugin binaries are not supported; engines are installed as Python packages")


async def reload_engines(engine: "SystemEngine", request: Request) -> Response:
    """Validate the request, then drop the router's cached engines so that they are recreated."""
    if not request.get("plugin") and not request.get("mounts"):
        raise BadRequest("plugin or mounts must be provided")
    mount_table = engine.components.mounts.all()
    for path in request.get("mounts") or ():
        if f"{path.strip('/')}/" not in mount_table:
            raise BadRequest(f'cannot fetch mount entry on "{path}"')
    engine.components.router.close_engines()
    return Response(data={"reload_id": request.id})


async def reload_plugin(engine: "SystemEngine", request: Request) -> Response:
    """Recreate the engines of one plugin, and warn if there is no such plugin."""
    response = Response(data={"reload_id": request.id})
    if request.get("name") in engine.components.plugins.list_names(_parse_plugin_type(request)):
        engine.components.router.close_engines()
    else:
        response.warn("no plugins were reloaded")
    return response


_TYPED = {"type": Text("Kind of plugin."), "name": Text("Name of the plugin.")}

PATHS = (
    Path("plugins/catalog", read=read_catalog, in_namespaces=True, help="List the plugins in the catalog."),
    Path(
        "plugins/catalog/{type}",
        fields=_TYPED,
        list=list_plugins,
        in_namespaces=True,
        sudo=True,
        help="List the plugins of a kind.",
    ),
    Path(
        "plugins/catalog/{type}/{name}",
        fields={**_TYPED, "command": Text("Command to run."), "sha256": Text("Hash of the binary.")},
        read=read_plugin,
        in_namespaces=True,
        update=reject_catalog_change,
        delete=reject_catalog_change,
        sudo=True,
        help="Read a plugin.",
    ),
    Path(
        "plugins/reload/backend",
        fields={
            "plugin": Text("Name of the plugin."),
            "mounts": StringList("Mounts to reload."),
            "scope": Text("Scope."),
        },
        update=reload_engines,
        sudo=True,
        help="Recreate the engines of a plugin.",
    ),
    Path(
        "plugins/reload/{type}/{name}",
        fields={**_TYPED, "scope": Text("Scope.")},
        update=reload_plugin,
        help="Recreate the engines of a plugin.",
    ),
)
