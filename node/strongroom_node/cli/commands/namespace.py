"""The `namespace` commands: create, change, list, lock, limit and delete namespaces."""

import re
from functools import partial
from typing import Final

from strongroom_client.request import Query, clean_path
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.data import fetch_and_print_keys
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.http_flags import build_client_settings
from strongroom_node.cli.output import print_secret, print_value, print_warnings

METADATA: Final = Flag("custom-metadata", "Metadata as key=value. May be repeated.", kind="key=value")

_NO_NAMESPACE_SEAL: Final = "A namespace cannot have its own seal; use `namespace lock` to block access to it."
_SEAL_FLAGS: Final = (
    Flag("key-shares", _NO_NAMESPACE_SEAL, aliases=("n",), compatibility="unsupported"),
    Flag("key-threshold", _NO_NAMESPACE_SEAL, aliases=("t",), compatibility="unsupported"),
    Flag("pgp-keys", _NO_NAMESPACE_SEAL, compatibility="unsupported"),
    Flag("seal", _NO_NAMESPACE_SEAL, compatibility="unsupported"),
)
_USAGE_FIELDS: Final = ("bytes", "leases", "mounts", "namespaces")
_BYTE_UNITS: Final = {"": 1, "kb": 10**3, "mb": 10**6, "gb": 10**9, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30}
_LIMIT_FLAGS: Final = (
    Flag("max-bytes", "Maximum storage size, excluding tokens and leases, such as 100MiB."),
    Flag("max-leases", "Maximum number of leases and service tokens."),
    Flag("max-mounts", "Maximum number of secrets engines and auth methods."),
    Flag("max-namespaces", "Maximum number of descendant namespaces."),
    Flag("rate", "Maximum requests per second on each node, across all clients."),
)


def _enter_namespace(context: Context, path: str) -> Context:
    """Return a context whose namespace header selects the descendant at `path`.

    `path` is not prepended to the URL, because the request would then reach a secrets engine if `path` is a mount path.
    """
    if not path:
        return context
    current_namespace = build_client_settings(context.flags, context.environment).namespace.strip("/")
    namespace = path if current_namespace in {"", "root"} else f"{current_namespace}/{path}"
    return context._replace(flags=context.flags.override("namespace", namespace))


def enter_parent_namespace(context: Context) -> tuple[Context, str]:
    """Split the namespace path in the argument: return a context for its parent, and its last segment."""
    parent, _, name = clean_path(context.arguments[0]).rpartition("/")
    if not name:
        raise UsageFailed("PATH must be the name of a namespace, such as team or team/staging")
    return _enter_namespace(context, parent), name


def _create_namespace(context: Context) -> int:
    context, name = enter_parent_namespace(context)
    body = {"custom_metadata": context.flags.get_pairs("custom-metadata")}
    response = context.call("Error creating namespace", "PUT", f"sys/namespaces/{name}", body)
    secret = response.envelope()
    if secret is None or secret.data is None:
        secret = context.call("Error reading namespace", "GET", f"sys/namespaces/{name}").envelope()
    return print_secret(context, secret)


def _patch_namespace(context: Context) -> int:
    context, name = enter_parent_namespace(context)
    metadata: dict[str, str | None] = {**context.flags.get_pairs("custom-metadata")}
    metadata.update(dict.fromkeys(context.flags.get_list("remove-custom-metadata")))
    response = context.call(
        "Error patching namespace", "PATCH", f"sys/namespaces/{name}", {"custom_metadata": metadata}
    )
    return print_secret(context, response.envelope())


def _delete_namespace(context: Context) -> int:
    path = clean_path(context.arguments[0]) + "/"
    context, name = enter_parent_namespace(context)
    query: Query = {"force": "true"} if context.flags.get_bool("force") else {}
    url = f"sys/namespaces/{name}/"
    secret = context.call("Error deleting namespace", "DELETE", url, query=query, not_found_ok=True).envelope()
    if secret is not None and secret.warnings:
        print_warnings(context, secret.warnings)
        if not secret.data:  # it does not exist
            return OK
    if secret is not None and secret.data and (deletion_status := _describe_pending_deletion(context, url)):
        context.streams.print_line(f"Deletion of the namespace {path} has started, and continues{deletion_status}.")
    else:
        context.streams.print_line(f"Success! Namespace deleted at: {path}")
    return OK


def _describe_pending_deletion(context: Context, url: str) -> str:
    """Return the message suffix that describes a deletion in progress, or "" if the deletion is complete."""
    try:
        data = context.call("Error reading namespace", "GET", url, not_found_ok=True).data()
    except CommandFailed:  # the token may delete, but not read
        return " in the background"
    if data.get("leases_left"):
        return f" until its leases are revoked; {data['leases_left']:,} are left"
    return " in the background" if data else ""


def _print_namespaces(context: Context, verb: str) -> int:
    """Print the result of a `list` or a `scan`."""
    query: dict[str, str | list[str]] = {verb: "true"}
    if context.format != "table" or context.flags.get_bool("detailed"):
        return fetch_and_print_keys(context, "sys/namespaces", query)
    response = context.call("Error listing namespaces", "GET", "sys/namespaces", query=query, not_found_ok=True)
    keys = response.data().get("keys")
    if not isinstance(keys, list) or not keys:
        context.streams.print_stderr("No namespaces found")
        return SERVER_ERROR
    context.streams.print_line("\n".join(["Keys", "----", *(str(key) for key in keys)]))
    return OK


def _print_usage(context: Context) -> int:
    error_prefix = "Error reading usage"
    context = _enter_namespace(context, clean_path("".join(context.arguments)))
    own_usage = context.call(error_prefix, "GET", "sys/usage/namespace").data()
    listing = context.call(error_prefix, "GET", "sys/usage/namespace", query={"list": "true"}, not_found_ok=True)
    children = listing.data().get("key_info") or {}
    if context.format != "table":
        return print_value(context, {**own_usage, "children": children})
    rows = [
        [
            name,
            *(_format_usage(usage, key) for key in _USAGE_FIELDS),
            f"{usage['rate']:,}/s" if usage["rate"] else "none",
        ]
        for name, usage in (*children.items(), ("(total)", own_usage))
    ]
    context.streams.print_table(("Namespace", *map(str.capitalize, _USAGE_FIELDS), "Rate Limit"), rows)
    return OK


def _format_usage(usage: dict[str, int], key: str) -> str:
    limit = usage[f"max_{key}"]
    return f"{usage[key]:,} of {limit:,}" if limit else f"{usage[key]:,}"


def _set_limits(context: Context) -> int:
    context, name = enter_parent_namespace(context)
    url = f"sys/quotas/namespace/{name}"
    limits = {
        flag.name.replace("-", "_"): _parse_limit(flag.name, text)
        for flag in _LIMIT_FLAGS
        if (text := context.flags.get_string(flag.name))
    }
    if not limits:
        raise UsageFailed("Specify at least one limit, such as -max-leases=1000. `namespace usage` shows the limits")
    context.call("Error setting limits", "PUT", url, limits)
    return print_secret(context, context.call("Error reading limits", "GET", url).envelope())


def _parse_limit(name: str, text: str) -> int:
    units = _BYTE_UNITS if name == "max-bytes" else {"": 1}
    match = re.fullmatch(r"([0-9]{1,15}) ?([A-Za-z]*)", text)
    if match is None or match[2].lower() not in units:
        example = "100MiB" if name == "max-bytes" else "100"
        raise UsageFailed(f"-{name} must be an integer such as {example}, or 0 for no limit")
    return int(match[1]) * units[match[2].lower()]


def _lookup_namespace(context: Context) -> int:
    context, name = enter_parent_namespace(context)
    secret = context.call("Error looking up namespace", "GET", f"sys/namespaces/{name}", not_found_ok=True).envelope()
    if secret is None or secret.data is None:
        raise CommandFailed("Namespace not found")
    return print_secret(context, secret)


def _lock_namespace(context: Context) -> int:
    return _call_api_lock(context, "lock", {})


def _unlock_namespace(context: Context) -> int:
    key = context.flags.get_string("unlock-key")
    return _call_api_lock(context, "unlock", {"unlock_key": key} if key else {})


def _call_api_lock(context: Context, verb: str, body: dict[str, str]) -> int:
    path = f"sys/namespaces/api-lock/{verb}"
    if context.arguments:
        path += f"/{clean_path(context.arguments[0])}"
    secret = context.call(f"Error {verb}ing namespace", "PUT", path, body).envelope()
    if secret is None:
        return OK
    return print_secret(context, secret) if context.format == "table" else print_value(context, secret.to_dict())


CREATE: Final = Command(
    "[options] PATH",
    """Creates a child of the current namespace (-namespace).

    $ vault namespace create team
    $ vault namespace create team/staging""",
    _create_namespace,
    flags=(*OUTPUT, METADATA, *_SEAL_FLAGS),
    arguments_min=1,
    arguments_max=1,
)
PATCH: Final = CREATE._replace(
    help="Changes the custom metadata of a namespace.",
    run=_patch_namespace,
    flags=(*OUTPUT, METADATA, Flag("remove-custom-metadata", "A key to remove. May be repeated.", kind="strings")),
)
DELETE: Final = Command(
    "[options] PATH",
    """Deletes a namespace that has no children, and revokes its tokens and leases. Within the server's
undo_window, "trash restore" restores it, and "trash erase NAME" erases it permanently.""",
    _delete_namespace,
    flags=(Flag("force", "Abandon the leases that cannot be revoked. Needs sudo.", kind="bool"),),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("namespaces",),
)
LIST: Final = Command(
    "[options]",
    "Lists the children of the current namespace (-namespace).",
    partial(_print_namespaces, verb="list"),
    flags=(FORMAT, Flag("detailed", "Print detailed information.", kind="bool", variable="DETAILED")),
)
SCAN: Final = LIST._replace(
    help="Lists all descendants of the current namespace (-namespace).", run=partial(_print_namespaces, verb="scan")
)
USAGE: Final = Command(
    "[options] [PATH]",
    """Shows the usage and the limits of each child of a namespace, and of the namespace with all its descendants.

    $ vault namespace usage""",
    _print_usage,
    flags=(FORMAT,),
    arguments_max=1,
)
LIMIT: Final = Command(
    "[options] PATH",
    """Sets limits for a namespace together with its descendants. 0 removes a limit; omitted limits are kept.

    $ vault namespace limit -max-bytes=100MiB -max-leases=10000 team""",
    _set_limits,
    flags=(*OUTPUT, *_LIMIT_FLAGS),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("namespaces",),
)
LOOKUP: Final = Command(
    "[options] PATH",
    "Describes a namespace.",
    _lookup_namespace,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("namespaces",),
)
LOCK: Final = Command(
    "[options] [PATH]",
    "Locks the API of a namespace and its descendants, and prints the unlock key.",
    _lock_namespace,
    flags=(FORMAT,),
    arguments_max=1,
    argument_completions=("namespaces",),
)
UNLOCK: Final = LOCK._replace(
    help="Unlocks the API of a namespace, with -unlock-key or with sudo.", run=_unlock_namespace
)
