"""`plugin list`, `info`, `register`, `deregister`, `reload` and `reload-status`."""

from typing import Any, Final

from strongroom_client.response import Body, order_keys
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_map, print_map_field, print_response_warnings, print_value

DETAIL_KEYS: Final = ("type", "name", "version", "builtin", "deprecation_status")
INFO_KEYS: Final = (
    "allowed_namespaces",
    "args",
    "builtin",
    "command",
    "deprecation_status",
    "name",
    "oci_image",
    "package",
    "runtime",
    "sha256",
    "version",
)
TYPES: Final = ("auth", "database", "secret")


def _parse_plugin_type(context: Context) -> str:
    kind = context.arguments[0].strip().lower() if context.arguments else ""
    if kind not in TYPES:
        raise CommandFailed(f'"{kind}" is not a supported plugin type')
    return kind


def _list_plugins(context: Context) -> int:
    kind = _parse_plugin_type(context) if context.arguments else ""
    data = context.call("Error listing available plugins", "GET", "sys/plugins/catalog").data()
    details = [item for item in data.get("detailed") or [] if isinstance(item, dict)]
    details = [item for item in details if not kind or item.get("type") == kind]
    if context.format != "table":
        names: Body = {key: data[key] for key in TYPES if key in data and (not kind or key == kind)}
        return print_value(context, names | {"details": [order_keys(item, DETAIL_KEYS) for item in details]})
    details.sort(key=lambda item: (str(item.get("type")), str(item.get("name"))))
    if not details:
        context.streams.print_stderr("No plugins found")
        return SERVER_ERROR
    if context.flags.get_bool("detailed"):
        details = [item | {"container": format_go_value(bool(item.get("oci_image")))} for item in details]
        keys, header = (
            ["name", "type", "version", "container", "deprecation_status"],
            ["Name", "Type", "Version", "Container", "Deprecation Status"],
        )
    elif kind:
        keys, header = ["name", "version"], ["Name", "Version"]
    else:
        keys, header = ["name", "type", "version"], ["Name", "Type", "Version"]
    context.streams.print_table(header, [[format_go_value(item.get(key) or "") for key in keys] for item in details])
    return OK


def _show_plugin(context: Context) -> int:
    kind = _parse_plugin_type(context)
    name = context.arguments[1].strip()
    query: dict[str, str | list[str]] = {}
    if context.flags.get_string("version"):
        query["version"] = context.flags.get_string("version")
    path = f"sys/plugins/catalog/{kind}/{name}"
    data = context.call(f"Error reading plugin named {name}", "GET", path, query=query).data()
    data = {"deprecation_status": "", "oci_image": "", "runtime": "", **data}
    if context.format == "table":
        data["args"] = data.get("args") or []
    data = {key: data[key] for key in INFO_KEYS if key in data}
    return print_map_field(context, data) if context.flags.get_string("field") else print_map(context, data)


def _register_plugin(context: Context) -> int:
    flags = context.flags
    name = context.arguments[-1].strip()
    path = f"{_parse_plugin_type(context)}/{name}" if len(context.arguments) > 1 else name
    body: dict[str, Any] = {
        "command": flags.get_string("command") or name,
        "sha256": flags.get_string("sha256"),
    }
    for flag, key in (("args", "args"), ("env", "env")):
        if flags.get_list(flag):
            body[key] = flags.get_list(flag)
    body |= {name: flags.get_string(name) for name in ("version", "oci_image", "runtime") if flags.get_string(name)}
    if flags.get_bool("download"):
        body["download"] = True
    if flags.is_provided("allowed-namespaces"):
        body["allowed_namespaces"] = [pattern for pattern in flags.get_list("allowed-namespaces") if pattern]
    response = context.call(f"Error registering plugin {name}", "PUT", f"sys/plugins/catalog/{path}", body)
    print_response_warnings(context, response)
    context.streams.print_line(f"Success! Registered plugin: {name}")
    return OK


def _deregister_plugin(context: Context) -> int:
    kind = _parse_plugin_type(context)
    name = context.arguments[1].strip()
    query: dict[str, str | list[str]] = {"version": context.flags.get_string("version")}
    path = f"sys/plugins/catalog/{kind}/{name}"
    context.call(f"Error deregistering plugin named {name}", "DELETE", path, query=query)
    context.streams.print_line(f"Success! Deregistered plugin (if it was registered): {name}")
    return OK


def _reload_plugins(context: Context) -> int:
    flags = context.flags
    plugin = flags.get_string("plugin")
    mounts = flags.get_list("mounts")
    scope = flags.get_string("scope")
    if not plugin and not mounts:
        raise UsageFailed(f"Not enough arguments (expected 1, got {len(context.arguments)})")
    if plugin and mounts:
        raise UsageFailed("Only one of -plugin and -mounts may be given")
    if scope not in {"", "global"}:
        raise UsageFailed(f"Invalid reload scope: {scope}")
    kind = flags.get_string("type")
    if kind and mounts:
        raise UsageFailed("Cannot specify -type with -mounts")
    if kind and kind not in TYPES:
        raise UsageFailed(f'"{kind}" is not a supported plugin type')
    path = f"sys/plugins/reload/{kind}/{plugin}" if kind else "sys/plugins/reload/backend"
    body: Body = {"scope": scope} if kind else {"plugin": plugin, "mounts": mounts or None, "scope": scope}
    response = context.call("Error reloading plugin/mounts", "PUT", path, body)
    print_response_warnings(context, response)
    subject = f"plugin: {plugin}" if plugin else f"mounts: {format_go_value(mounts)}"
    reload_id = response.data().get("reload_id")
    if scope and reload_id:
        context.streams.print_line(f"Success! Reloading {subject}, reload_id: {reload_id}")
    else:
        context.streams.print_line(f"Success! Reloaded {subject}")
    return OK


def _show_reload_status(context: Context) -> int:
    query: dict[str, str | list[str]] = {"reload_id": context.arguments[0].strip()}
    path = "sys/plugins/reload/backend/status"
    data = context.call("Error retrieving plugin reload status", "GET", path, query=query).data()
    results = data.get("results")
    rows = []
    for name, result in sorted((results if isinstance(results, dict) else {}).items()):
        error = format_go_value(result.get("error") or "")
        rows.append([format_go_value(result.get("timestamp", "")), name, format_go_value(not error), error])
    context.streams.print_table(("Time", "Participant", "Success", "Message"), rows)
    return OK


VERSION: Final = Flag("version", "The plugin's version.")
LIST: Final = Command(
    "[options] [TYPE]",
    "Lists the plugins in the catalog, optionally of one type: auth, database or secret.",
    _list_plugins,
    flags=(
        FORMAT,
        Flag("detailed", "Also show the container and deprecation status.", kind="bool", variable="DETAILED"),
    ),
    arguments_max=1,
    argument_completions=("plugin-types",),
)
INFO: Final = Command(
    "[options] TYPE NAME",
    """Describes a plugin in the catalog.

    $ vault plugin info auth userpass""",
    _show_plugin,
    flags=(*OUTPUT, VERSION),
    arguments_min=2,
    arguments_max=2,
    argument_completions=("plugin-types", "plugins"),
)
REGISTER: Final = Command(
    "[options] [TYPE] NAME",
    """Adds a binary in the server's plugin_directory to the catalog.

    $ vault plugin register -sha256=d3f0a8b... -version=v1.2.0 secret artifactory""",
    _register_plugin,
    flags=(
        Flag(
            "allowed-namespaces",
            "A namespace that may use the plugin; * is a wildcard. May be repeated.",
            kind="strings",
        ),
        Flag("args", "An argument for the plugin. May be repeated.", kind="strings"),
        Flag("command", "Executable in the plugin directory; defaults to the plugin's name."),
        Flag("download", "Have the server download the plugin.", kind="bool"),
        Flag("oci", "Plugins are not downloaded as images.", kind="bool", compatibility="unsupported"),
        Flag("oci_image", "The container image that runs the plugin."),
        Flag("runtime", "The plugin runtime for -oci_image."),
        Flag("env", "A KEY=value variable for the plugin. May be repeated.", kind="strings"),
        Flag("sha256", "The SHA-256 checksum of the plugin binary."),
        VERSION,
    ),
    arguments_min=1,
    arguments_max=2,
    argument_completions=("plugin-types", "plugins"),
)
DEREGISTER: Final = Command(
    "[options] TYPE NAME",
    "Removes a plugin from the catalog.",
    _deregister_plugin,
    flags=(VERSION,),
    arguments_min=2,
    arguments_max=2,
    argument_completions=("plugin-types", "plugins"),
)
RELOAD: Final = Command(
    "[options]",
    "Reloads a plugin by name, or the plugins of the given mounts.",
    _reload_plugins,
    flags=(
        Flag("mounts", "A mount's path. May be repeated.", kind="strings"),
        Flag("plugin", "The plugin's name."),
        Flag("scope", 'Set to "global" to reload the plugin on every node of the cluster.', choices=("global",)),
        Flag("type", "The type of the plugin that -plugin names; all types if omitted.", choices=TYPES),
    ),
)
RELOAD_STATUS: Final = Command(
    "RELOAD_ID",
    "Shows the status of a global plugin reload.",
    _show_reload_status,
    arguments_min=1,
    arguments_max=1,
)
