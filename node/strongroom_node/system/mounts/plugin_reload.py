"""`sys/plugins/reload`: restart external plugins, and recreate the engines of built-in ones."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.external import KINDS
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.mounts.plugins import PLUGIN_FIELDS, parse_plugin_type

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def _uses_plugin(mount: Mount, kind: str, name: str) -> bool:
    if kind == "database":
        return mount.type == "database"
    return mount.plugin_kind == kind and name in {mount.type, mount.legacy_type}


async def _reload_by_name(components: Components, kinds: Iterable[str], name: str) -> list[str]:
    """Restart an external plugin in all namespaces, and recreate the root namespace's engines of that type.

    Return Vault's warning if the name is unknown. A known plugin that is not running causes no warning, because it is
    started when it is next used.
    """
    is_known = False
    for kind in kinds:
        instance_count = await components.plugins.restart_external_plugin(kind, name)
        paths: list[str] = []
        if kind != "database" or components.plugins.has_builtin(kind, name):
            paths = [path for path, mount in components.mounts.all().items() if _uses_plugin(mount, kind, name)]
            components.router.close_engines(paths)
        if instance_count or paths or name in components.plugins.list_names(kind):
            is_known = True
    return [] if is_known else ["no plugins were reloaded"]


async def reload_backends(engine: SystemEngine, request: Request) -> Response:
    """Reload the mounts in the field `mounts`, and the plugins of every kind that are named by the field `plugin`."""
    components = engine.components
    if not request.get("plugin") and not request.get("mounts"):
        raise BadRequest("plugin or mounts must be provided")
    mounts = []
    for path in request.get("mounts") or ():
        mount = components.mounts.get(f"{path.strip('/')}/")
        if mount is None:
            raise BadRequest(f'cannot fetch mount entry on "{path}"')
        mounts.append(mount)
    if mounts:
        accessors = {mount.accessor for mount in mounts}
        await components.plugins.external.host.reload(lambda instance: instance.owner in accessors)
        components.router.close_engines([mount.path for mount in mounts])
    warnings = await _reload_by_name(components, KINDS, request.get("plugin")) if request.get("plugin") else []
    return Response(data={"reload_id": request.id}, warnings=warnings)


async def reload_plugin(engine: SystemEngine, request: Request) -> Response:
    """Reload one plugin, and warn if there is no such plugin."""
    warnings = await _reload_by_name(engine.components, [parse_plugin_type(request)], request.get("name"))
    return Response(data={"reload_id": request.id}, warnings=warnings)


_SCOPE = Text("Every reload is global, because only the active node runs plugins.")

PATHS = (
    Path(
        "plugins/reload/backend",
        fields={"plugin": Text("Name of the plugin."), "mounts": StringList("Mounts to reload."), "scope": _SCOPE},
        update=reload_backends,
        sudo=True,
        help="Restart a plugin, or the plugins of some mounts.",
    ),
    Path(
        "plugins/reload/{type}/{name}",
        fields={**PLUGIN_FIELDS, "scope": _SCOPE},
        update=reload_plugin,
        help="Restart a plugin.",
    ),
)
