"""`sys/plugins/catalog`: the built-in types, and the registration of external plugins."""

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_client.common.paths import is_file
from strongroom_node.core.mounts.external import (
    KINDS,
    ExternalCatalog,
    PluginRegistration,
    is_builtin_version,
    is_valid_name,
    normalize_version,
    rank_version,
)
from strongroom_node.core.mounts.plugins import PluginCatalog
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import BadRequest, RequestError, RootNamespaceOnly
from strongroom_node.sdk.fields import Field, FieldInvalid, Ignored, StringList, Text, Unsupported
from strongroom_node.sdk.internal.list_fields import SpaceSeparatedText
from strongroom_node.sdk.mount import RUNNING_VERSION
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_SHA256: Final = re.compile(r"[0-9a-f]{64}")
_BUILTIN: Final = {"builtin": True, "deprecation_status": "supported", "version": RUNNING_VERSION}
_NO_CONTAINERS: Final = "plugins do not run in containers; place the binary in plugin_directory"


class _ArgumentList(StringList):
    """Arguments or environment variables of a process. A single string is one item, even if it has commas."""

    __slots__ = ()
    is_comma_separated = False

    def coerce(self, value: Any) -> Any:
        items = StringList.coerce(self, [value] if isinstance(value, str) and value else value)
        if any("\0" in item for item in items):
            raise FieldInvalid("must not contain a null character")
        return items


def parse_plugin_type(request: Request) -> str:
    """Return the kind of plugin that the URL names. Raises BadRequest."""
    kind: str = request.get("type")
    if kind not in KINDS:
        raise BadRequest(f'"{kind[:64]}" is not a supported plugin type')
    return kind


def _describe_in_process_plugin(plugins: PluginCatalog, kind: str, name: str) -> dict[str, Any]:
    """Describe a plugin that is built in or comes from a Python package. A package's plugin is unversioned."""
    package = plugins.find_package(kind, name)
    return _BUILTIN if package is None else {"builtin": False, "package": package, "sha256": "", "version": ""}


async def read_catalog(engine: SystemEngine, _request: Request) -> Response:
    """Return the plugin catalog, by type and as a detailed list."""
    await import_in_thread("strongroom_node.engines.database.plugins.registry")
    plugins = engine.components.plugins
    detailed: list[dict[str, Any]] = []
    for kind in KINDS:
        registrations = plugins.external.load_all(kind)
        for name in plugins.list_names(kind):
            versions = registrations.get(name, PluginRegistration()).versions
            if "" not in versions and plugins.has_builtin(kind, name):
                detailed.append({**_describe_in_process_plugin(plugins, kind, name), "name": name, "type": kind})
            detailed += [
                {"builtin": False, "name": name, "sha256": versions[version].sha256, "type": kind, "version": version}
                for version in sorted(versions, key=rank_version)
            ]
    return Response(data={**{kind: plugins.list_names(kind) for kind in KINDS}, "detailed": detailed})


async def list_plugins(engine: SystemEngine, request: Request) -> Response | None:
    """List the plugins of one type."""
    return listing(engine.components.plugins.list_names(parse_plugin_type(request)))


async def read_plugin(engine: SystemEngine, request: Request) -> Response | None:
    """Return a plugin's catalog entry. It never includes `env`, and includes `args` only in the root namespace."""
    plugins = engine.components.plugins
    kind = parse_plugin_type(request)
    name = request.get("name")
    registration = plugins.external.get(kind, name)
    if registration is not None:
        version = normalize_version(request.get("version", ""))
        if (executable := registration.versions.get(version)) is not None:
            data = {"args": [], "builtin": False, "command": executable.command, "name": name}
            if engine.components.namespace.is_root:
                data["args"] = list(executable.args)
                if registration.allowed_namespaces:
                    data["allowed_namespaces"] = list(registration.allowed_namespaces)
            return Response(data={**data, "sha256": executable.sha256, "version": version})
        if version and not is_builtin_version(version):
            return None
    if not plugins.has_builtin(kind, name):
        return None
    description = _describe_in_process_plugin(plugins, kind, name)
    return Response(data={**description, "args": [], "command": "", "name": name, "sha256": ""})


def _require_root_namespace(engine: SystemEngine) -> None:
    if not engine.components.namespace.is_root:
        raise RootNamespaceOnly


def _parse_binary(request: Request, kind: str) -> PluginBinary:
    """Return the binary that a registration describes. Raises BadRequest."""
    if not is_valid_name(request.get("name")):
        raise BadRequest("a plugin name must consist of at most 128 letters, digits and the characters _ . @ + -")
    version = normalize_version(request.get("version", ""))
    if is_builtin_version(version):
        raise BadRequest(f"version \"{version}\" is not allowed because 'builtin' is a reserved metadata identifier")
    sha256 = (request.get("sha256") or request.get("sha_256") or "").lower()
    if not _SHA256.fullmatch(sha256):
        raise BadRequest("sha256 must be the SHA-256 of the plugin's binary, as 64 hexadecimal digits")
    command, *inline_args = request.get("command", "").split() or [""]
    if not command:
        raise BadRequest("must provide at least one of command or oci_image")
    if inline_args and request.get("args"):
        raise BadRequest("must not specify args in command and args field")
    command = command.removeprefix("./")
    if "/" in command or command in {"", ".", ".."} or "\0" in request.get("command"):
        raise BadRequest("command must be the name of a file directly in plugin_directory")
    env = tuple(request.get("env") or ())
    if not all(variable.find("=") > 0 for variable in env):
        raise BadRequest("each item of env must have the form KEY=value")
    args = tuple(inline_args or request.get("args") or ())
    return PluginBinary(
        name=request.get("name"), kind=kind, command=command, sha256=sha256, args=args, env=env, version=version
    )


async def _apply_reported_version(catalog: ExternalCatalog, binary: PluginBinary) -> tuple[PluginBinary, str]:
    """Start a plugin to query its version. Return the binary with that version, and a warning if the start fails.

    As in Vault, a plugin that does not run can be registered, because its file may be replaced afterwards.
    """
    try:
        reported_version = normalize_version(await catalog.inspect(binary))
    except BadRequest as error:
        return binary, f"the plugin is registered, but failed to start: {'; '.join(error.messages)}"
    if reported_version and binary.version and reported_version != binary.version:
        raise BadRequest(
            f"plugin version mismatch: {binary.name} reported version ({reported_version}) did not match "
            f"requested version ({binary.version})"
        )
    return replace(
        binary, version=binary.version or ("" if is_builtin_version(reported_version) else reported_version)
    ), ""


async def _detect_kind(catalog: ExternalCatalog, binary: PluginBinary) -> str:
    try:
        return (await catalog.host.inspect(binary)).kind
    except RequestError as error:
        raise BadRequest(f"cannot detect the plugin's type: {'; '.join(error.messages)}") from error


async def register_untyped_plugin(engine: SystemEngine, request: Request) -> Response | None:
    """Register an external plugin under the type in the body, or else the type that the plugin reports."""
    if request.get("name") in KINDS:
        raise BadRequest("missing plugin name")
    is_type_known = request.get("type") not in {None, "", "0", "unknown"}  # Vault's Go client may send the zero value
    return await _register_plugin(engine, request, parse_plugin_type(request) if is_type_known else "")


async def _register_plugin(engine: SystemEngine, request: Request, kind: str) -> Response | None:
    """Add or replace one version of an external plugin. An empty `kind` is detected."""
    _require_root_namespace(engine)
    catalog = engine.components.plugins.external
    binary = _parse_binary(request, kind)
    directory = catalog.host.settings.directory
    if not directory:
        raise BadRequest("could not set plugin, plugin directory is not configured: set plugin_directory")
    try:
        has_file = await engine.system.run_blocking(is_file, f"{directory}/{binary.command}")
    except OSError as error:
        raise BadRequest(f'error while validating the command path "{binary.command}": {error.strerror}') from error
    if not has_file:
        raise BadRequest(f'error while validating the command path: plugin_directory has no file "{binary.command}"')
    binary = replace(binary, kind=kind or await _detect_kind(catalog, binary))
    binary, warning = await _apply_reported_version(catalog, binary)
    before = catalog.get(binary.kind, binary.name) or PluginRegistration()
    patterns = request.get("allowed_namespaces")
    allowed_namespaces = None if patterns is None else tuple(pattern.strip("/") for pattern in patterns)
    await catalog.register(binary, allowed_namespaces)
    previous_executable = before.versions.get(binary.version)
    is_binary_replaced = (
        previous_executable is not None
        and previous_executable.to_binary(binary.kind, binary.name, binary.version) != binary
    )
    may_revoke_namespace_access = allowed_namespaces is not None and not set(before.allowed_namespaces) <= set(
        allowed_namespaces
    )
    # A warning means that the new binary failed to start, which is a reason to keep the old process.
    if may_revoke_namespace_access or (is_binary_replaced and not warning):
        await engine.components.plugins.restart_external_plugin(binary.kind, binary.name)
    return Response(warnings=[warning]) if warning else None


async def register_or_deregister_plugin(engine: SystemEngine, request: Request) -> Response | None:
    """Register or deregister a plugin. One handler serves both, so that OpenAPI lists the fields for DELETE too."""
    if request.operation is Operation.DELETE:
        await deregister_plugin(engine, request)
        return None
    return await _register_plugin(engine, request, parse_plugin_type(request))


async def deregister_plugin(engine: SystemEngine, request: Request) -> None:
    """Remove one version of an external plugin. Its mounts keep their data and leases."""
    _require_root_namespace(engine)
    catalog = engine.components.plugins.external
    kind = parse_plugin_type(request)
    version = normalize_version(request.get("version", ""))

    def remove_version(before: PluginRegistration) -> PluginRegistration:
        if version and version == before.pinned_version:
            raise BadRequest("cannot delete a pinned version")
        versions = {
            other_version: executable
            for other_version, executable in before.versions.items()
            if other_version != version
        }
        return msgspec.structs.replace(before, versions=versions)

    if catalog.get(kind, request.get("name")) is not None:
        await catalog.update(kind, request.get("name"), remove_version)


PLUGIN_FIELDS: Final[dict[str, Field]] = {"type": Text("Type of the plugin."), "name": Text("Name of the plugin.")}
_REGISTRATION_FIELDS: Final[dict[str, Field]] = {
    "command": SpaceSeparatedText("Name of the binary in plugin_directory."),
    "sha256": Text("SHA-256 of the binary, in hexadecimal."),
    "sha_256": Text("Deprecated alias of sha256.", alias_of=("sha256",)),
    "version": Text("Semantic version of the plugin. Default: the version that it reports, if any."),
    "args": _ArgumentList("Arguments of the command."),
    "env": _ArgumentList("Environment variables of the plugin, as KEY=value.", secret=True),
    "allowed_namespaces": StringList(
        "Paths of the namespaces that may use any version of the plugin; * is a wildcard. Unchanged if omitted."
    ),
    "oci": Ignored("the binary must be in plugin_directory"),
    "oci_image": Unsupported(_NO_CONTAINERS),
    "runtime": Unsupported(_NO_CONTAINERS),
    "download": Unsupported("plugins are not downloaded; place the binary in plugin_directory"),
}

PATHS = (
    Path("plugins/catalog", read=read_catalog, in_namespaces=True, help="List the plugins in the catalog."),
    Path(
        "plugins/catalog/{type}",
        fields=PLUGIN_FIELDS,
        list=list_plugins,
        in_namespaces=True,
        sudo=True,
        help="List the plugins of a type.",
    ),
    Path(
        "plugins/catalog/{name}",
        fields={**PLUGIN_FIELDS, **_REGISTRATION_FIELDS},
        update=register_untyped_plugin,
        in_namespaces=True,
        sudo=True,
        help="Register a plugin, and detect its type.",
    ),
    Path(
        "plugins/catalog/{type}/{name}",
        fields={**PLUGIN_FIELDS, **_REGISTRATION_FIELDS},
        read=read_plugin,
        in_namespaces=True,
        update=register_or_deregister_plugin,
        delete=register_or_deregister_plugin,
        sudo=True,
        help="Read, register or deregister a plugin.",
    ),
)
