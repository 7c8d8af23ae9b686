"""`sys/plugins/pins`: the version of a plugin that all its mounts and connections run."""

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from strongroom_node.core.mounts.external import KINDS, ExternalCatalog, PluginRegistration, normalize_version
from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.mounts.plugin_consumers import list_plugin_consumers
from strongroom_node.system.mounts.plugins import PLUGIN_FIELDS, parse_plugin_type

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WARNING_PATHS_MAX: Final = 10
"""Maximum number of mounts and connections that one warning lists."""


async def list_pins(engine: SystemEngine, _request: Request) -> Response:
    """List the pinned versions of all plugins."""
    pins = [
        {"name": name, "type": kind, "version": registration.pinned_version}
        for kind in KINDS
        for name, registration in engine.components.plugins.external.load_all(kind).items()
        if registration.pinned_version
    ]
    return Response(data={"pinned_versions": pins})


async def read_pin(engine: SystemEngine, request: Request) -> Response:
    """Return a plugin's pinned version."""
    kind = parse_plugin_type(request)
    registration = engine.components.plugins.external.get(kind, request.get("name"))
    if registration is None or not registration.pinned_version:
        raise NotFound(format_multierror("no pinned version for this plugin"))
    return Response(data={"name": request.get("name"), "type": kind, "version": registration.pinned_version})


async def write_pin(engine: SystemEngine, request: Request) -> Response:
    """Pin a registered version."""
    kind = parse_plugin_type(request)
    name = request.get("name")
    version = normalize_version(request.get("version", ""))
    if not version:
        raise BadRequest("missing plugin version")

    def apply_pin(before: PluginRegistration) -> PluginRegistration:
        if version not in before.versions:
            raise BadRequest(
                f'plugin not found in the catalog; {kind} plugin "{name[:128]}" version {version} does not exist'
            )
        return replace(before, pinned_version=version)

    plugins = engine.components.plugins
    before = plugins.external.get(kind, name) or PluginRegistration()
    if apply_pin(before) != before:
        # Test-run the version first, because pinning one that cannot start would stop all of the plugin's mounts.
        await plugins.external.inspect(before.versions[version].to_binary(kind, name, version))
        await plugins.external.update(kind, name, apply_pin)
        await plugins.restart_external_plugin(kind, name)
    return Response()


async def delete_pin(engine: SystemEngine, request: Request) -> Response:
    """Remove a pin, so that each mount and connection runs its own `plugin_version` again.

    As in Vault, this succeeds even if a mount's own version cannot start. Such mounts are not restarted, and a
    warning lists them.
    """
    plugins = engine.components.plugins
    kind = parse_plugin_type(request)
    name = request.get("name")
    registration = plugins.external.get(kind, name)
    if registration is None or not registration.pinned_version:
        return Response()
    consumers = await list_plugin_consumers(engine, kind, name, registration.allowed_namespaces)
    response = Response()
    unstartable_accessors: set[str] = set()
    for version in sorted(consumers.keys() - {registration.pinned_version}):
        if reason := await _find_start_error(plugins.external, registration, kind, name, version):
            unstartable_accessors.update(consumer.accessor for consumer in consumers[version])
            paths = [consumer.path for consumer in consumers[version]]
            path_list = ", ".join(paths[:WARNING_PATHS_MAX]) + (" and others" if len(paths) > WARNING_PATHS_MAX else "")
            response.warn(
                f'plugin_version "{version}" of {path_list} cannot run: {reason}. '
                "Their next start will fail: change their plugin_version, or pin a version again"
            )
    await plugins.external.update(kind, name, lambda before: replace(before, pinned_version=""))
    await plugins.restart_external_plugin(kind, name, except_accessors=unstartable_accessors)
    return response


async def _find_start_error(
    catalog: ExternalCatalog, registration: PluginRegistration, kind: str, name: str, version: str
) -> str:
    """Return why a version cannot run, or "" if it starts."""
    if version not in registration.versions:
        return "it is not in the catalog"
    try:
        await catalog.inspect(registration.versions[version].to_binary(kind, name, version))
    except BadRequest as error:
        return "; ".join(error.messages)
    return ""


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
