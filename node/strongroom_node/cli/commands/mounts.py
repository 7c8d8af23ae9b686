"""Flags, request bodies and output tables of the commands that manage mounts."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_client.common.durations import SECOND, format_duration
from strongroom_client.errors import ClientError
from strongroom_client.request import DryRun
from strongroom_client.response import Body
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_value

LEADING_CONFIG_KEYS: Final = ("default_lease_ttl", "max_lease_ttl", "force_no_cache")
MOUNT_FIELD_DEFAULTS: Final[Body] = {
    "uuid": "",
    "type": "",
    "description": "",
    "accessor": "",
    "config": {},
    "options": None,
    "local": False,
    "seal_wrap": False,
    "external_entropy_access": False,
    "plugin_version": "",
    "running_plugin_version": "",
    "running_sha256": "",
    "deprecation_status": "",
}
MOVE_POLL_INTERVAL_SECONDS: Final = 0.5
_REPEATABLE_FLAGS: Final = (
    ("audit-non-hmac-request-keys", "audit_non_hmac_request_keys", "A request key that audit devices do not HMAC."),
    ("audit-non-hmac-response-keys", "audit_non_hmac_response_keys", "A response key that audit devices do not HMAC."),
    ("passthrough-request-headers", "passthrough_request_headers", "A request header to pass through to the mount."),
    ("allowed-response-headers", "allowed_response_headers", "A response header the mount may set."),
)


def declare_tune_flags(noun: str) -> tuple[Flag, ...]:
    """Return the flags that `enable` and `tune` share."""
    return (
        *(Flag(name, f"{text} May be repeated.", kind="strings") for name, _, text in _REPEATABLE_FLAGS),
        Flag("default-lease-ttl", f"The default TTL of the {noun}'s leases.", kind="duration"),
        Flag("description", f"Description of the {noun}."),
        Flag(
            "listing-visibility",
            "Whether the mount appears in the UI's unauthenticated mount listing.",
            choices=("unauth", "hidden"),
        ),
        Flag("max-lease-ttl", f"The maximum TTL of the {noun}'s leases.", kind="duration"),
        Flag("options", "A key=value option of the mount. May be repeated.", kind="key=value"),
        Flag("plugin-version", "The version of the plugin to run."),
        Flag("version", f"The version of the {noun}.", kind="int"),
        Flag("allowed-managed-keys", "A managed key the mount may use. May be repeated.", kind="strings"),
        Flag("identity-token-key", "The key that signs plugin identity tokens; only Vault Enterprise uses it."),
        Flag("override-pinned-version", "Let -plugin-version override a pinned version.", kind="*bool"),
        Flag("trim-request-trailing-slashes", "Remove a trailing slash from the path of a write.", kind="*bool"),
    )


def declare_enable_flags(noun: str) -> tuple[Flag, ...]:
    """Return the flags that only `enable` has."""
    return (
        Flag("external-entropy-access", "Let the mount use an external source of entropy.", kind="bool"),
        Flag("force-no-cache", "Disable caching of the mount's data.", kind="bool"),
        Flag("local", "Mark the mount as local. DR replication still copies it.", kind="bool"),
        Flag("path", f"Mount path of the {noun}; defaults to its type."),
        Flag("plugin-name", 'The name of the plugin in the catalog, if the type is "plugin".', completion="plugins"),
        Flag("seal-wrap", "Enable seal wrapping of the mount's critical values.", kind="bool"),
    )


def build_mount_options(context: Context) -> dict[str, str] | None:
    """Return the mount options, including `-version`, or None if there are none."""
    options = context.flags.get_pairs("options")
    if context.flags.get_int("version") > 0:
        options["version"] = str(context.flags.get_int("version"))
    return options or None


def build_enable_config(context: Context) -> Body:
    """Build the `config` section of an enable request."""
    flags = context.flags
    config: Body = {
        "options": None,
        "default_lease_ttl": format_duration(flags.get_int("default-lease-ttl")),
        "max_lease_ttl": format_duration(flags.get_int("max-lease-ttl")),
        "force_no_cache": flags.get_bool("force-no-cache"),
    }
    return config | _collect_repeatable_flags(context) | _collect_same_name_flags(context)


def build_tune_body(context: Context) -> Body:
    """Build the body of a tune request from the flags that were set. An empty TTL leaves the TTL unchanged."""
    flags = context.flags
    body: Body = {"options": options} if (options := build_mount_options(context)) else {}
    body["default_lease_ttl"] = _format_ttl_flag(context, "default-lease-ttl")
    if flags.is_provided("description"):
        body["description"] = flags.get_string("description")
    body |= {"max_lease_ttl": _format_ttl_flag(context, "max-lease-ttl"), "force_no_cache": False}
    body |= _collect_repeatable_flags(context) | _collect_same_name_flags(context)
    lockout = _collect_lockout_flags(context)
    return {**body, "user_lockout_config": lockout} if lockout else body


def _format_ttl_flag(context: Context, name: str) -> str:
    ttl_nanoseconds = context.flags.get_int(name)
    if ttl_nanoseconds == 0:
        return ""
    return "system" if ttl_nanoseconds == -1 * SECOND else format_duration(ttl_nanoseconds)


def _collect_repeatable_flags(context: Context) -> Body:
    return {key: context.flags.get_list(name) for name, key, _ in _REPEATABLE_FLAGS if context.flags.is_provided(name)}


def _collect_same_name_flags(context: Context) -> Body:
    """Collect the flags that were set and whose request field is named after the flag."""
    flags = context.flags
    readers = (
        (flags.get_string, ("listing-visibility", "plugin-version", "token-type", "identity-token-key")),
        (flags.get_list, ("allowed-managed-keys", "delegated-auth-accessors")),
        (flags.get_bool, ("override-pinned-version", "trim-request-trailing-slashes")),
    )
    return {name.replace("-", "_"): read(name) for read, names in readers for name in names if flags.is_provided(name)}


def _collect_lockout_flags(context: Context) -> Body:
    """Collect the user lockout flags that were set. Only auth methods have them."""
    flags = context.flags
    lockout_settings: Body = {}
    if flags.is_provided("user-lockout-threshold"):
        lockout_settings["lockout_threshold"] = str(flags.get_int("user-lockout-threshold"))
    for name in ("duration", "counter-reset-duration"):
        if flags.is_provided(f"user-lockout-{name}"):
            lockout_settings[f"lockout_{name.replace('-', '_')}"] = format_duration(
                flags.get_int(f"user-lockout-{name}")
            )
    if flags.is_provided("user-lockout-disable"):
        lockout_settings["lockout_disable"] = flags.get_bool("user-lockout-disable")
    return lockout_settings


def read_mounts(context: Context, error_prefix: str, path: str) -> dict[str, Body]:
    """Return every mount that the server lists, sorted by path."""
    data = context.call(error_prefix, "GET", path).data()
    return {name: data[name] for name in sorted(data) if isinstance(data[name], dict) and "type" in data[name]}


def print_mounts_json_or_yaml(context: Context, mounts: Mapping[str, Body]) -> int:
    """Print the mounts as JSON or YAML, with keys in Vault's order."""
    return print_value(context, {path: _order_mount_keys(mount) for path, mount in mounts.items()})


def _order_mount_keys(mount: Body) -> Body:
    ordered_mount: Body = {key: mount.get(key, default) for key, default in MOUNT_FIELD_DEFAULTS.items()}
    config = mount.get("config")
    if isinstance(config, dict):
        ordered_config = {key: config[key] for key in LEADING_CONFIG_KEYS if key in config}
        ordered_mount["config"] = ordered_config | {
            key: config[key] for key in sorted(config) if config[key] and key not in ordered_config
        }
    return ordered_mount


def format_ttl_cell(config: Any, key: str, mount_type: str) -> str:
    """Format a mount's TTL for a table: seconds, `system` for zero, or `n/a` for mounts without leases."""
    if mount_type in {"system", "cubbyhole"}:
        return "n/a"
    value = config.get(key) if isinstance(config, dict) else None
    if not isinstance(value, int) or value == 0:
        return "system"
    return format_go_value(value)


def build_mounts_table(
    mounts: Mapping[str, Body], *, has_token_type: bool = False
) -> tuple[list[str], list[list[str]]]:
    """Return the header and rows of the detailed table."""
    header = ["Path", "Plugin", "Accessor", "Default TTL", "Max TTL"]
    header += ["Token Type"] if has_token_type else ["Force No Cache"]
    header += ["Replication", "Seal Wrap", "External Entropy Access", "Options", "Description", "UUID", "Version"]
    header += ["Running Version", "Running SHA256", "Deprecation Status"]
    rows = []
    for path, mount in mounts.items():
        config = mount.get("config")
        settings = config if isinstance(config, dict) else {}
        mount_type = str(mount.get("type") or "")
        if mount_type == "plugin":
            mount_type = str(settings.get("plugin_name") or mount_type)
        row = [path, mount_type, format_go_value(mount.get("accessor", ""))]
        row += [
            format_ttl_cell(settings, "default_lease_ttl", mount_type),
            format_ttl_cell(settings, "max_lease_ttl", mount_type),
        ]
        row.append(
            format_go_value(settings.get("token_type", "") if has_token_type else settings.get("force_no_cache", False))
        )
        row.append("local" if mount.get("local") else "replicated")
        row += [format_go_value(mount.get(key, False)) for key in ("seal_wrap", "external_entropy_access")]
        row.append(format_go_value(mount.get("options") or {}))
        names = (
            "description",
            "uuid",
            "plugin_version",
            "running_plugin_version",
            "running_sha256",
            "deprecation_status",
        )
        rows.append(row + [format_go_value(mount.get(key) or "") for key in names])
    return header, rows


def move_mount(context: Context, noun: str, prefix: str) -> int:
    """Move a mount, and poll until the server reports the outcome."""
    import time

    source, target = (argument.strip("/") + "/" for argument in context.arguments)
    error_prefix = f"Error moving {noun} {source} to {target}"
    body = {"from": f"{prefix}{source}", "to": f"{prefix}{target}"}
    try:
        data = context.call(error_prefix, "POST", "sys/remount", body).data()
    except CommandFailed as error:
        # Vault's CLI takes full paths: auth/old, or team/auth/old. An auth method may also have such a name.
        if not prefix or f"/{prefix}" not in f"/{source}" or "no matching mount" not in str(error):
            raise
        data = context.call(error_prefix, "POST", "sys/remount", {"from": source, "to": target}).data()
    migration_id = str(data.get("migration_id") or "")
    summary = f"{noun} {source} to {target}, with migration ID {migration_id}"
    context.streams.print_line(f"Started moving {summary}")
    while migration_id:
        client = context.create_client()
        try:
            status = client.call("GET", f"sys/remount/status/{migration_id}").data()
        except DryRun:
            raise
        except ClientError as error:
            raise CommandFailed(f"Error checking status of the move: {error}") from error
        migration_info = status.get("migration_info")
        state = str(migration_info.get("status") or "") if isinstance(migration_info, dict) else ""
        if state == "success":
            break
        if state == "failure":
            context.streams.print_stderr(f"Failure! Error encountered moving {summary}")
            return SERVER_ERROR
        context.streams.print_line(f"Waiting for terminal status in migration of {summary}")
        time.sleep(MOVE_POLL_INTERVAL_SECONDS)
    context.streams.print_line(f"Success! Finished moving {summary}")
    return OK
